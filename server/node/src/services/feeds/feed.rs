//! The listening node's end of the feed of one Region.

use std::sync::Arc;
use std::time::Duration;

use base::notify::pubsub::{LogPositions, MessageOrigin, Space};
use keyspace::dataset::Changed;
use state_machine::{RETENTION_LASTS, RegionEvent};
use storage::ids::{LogIndex, RegionId, StoreId};
use storage::peer_storage::bootstrap::FIRST_INDEX;
use storage::proto::remote::feed_item::Is;
use storage::proto::remote::{Changes, FeedUpdate, Poll};
use storage::proto::shard::Placement;
use storage::shard::Slots;
use tokio::time::{Instant, sleep, timeout};

use super::answer::{LONGEST_WAIT, answer};
use super::{Demand, Needs, TIMEOUT, review};
use crate::region::failure::{AGAIN, Failure};
use crate::route::{RemoteRegion, Target};
use crate::rpc::remote::poll_feed;
use crate::services::pubsub::{self, EventSequencer};
use crate::services::{Shared, events};

/// The time between two polls while no leader answers.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Tracking clients drop their copies when no leader has answered for this long: an unreachable leader may accept writes.
const SILENCE_LIMIT: Duration = Duration::from_secs(3);

/// Runs until the Region has ended.
pub(in crate::services) async fn follow(shared: Arc<Shared>, remote: Arc<RemoteRegion>) {
    let mut feed = Feed {
        shared: &shared,
        remote: &remote,
        sequencer: EventSequencer::begin(&shared, remote.id()),
        position: FIRST_INDEX,
        met: None,
        heard_at: Instant::now(),
        retention_requested: None,
        relied_on_replica: false,
    };
    feed.note_met(0);
    tokio::select! {
        never = feed.run() => never,
        () = remote.ended() => {}
    }
    shared.feeds.met.send_modify(|met| {
        met.remove(&remote.id());
    });
    feed.sequencer.end();
}

struct Feed<'f> {
    shared: &'f Arc<Shared>,
    remote: &'f RemoteRegion,
    sequencer: EventSequencer<'f>,
    /// Listeners have received everything up to this entry.
    position: LogIndex,
    /// The needs that the last response covered; `None` while no client listens.
    met: Option<Needs>,
    /// When a leader last answered, or when the feed began.
    heard_at: Instant,
    /// The last request to keep records: its time, its needs, and the replicas that it went to.
    retention_requested: Option<(Instant, Needs, Arc<Placement>)>,
    /// Since the last response with changes, a local replica has reported them. When that replica ends, it may be behind `position`.
    relied_on_replica: bool,
}

