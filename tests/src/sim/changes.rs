//! Change streams: the nodes' relays, clients that increment counters, a consumer that keeps a copy of them, and the checkers.
//!
//! Each write increments a counter once. So without a loss, a counter's records must be 1, 2, 3 and so on, up to its final value.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use keyspace::dataset::ChangeOp;
use node::route::relay::{RelayHost, relay};
use node::route::sender::NodeView;
use prost::Message;
use resp::Frame;
use state_machine::Machine;
use storage::ids::{FIRST_REGION, RegionId, Slot};
use storage::level::CHANGE_STREAMS;
use storage::proto::changes::{ChangeRule, OutboxPage};
use storage::proto::command::Request;
use storage::proto::shard::ShardCommandResult;
use storage::proto::shard::shard_command::Action;
use storage::shard::slot_of;

use super::client::push_script;
use super::clients::request_of;
use super::store::Store;
use super::{Sabotage, World};

const COUNTERS_DB: u32 = 11;
const COUNTERS: u64 = 8;

/// The first stream has the slot of a counter, whose records need no outbox. The consumer reads that one.
const STREAMS: [&str; 2] = ["changes:{c:0}", "changes"];

/// Increments `ARGV[1]`, and leaves its slot. A sharded cluster undoes the first run.
pub(super) const STRAYING_SCRIPT: &str =
    "redis.call('incr', ARGV[1]) return redis.call('get', 'elsewhere')";

/// A consumer that follows the manual's recipe.
#[derive(Default)]
pub(super) struct Consumer {
    /// The rules exist.
    is_on: bool,
    /// Counts the changes below, because all nodes take turns as the consumer.
    version: u64,
    /// The last record that it has seen.
    last_id: Option<String>,
    copy: BTreeMap<String, String>,
}

/// The id and the fields of a record.
type Record = (String, BTreeMap<String, String>);

fn counter(nth: u64) -> String {
    format!("c:{nth}")
}

fn records_of(reply: &Frame) -> Option<Vec<Record>> {
    let text = |frame: &Frame| frame.as_str().expect("text").to_owned();
    let record = |entry: &Frame| {
        let [id, fields] = entry.as_slice().expect("an entry") else {
            panic!("unexpected entry {entry:?}");
        };
        let (pairs, _) = fields.as_slice().expect("fields").as_chunks();
        let fields = pairs.iter().map(|[name, value]| (text(name), text(value)));
        (text(id), fields.collect())
    };
    Some(reply.as_slice()?.iter().map(record).collect())
}

impl World {
    /// Adds the rules, so that the clients begin to use counters. The cluster must not be sharded yet.
    pub fn capture_changes(&self) {
        self.wait_for("the level", || {
            self.stores()
                .iter()
                .all(|it| self.level(*it) >= CHANGE_STREAMS)
        });
        for stream in STREAMS {
            assert!(self.order(Action::AddChangeRule(ChangeRule {
                db: COUNTERS_DB,
                stream: stream.into(),
                prefix: "c:".into(),
                max_len: 1 << 30,
                ops: ChangeOp::Set.bit(),
                has_values: true,
                ..ChangeRule::default()
            })));
        }
        self.scene.consumer.borrow_mut().is_on = true;
    }

    /// Gives the last stream's slot to `region`, and lets a record of a key in another slot arrive there.
    pub fn relay_record_to(&self, region: u64) {
        let slot = slot_of(STREAMS[1].as_bytes()).get().into();
        self.pin(slot..=slot, region);
        self.come_to_rest();
        let request = request_of(COUNTERS_DB, &[format!("INCR {}", counter(0))]);
        self.complete(async move |store| store.ask(request, 1).await);
        self.run_ms(100);
    }

