//! The replica's end of a feed: answers a poll from its history.

use std::time::Duration;

use base::config::key_events::KeyEvents;
use base::notify::pubsub::{MessageOrigin, Space};
use bytes::Bytes;
use keyspace::dataset::Changed;
use state_machine::{HistoryRecord, RegionEvent, RetentionOptions};
use storage::ids::{LogIndex, RegionId};
use storage::proto::remote::feed_item::Is;
use storage::proto::remote::{
    Changes, FeedItem, FeedMessage, FeedUpdate, LogPositionList, Moved, Poll,
};

use crate::region::failure::{AGAIN, Failure};
use crate::services::{Shared, events};

/// The longest wait of a poll. So the feed's position keeps up with a log that has no events.
pub(super) const LONGEST_WAIT: Duration = Duration::from_millis(500);

/// Answers a poll. Only a leader lets a poll wait.
pub async fn answer(shared: &Shared, id: RegionId, poll: Poll) -> Result<FeedUpdate, Failure> {
    let region = shared.regions.get(id).ok_or(AGAIN)?;
    let history = region.events().history().ok_or(AGAIN)?;
    let (after, key_events) = (
        LogIndex(poll.after),
        KeyEvents::parse(&poll.key_events).unwrap_or_default(),
    );
    let unrecorded = history.want(RetentionOptions {
        events: key_events.is_any(),
        changes: poll.wants_changes,
    });
    let due = async {
        match poll.awaited {
            Some(awaited) => {
                history
                    .until_executed(unrecorded.max(LogIndex(awaited)))
                    .await
            }
            None => history.until_new_records(after).await,
        }
    };
    let mut leaders = region.subscribe_leader();
    tokio::select! {
        () = due => {}
        _ = leaders.wait_for(|leader| *leader != Some(shared.store.id)) => {}
        () = tokio::time::sleep(LONGEST_WAIT) => {}
    }
    let reading = history.read(after, poll.skips);
    let mut items = Vec::new();
    for (index, record) in reading.records {
        let reported = items_of(record, key_events, &poll);
        items.extend(reported.into_iter().map(|is| FeedItem {
            index: index.get(),
            is: Some(is),
        }));
    }
    Ok(FeedUpdate {
        up_to: reading.up_to.get(),
        last_commit: reading.last_commit,
        has_had_slots: reading.has_had_slots,
        leads: region.leads(),
        messages_after: reading.messages_after.get(),
        events_after: reading.events_after.get(),
        changes_after: reading.changes_after.get(),
        items,
    })
}

/// Converts a record to items. A key event travels as the messages that the polling node's configuration asks for.
fn items_of(record: HistoryRecord, key_events: KeyEvents, poll: &Poll) -> Vec<Is> {
    let published = |space, channel: Bytes, text: Bytes| {
        Is::Message(FeedMessage {
            is_sharded: space == Space::ShardChannels,
            channel,
            text,
        })
    };
    match record {
        HistoryRecord::Event(RegionEvent::Event(_, proposer))
            if poll.proposer.is_some_and(|it| it != proposer.get()) =>
        {
            Vec::new()
        }
        HistoryRecord::Event(RegionEvent::Event(event, _)) => {
            events::messages(key_events, &event, MessageOrigin::Now)
                .into_iter()
                .map(|it| published(Space::Channels, it.channel.into(), it.text.into()))
                .collect()
        }
        HistoryRecord::Event(RegionEvent::Message {
            space,
            channel,
            text,
        }) => {
            vec![published(space, channel.into(), text.into())]
        }
        HistoryRecord::Event(RegionEvent::After(positions)) => vec![Is::After(LogPositionList {
            numbers: positions.numbers(),
        })],
        HistoryRecord::Event(RegionEvent::Moved { id, source }) => vec![Is::Moved(Moved {
            id,
            source: source.get(),
        })],
        HistoryRecord::Changes(writer, changes) if poll.wants_changes => {
            vec![Is::Changes(encode(writer, changes))]
        }
        // A history reports its gaps through its indexes.
        HistoryRecord::Changes(..) | HistoryRecord::Event(RegionEvent::Gap(_)) => Vec::new(),
    }
}

fn encode(writer: u64, changes: Vec<Changed>) -> Changes {
    let mut encoded = Changes {
        writer,
        ..Changes::default()
    };
    for change in changes {
        match change {
            Changed::Key(key) => encoded.keys.push(key.into()),
            Changed::Expired(key) => encoded.expired.push(key.into()),
            Changed::Slots(slots) => encoded.slots.extend(slots.ranges()),
            Changed::All => encoded.all = true,
        }
    }
    encoded
}