impl Feed<'_> {
    async fn run(&mut self) -> ! {
        let mut demands = self.shared.feeds.demand.subscribe();
        loop {
            let demand = review(self.shared);
            let (Some(needs), Some(target)) =
                (demand.needs, self.shared.regions.target(self.remote.id()))
            else {
                self.met = None;
                self.note_met(demand.number);
                let _ = demands.wait_for(|now| *now != demand).await;
                self.heard_at = Instant::now();
                continue;
            };
            self.relied_on_replica |= needs.changes && target.replica().is_some();
            let needs = Needs {
                changes: needs.changes && target.replica().is_none(),
                ..needs
            };
            self.request_retention(needs);
            match self.next_update(&target, demand, needs).await {
                // The response was made for needs that have changed since.
                Ok(Some(_)) if review(self.shared) != demand => {}
                Ok(Some(news)) if news.leads => {
                    self.deliver(news, needs).await;
                    self.heard_at = Instant::now();
                    self.note_met(demand.number);
                }
                Ok(None) => {}
                other => {
                    // A former leader has entries that a new replica may lack. Its gaps do not count: the leader may have no gaps.
                    if let Ok(Some(news)) = other
                        && self.met == Some(needs)
                        && self.gaps(&news, needs) == (None, false)
                    {
                        self.deliver(news, needs).await;
                    }
                    self.shared.regions.find_leader(&target);
                    sleep(RETRY_INTERVAL).await;
                }
            }
            self.check_silence(demand, needs);
        }
    }

    fn note_met(&self, number: u64) {
        let met = &self.shared.feeds.met;
        met.send_if_modified(|met| met.insert(self.remote.id(), number) != Some(number));
    }

    fn check_silence(&mut self, demand: Demand, needs: Needs) {
        let silence = self.heard_at.elapsed();
        if silence >= TIMEOUT {
            self.note_met(demand.number);
        }
        if silence >= SILENCE_LIMIT && needs.changes {
            self.shared.store.tracking.replaced();
            self.heard_at = Instant::now() - TIMEOUT;
        }
    }

    /// Asks all replicas to keep the records that this node needs. Renews the request well before it expires.
    fn request_retention(&mut self, needs: Needs) {
        let placement = self.remote.placement();
        let holds = |(at, requested, replicas): &(Instant, Needs, Arc<Placement>)| {
            at.elapsed() < RETENTION_LASTS / 10 && *requested == needs && *replicas == placement
        };
        if !(needs.changes || needs.key_events.is_any())
            || self.retention_requested.as_ref().is_some_and(holds)
        {
            return;
        }
        for store in placement.stores() {
            let (shared, id) = (Arc::clone(self.shared), self.remote.id());
            let poll = Poll {
                after: u64::MAX,
                awaited: Some(0),
                ..poll_for(needs)
            };
            tokio::spawn(async move { ask(&shared, store, id, poll).await.is_ok() });
        }
        self.retention_requested = Some((Instant::now(), needs, placement));
    }

    /// Polls the leader. Returns `None` if the poll must be repeated with another leader or other parameters.
    async fn next_update(
        &self,
        target: &Target,
        demand: Demand,
        needs: Needs,
    ) -> Result<Option<FeedUpdate>, Failure> {
        let (shared, leader, awaited) = (self.shared, target.leader(), self.sequencer.awaited());
        let is_urgent = self.met != Some(needs) || awaited > self.position;
        let listens = shared.pubsub.broker.is_any() || shared.store.tracking.is_any();
        let poll = Poll {
            after: self.position.get(),
            awaited: is_urgent.then_some(awaited.get()),
            skips: self.met.is_none() && !listens,
            proposer: shared.is_one_of_masters().then_some(shared.store.id.get()),
            ..poll_for(needs)
        };
        let asked = ask(shared, leader.ok_or(AGAIN)?, target.id(), poll);
        let mut demands = shared.feeds.demand.subscribe();
        tokio::select! {
            biased;
            news = timeout(LONGEST_WAIT + SILENCE_LIMIT, asked) => news.unwrap_or(Err(AGAIN)).map(Some),
            () = target.until_other_leader(leader) => Ok(None),
            _ = demands.wait_for(|now| *now != demand) => Ok(None),
            () = self.sequencer.until_awaited_beyond(self.position), if !is_urgent => Ok(None),
        }
    }

    /// The last entry whose messages are lost to subscribers, and whether changes are lost.
    fn gaps(&self, news: &FeedUpdate, needs: Needs) -> (Option<LogIndex>, bool) {
        // A Region that never had slots has no events.
        if !news.has_had_slots && news.items.is_empty() {
            return (None, false);
        }
        // No subscriber expects key events from before they were turned on.
        let expects_events =
            self.met.unwrap_or(needs).key_events.is_any() && needs.key_events.is_any();
        let lost =
            LogIndex(
                news.messages_after
                    .max(if expects_events { news.events_after } else { 0 }),
            );
        (
            (lost > self.position).then_some(lost),
            needs.changes && news.changes_after > self.position.get(),
        )
    }

    async fn deliver(&mut self, news: FeedUpdate, needs: Needs) {
        let (shared, id, tracking) = (self.shared, self.remote.id(), &self.shared.store.tracking);
        let (lost, has_lost_changes) = self.gaps(&news, needs);
        if let Some(lost) = lost {
            let reason = format!("the leader of Region {id} no longer has the messages");
            pubsub::have_missed(shared, MessageOrigin::InEntry(id, lost), &reason);
        }
        let replica_has_ended = needs.changes && std::mem::take(&mut self.relied_on_replica);
        if has_lost_changes || replica_has_ended {
            tracking.replaced();
        }
        // Invalidations come first, because messages may have to wait for another Region.
        let mut reported = Vec::new();
        for item in news.items {
            let event = match item.is {
                Some(Is::Message(it)) => RegionEvent::Message {
                    space: if it.is_sharded {
                        Space::ShardChannels
                    } else {
                        Space::Channels
                    },
                    channel: it.channel[..].into(),
                    text: it.text[..].into(),
                },
                Some(Is::After(it)) => {
                    let mut positions = LogPositions::default();
                    positions.raise_to(&it.numbers);
                    RegionEvent::After(positions)
                }
                Some(Is::Moved(it)) => RegionEvent::Moved {
                    id: it.id,
                    source: RegionId(it.source),
                },
                Some(Is::Changes(it)) => {
                    tracking.changed(decode(&it), it.writer);
                    tracking.announce(it.writer);
                    continue;
                }
                None => continue,
            };
            reported.push((MessageOrigin::InEntry(id, LogIndex(item.index)), event));
        }
        events::deliver_all(shared, &self.sequencer, reported, None).await;
        (self.position, self.met) = (self.position.max(LogIndex(news.up_to)), Some(needs));
        self.sequencer
            .has_delivered(self.position, news.last_commit);
        // Let other tasks of this thread run.
        tokio::task::yield_now().await;
    }
}

fn poll_for(needs: Needs) -> Poll {
    Poll {
        key_events: needs.key_events.to_string(),
        wants_changes: needs.changes,
        ..Poll::default()
    }
}

async fn ask(
    shared: &Shared,
    store: StoreId,
    region: RegionId,
    poll: Poll,
) -> Result<FeedUpdate, Failure> {
    match store == shared.store.id {
        true => answer(shared, region, poll).await,
        false => Ok(poll_feed(region, poll).call(&shared.store, store).await?),
    }
}

fn decode(changes: &Changes) -> Vec<Changed> {
    let keys = changes.keys.iter().map(|key| Changed::Key(key[..].into()));
    let expired = changes
        .expired
        .iter()
        .map(|key| Changed::Expired(key[..].into()));
    let slots = (!changes.slots.is_empty()).then(|| Changed::Slots(Slots::of(&changes.slots)));
    keys.chain(expired)
        .chain(slots)
        .chain(changes.all.then_some(Changed::All))
        .collect()
}
