//! The replica's end of a feed: answers a poll from its history.

use std::time::Duration;

use base::config::key_events::KeyEvents;
use base::notify::pubsub::{Said, Space};
use bytes::Bytes;
use machine::{Notice, Record, Wishes};
use storage::dataset::Changed;
use storage::ids::{LogIndex, RegionId};
use storage::proto::remote::item::Is;
use storage::proto::remote::{Changes, Item, Moved, News, Places, Poll, Published};

use crate::region::outcome::{AGAIN, Failure};
use crate::services::{Shared, notices};

/// The longest wait of a poll. So the feed's position keeps up with a log that has no events.
pub(super) const LONGEST_WAIT: Duration = Duration::from_millis(500);

/// Answers a poll. Only a leader lets a poll wait.
pub async fn answer(shared: &Shared, id: RegionId, poll: Poll) -> Result<News, Failure> {
    let region = shared.regions.get(id).ok_or(AGAIN)?;
    let history = region.notices().history().ok_or(AGAIN)?;
    let (after, key_events) = (
        LogIndex(poll.after),
        KeyEvents::parse(&poll.key_events).unwrap_or_default(),
    );
    let unrecorded = history.want(Wishes {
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
            None => history.until_news(after).await,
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
        let told = told_of(record, key_events, &poll);
        items.extend(told.into_iter().map(|is| Item {
            index: index.get(),
            is: Some(is),
        }));
    }
    Ok(News {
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
fn told_of(record: Record, key_events: KeyEvents, poll: &Poll) -> Vec<Is> {
    let published = |space, channel: Bytes, text: Bytes| {
        Is::Message(Published {
            is_sharded: space == Space::ShardChannels,
            channel,
            text,
        })
    };
    match record {
        Record::Notice(Notice::Event(_, proposer))
            if poll.proposer.is_some_and(|it| it != proposer.get()) =>
        {
            Vec::new()
        }
        Record::Notice(Notice::Event(event, _)) => notices::messages(key_events, &event, Said::Now)
            .into_iter()
            .map(|it| published(Space::Channels, it.channel.into(), it.text.into()))
            .collect(),
        Record::Notice(Notice::Message {
            space,
            channel,
            text,
        }) => {
            vec![published(space, channel.into(), text.into())]
        }
        Record::Notice(Notice::Behind(places)) => vec![Is::Behind(Places {
            numbers: places.numbers(),
        })],
        Record::Notice(Notice::Moved { id, source }) => vec![Is::Moved(Moved {
            id,
            source: source.get(),
        })],
        Record::Changes(writer, changes) if poll.wants_changes => {
            vec![Is::Changes(encode(writer, changes))]
        }
        // A history reports its gaps through its indexes.
        Record::Changes(..) | Record::Notice(Notice::Gap(_)) => Vec::new(),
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