    /// Checks the streams and the consumer of a cluster at rest.
    pub(super) fn check_changes(&self) {
        if !self.scene.consumer.borrow().is_on {
            return;
        }
        let values = self.complete(async |store| {
            loop {
                if let Some(values) = store.read_counters().await {
                    return values;
                }
            }
        });
        let options = &self.scene.options;
        let is_whole = !options.memory_only
            || (self.scene.summary.borrow().resets == 0 && !options.loses_power);
        for stream in STREAMS.into_iter().filter(|_| is_whole) {
            let records = self.complete(async move |store| store.read_stream(stream, "-").await);
            let records = records.expect("a cluster at rest answers");
            check_records(&records, &values);
            self.scene.summary.borrow_mut().records += records.len() as u64;
        }
        self.complete(async |store| while store.consume().await != Some(false) {});
        let copy = &self.scene.consumer.borrow().copy;
        assert_eq!(
            *copy, values,
            "the consumer's copy differs from the counters"
        );
    }
}

fn check_records(records: &[Record], values: &BTreeMap<String, String>) {
    let (mut seen, mut last_id) = (BTreeMap::new(), "0-0");
    for (nth, (id, fields)) in records.iter().enumerate() {
        assert_eq!(
            fields["prev"], last_id,
            "record {id} names another predecessor"
        );
        last_id = id;
        let op = if nth == 0 { "reset" } else { "set" };
        assert_eq!(
            fields["op"], op,
            "the records differ from the history at {id}"
        );
        if let Some(key) = fields.get("key") {
            let count: &mut u64 = seen.entry(key.clone()).or_default();
            *count += 1;
            assert_eq!(
                fields["value"],
                count.to_string(),
                "the records differ from the history of {key}"
            );
        }
    }
    let counts = seen
        .into_iter()
        .map(|(key, count)| (key, count.to_string()));
    assert_eq!(
        BTreeMap::from_iter(counts),
        *values,
        "the records differ from the history at their end"
    );
}

impl Store {
    /// Writes counters and consumes their records, for as long as the node runs.
    pub(super) async fn use_counters(self: Rc<Self>) {
        loop {
            self.scene.rest_ms(1..8 * self.scene.options.stores).await;
            if !(self.has_load() && self.scene.consumer.borrow().is_on) {
                continue;
            }
            // The writes do not wait for each other, so that some are always on their way.
            match self.scene.any(0..8) {
                0 => drop(self.spawn(async |store| store.consume().await)),
                _ => drop(self.spawn(async |store| store.increment_counters().await)),
            }
        }
    }

    async fn increment_counters(self: &Rc<Self>) {
        let (first, distance) = (self.scene.any(0..COUNTERS), self.scene.any(1..COUNTERS));
        let [one, other] = [first, (first + distance) % COUNTERS].map(counter);
        let mut request = request_of(COUNTERS_DB, &[format!("INCR {one}")]);
        match self.scene.any(0..8) {
            0 => {
                // The first counter changes twice, and must get one record.
                let lines = [
                    format!("INCRBY {one} 5"),
                    format!("INCR {other}"),
                    format!("DECRBY {one} 4"),
                ];
                request = request_of(COUNTERS_DB, &lines);
                request.transaction = Some(Box::default());
            }
            1 => {
                // With a hash tag, the script is first tried in its own Region.
                let (mut commands, tagged) = (BytesMut::new(), format!("{{{one}}}"));
                push_script(
                    &mut commands,
                    STRAYING_SCRIPT,
                    1,
                    &[tagged.as_bytes(), one.as_bytes()],
                );
                request.commands = commands.freeze();
            }
            _ => {}
        }
        self.ask(request, 1).await;
    }

    async fn read_counters(self: &Rc<Self>) -> Option<BTreeMap<String, String>> {
        let keys = Vec::from_iter((0..COUNTERS).map(counter));
        let request = request_of(COUNTERS_DB, &[format!("MGET {}", keys.join(" "))]);
        let reply = self.ask(request, 1).await.pop()?;
        let pairs = keys.into_iter().zip(reply.as_slice()?);
        let existing = pairs.filter_map(|(key, value)| Some((key, value.as_str()?.to_owned())));
        Some(existing.collect())
    }

    async fn read_stream(self: &Rc<Self>, stream: &str, from: &str) -> Option<Vec<Record>> {
        let request = request_of(COUNTERS_DB, &[format!("XRANGE {stream} {from} +")]);
        records_of(&self.ask(request, 1).await.pop()?)
    }

    /// Applies the new records to the copy, or scans again. Returns whether there were any; `None` after a failure.
    async fn consume(self: &Rc<Self>) -> Option<bool> {
        let (version, last_id) = {
            let consumer = self.scene.consumer.borrow();
            (consumer.version, consumer.last_id.clone())
        };
        let records = self
            .read_stream(STREAMS[0], last_id.as_deref().unwrap_or("-"))
            .await?;
        // With an unsynced log, the last record that it has seen may be lost.
        let goes_on = last_id.is_some() && records.first().map(|it| &it.0) == last_id.as_ref();
        let (newest, new) = (
            records.last().map(|it| it.0.clone()),
            records.iter().skip(1),
        );
        let must_scan = !goes_on || new.clone().any(|(_, fields)| fields["op"] == "reset");
        let scanned = match must_scan {
            true => Some(self.read_counters().await?),
            false => None,
        };
        let mut consumer = self.scene.consumer.borrow_mut();
        (consumer.version == version).then_some(())?;
        let has_news = newest != last_id;
        (consumer.version, consumer.last_id) = (version + 1, newest);
        match scanned {
            Some(values) => consumer.copy = values,
            None => {
                (consumer.copy).extend(new.map(|(_, it)| (it["key"].clone(), it["value"].clone())))
            }
        }
        Some(has_news)
    }

    /// Delivers a Region's outboxes. Runs as long as the replica exists.
    pub(super) async fn relay_changes(self: Rc<Self>, region: RegionId) -> Option<()> {
        let undelivered = self.machine(region)?.undelivered_rules();
        loop {
            self.scene.until_next_poll().await;
            let rules = undelivered.borrow().clone();
            let host = SimRelay(Rc::clone(&self));
            futures_util::future::join_all(rules.iter().map(|rule| relay(&host, region, *rule)))
                .await;
        }
    }
}

/// A node as the host of relays.
pub(super) struct SimRelay(pub(super) Rc<Store>);

impl RelayHost for SimRelay {
    async fn propose(&self, request: Request) -> Option<ShardCommandResult> {
        let (store, region) = (&self.0, RegionId(request.region));
        let action = request.shard_command.as_ref()?.action.as_ref();
        if matches!(action, Some(Action::TakeChanges(take)) if !take.wants_batch && take.rule > 0)
            && store.breaks(Sabotage::RelayOutOfTurn)
        {
            return Some(ShardCommandResult {
                outbox: Some(OutboxPage::default()),
                ..ShardCommandResult::default()
            });
        }
        if store.scene.any(0..100) < store.scene.network.borrow().faults.repeated_permille.into() {
            let (request, most_ms) = (request.clone(), 1 << store.scene.any(2..12));
            store.spawn(async move |store| {
                store.scene.rest_ms(0..most_ms).await;
                store.log_in(region, request).await
            });
        }
        let response = store.log_in(region, request).await.ok()?;
        if let Some(refusal) = &response.elsewhere {
            store.learn(&refusal.owners);
            return None;
        }
        Some(ShardCommandResult::decode(response.replies).expect("the outcome of a step"))
    }

    async fn sleep(&self, time: Duration) {
        self.0.scene.tasks.sleep(time).await;
    }

    fn leads(&self, region: RegionId) -> bool {
        self.0.leads(region)
    }

    fn region_of(&self, slot: Slot) -> RegionId {
        RegionId(self.0.owners().of(slot).region)
    }

    fn root_machine(&self) -> Machine {
        self.0
            .machine(FIRST_REGION)
            .expect("every node has the Root")
    }
}
