//! The [effects](crate::effects) of commands whose ids, idle times or trimming would differ in a Redis replica.
//!
//! The effects are commands of Redis 7.0 wherever these can set the result. A newer command is sent [`alone`].

use keyspace::dataset::{GroupNeed, Object, Txn};
use keyspace::types::stream::{Group, References, StreamId, StreamRef};
use resp::Frame;
use storage::Result;

use super::delete::{DELETED, Deletion, NOT_FOUND};
use super::parse::{self, Syntax};
use super::read::Request;
use super::{add, needs};
use crate::args::{Args, is_one_of};
use crate::effects::{Effects, Write};
use crate::needs::nothing;

/// Adds a command that older replicas lack. It goes outside MULTI, or they would refuse the whole transaction.
fn alone(args: &[&[u8]], txn: &Txn<'_>, effects: &mut Effects) {
    effects.end_atomic_unit();
    effects.push(txn.db(), args);
    effects.end_atomic_unit();
}

/// The command itself, [`alone`].
pub(super) fn same_alone(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    alone(write.args, txn, effects);
    Ok(())
}

/// XADD with the id that the entry got, then its IDMP record, then the trim.
pub(super) fn added(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let (db, key, reply) = (txn.db(), write.args[1], write.decoded_reply());
    let mut args = Args::after(write.args, 1);
    let options = parse::options(&mut args, Syntax::widest(true), txn.limits());
    let (Some(id), Ok(options)) = (reply.as_bytes(), options) else {
        return Ok(());
    };
    let fields = args.rest();
    let message = options.message.map(|it| (it.producer, it.name(fields)));
    if message.is_some() && !write.has_event {
        // A duplicate changes only a statistic, and no command is safe for that: with its old id, Redis 8.12 fails, and with `*`, a replica
        // that has forgotten the message adds an entry.
        return Ok(());
    }
    if options.keep.is_some() && message.is_none() && !options.looks_at_groups() {
        let len = with_stream(txn, key, |stream| stream.len())?.to_string();
        effects.push(
            db,
            &[&[b"XADD", key, b"MAXLEN", len.as_bytes(), id], fields].concat(),
        );
        return Ok(());
    }
    effects.push(db, &[&[b"XADD", key, id], fields].concat());
    if let Some((producer, name)) = &message {
        let (added, window) = with_stream(txn, key, |it| (it.messages_added(), it.window()))?;
        if added == 1 {
            // Until now, the replica's stream has had the window from the replica's own directives.
            let [duration, size] = [window.duration_s, window.max_size].map(|it| it.to_string());
            let [duration, size] = [duration.as_bytes(), size.as_bytes()];
            alone(
                &[
                    b"XCFGSET",
                    key,
                    b"IDMP-DURATION",
                    duration,
                    b"IDMP-MAXSIZE",
                    size,
                ],
                txn,
                effects,
            );
        }
        alone(&[b"XIDMPRECORD", key, producer, name, id], txn, effects);
    }
    match options.keep {
        Some(_) => trimmed(write, txn, effects),
        None => Ok(()),
    }
}

/// XTRIM to the remaining length, plus the further changes that DELREF and ACKED have made.
pub(super) fn trimmed(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let (db, key, trimmed) = (txn.db(), write.args[1], std::mem::take(txn.trimmed()));
    if trimmed.len == 0 {
        return unreferenced(key, &trimmed.were_pending, txn, effects);
    }
    let len = with_stream(txn, key, |stream| stream.len())?;
    let in_order = (len + trimmed.out_of_order.len()).to_string();
    effects.push(db, &[b"XTRIM", key, b"MAXLEN", in_order.as_bytes()]);
    if let Some(&last) = trimmed.out_of_order.last() {
        // XDEL moves `max-deleted-entry-id`. So XTRIM goes first, and XDEL deletes only on a replica that lacks ACKED.
        let kept = last.next().unwrap_or(last).to_string();
        effects.push(db, &[b"XTRIM", key, b"MINID", kept.as_bytes(), b"ACKED"]);
        with_ids(&[b"XDEL", key], &trimmed.out_of_order, txn, effects);
    }
    unreferenced(key, &trimmed.were_pending, txn, effects)
}

/// XSETID, then the counts of the groups that it may have lowered. A replica with Redis 8.8 would keep them.
pub(super) fn id_set(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    effects.push(txn.db(), write.args);
    let (key, mut options) = (write.args[1], write.args[3..].iter());
    if !add::clamps_groups(txn) || !options.any(|arg| is_one_of(arg, &["ENTRIESADDED"])) {
        return Ok(());
    }
    let object = txn.view().peek_part(key, needs::all_groups)?;
    if let Some(stream) = object.as_ref().and_then(Object::stream) {
        for (name, group) in stream.groups() {
            if group.entries_read == Some(stream.entries_added()) {
                GroupEffects { key, name, group }.set_place(txn, effects);
            }
        }
    }
    Ok(())
}

/// Calls `of` with the counters of the stream that a command has just changed.
fn with_stream<R: Default>(
    txn: &Txn<'_>,
    key: &[u8],
    of: impl FnOnce(StreamRef<'_>) -> R,
) -> Result<R> {
    let object = txn.view().peek_part(key, nothing)?;
    Ok(object
        .as_ref()
        .and_then(Object::stream)
        .map(of)
        .unwrap_or_default())
}

/// Adds a command that ends with ids, unless there are none.
fn with_ids(head: &[&[u8]], ids: &[StreamId], txn: &Txn<'_>, effects: &mut Effects) {
    if !ids.is_empty() {
        let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
        let ids: Vec<&[u8]> = ids.iter().map(String::as_bytes).collect();
        effects.push(txn.db(), &[head, &ids].concat());
    }
}

/// XACK in every group.
fn unreferenced(key: &[u8], ids: &[StreamId], txn: &Txn<'_>, effects: &mut Effects) -> Result<()> {
    if !ids.is_empty() {
        let object = txn.view().peek_part(key, needs::all_groups)?;
        for (group, _) in object
            .iter()
            .filter_map(Object::stream)
            .flat_map(StreamRef::groups)
        {
            with_ids(&[b"XACK", key, group], ids, txn, effects);
        }
    }
    Ok(())
}

/// XDELEX as XACK and XDEL.
pub(super) fn deleted(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    deletion(None, write, txn, effects)
}

/// XACKDEL as XACK and XDEL.
pub(super) fn acknowledged_and_deleted(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    deletion(Some(write.args[2]), write, txn, effects)
}

fn deletion(
    group: Option<&[u8]>,
    write: &Write<'_>,
    txn: &Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    let (key, reply) = (write.args[1], write.decoded_reply());
    let mut options = Args::after(write.args, 1 + usize::from(group.is_some()));
    let Ok(Deletion { references, ids }) = Deletion::parse(&mut options) else {
        return Ok(());
    };
    let ids_with = |is_meant: fn(i64) -> bool| -> Vec<StreamId> {
        let replies = ids.iter().zip(reply.as_slice().unwrap_or_default());
        let meant =
            replies.filter(|(_, reply)| matches!(reply, Frame::Integer(it) if is_meant(*it)));
        meant.filter_map(|(id, _)| parse::id(id, 0).ok()).collect()
    };
    let found = ids_with(|reply| reply != NOT_FOUND);
    match (references, group) {
        // DELREF also drops the references to entries that were deleted earlier.
        (References::Delete, None) => unreferenced(key, &ids_with(|_| true), txn, effects)?,
        (References::Delete, Some(_)) => unreferenced(key, &found, txn, effects)?,
        (_, Some(group)) => with_ids(&[b"XACK", key, group], &found, txn, effects),
        (_, None) => {}
    }
    with_ids(
        &[b"XDEL", key],
        &ids_with(|reply| reply == DELETED),
        txn,
        effects,
    );
    Ok(())
}

/// XREADGROUP without BLOCK. The replica records its own delivery time.
pub(super) fn delivered(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    if let Ok(request) = Request::parse(&mut Args::new(write.args), true)
        && (request.claim_ms.is_some() || request.cap.is_set())
    {
        let (group, _) = request.group.unwrap_or_default();
        for (key, ids) in std::mem::take(&mut txn.trimmed().dropped_claims) {
            with_ids(&[b"XACK", &key, group], &ids, txn, effects);
        }
        return delivered_by_reply(&request, write, txn, effects);
    }
    let (mut kept, mut rest) = (Vec::new(), write.args);
    while let Some(word) = rest.first() {
        let word = word.to_ascii_uppercase();
        let len = match &word[..] {
            b"STREAMS" => rest.len(),
            b"GROUP" => 3,
            b"COUNT" | b"BLOCK" => 2,
            _ => 1,
        };
        let (option, after) = rest.split_at(len.min(rest.len()));
        if word != b"BLOCK" {
            kept.extend_from_slice(option);
        }
        rest = after;
    }
    effects.push(txn.db(), &kept);
    Ok(())
}

/// XREADGROUP with options that older replicas lack: sets the returned entries, and the group's position.
fn delivered_by_reply(
    request: &Request<'_>,
    write: &Write<'_>,
    txn: &Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    let (name, consumer) = request.group.unwrap_or_default();
    for key in request.keys.iter().filter(|_| write.has_event) {
        // A full reply ends the command before it creates the consumer in the later streams.
        let object = txn.view().peek_part(key, || {
            needs::of_group(name, [GroupNeed::Consumer(consumer.into())])
        })?;
        let group = GroupEffects::of(object.as_ref(), key, name);
        if group.is_some_and(|it| it.group.consumers.contains_key(consumer)) {
            effects.push(
                txn.db(),
                &[b"XGROUP", b"CREATECONSUMER", key, name, consumer],
            );
        }
    }
    let reply = write.decoded_reply();
    let streams: Vec<(&Frame, &Frame)> = match &reply {
        Frame::Map(pairs) => pairs.iter().map(|(key, entries)| (key, entries)).collect(),
        reply => {
            let pairs = reply
                .as_slice()
                .unwrap_or_default()
                .iter()
                .filter_map(Frame::as_slice);
            pairs
                .filter_map(|pair| pair.first().zip(pair.last()))
                .collect()
        }
    };
    for (key, entries) in streams {
        let key = key.as_bytes().unwrap_or_default();
        let entries = entries.as_slice().unwrap_or_default().iter();
        // A consumer's history has deleted entries, which stay as they are.
        let ids = entries.filter_map(|entry| match entry.as_slice()? {
            [id, fields, ..] if !fields.is_null() => id.as_bytes(),
            _ => None,
        });
        let object = with_pending(txn, key, name, ids.clone())?;
        if let Some(group) = GroupEffects::of(object.as_ref(), key, name) {
            group.set_pending(ids, write, txn, effects);
            group.set_place(txn, effects);
        }
    }
    Ok(())
}

/// XCLAIM: the entries that it names.
pub(super) fn claimed(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    pending(write.args[5..].iter().copied(), write, txn, effects)
}

/// XAUTOCLAIM: the entries that it has claimed, and those that it has found deleted.
pub(super) fn claimed_idle(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    let reply = write.decoded_reply();
    let lists = reply.as_slice().unwrap_or_default().iter();
    let entries = lists.filter_map(Frame::as_slice).flatten();
    let ids = entries.filter_map(|entry| {
        entry
            .as_slice()
            .map_or(Some(entry), <[_]>::first)?
            .as_bytes()
    });
    pending(ids, write, txn, effects)
}

/// Sets the group's position, and the pending entries for the leading ids in `words`, to their current state.
fn pending<'a>(
    words: impl Iterator<Item = &'a [u8]> + Clone,
    write: &Write<'_>,
    txn: &Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    let (key, name) = (write.args[1], write.args[2]);
    let object = with_pending(txn, key, name, words.clone())?;
    let Some(group) = GroupEffects::of(object.as_ref(), key, name) else {
        return Ok(());
    };
    if write.has_event {
        effects.push(
            txn.db(),
            &[b"XGROUP", b"CREATECONSUMER", key, name, write.args[3]],
        );
    }
    group.set_pending(words, write, txn, effects);
    let mut options = write.args[5..].iter();
    if options.any(|arg| arg.eq_ignore_ascii_case(b"LASTID")) {
        group.set_place(txn, effects);
    }
    Ok(())
}

/// The stream at `key`, with a group's pending entries for the leading ids in `words`.
fn with_pending<'t, 'w>(
    txn: &'t Txn<'_>,
    key: &[u8],
    group: &[u8],
    words: impl Iterator<Item = &'w [u8]>,
) -> Result<Option<Object<'t>>> {
    let ids = words.map_while(|word| parse::id(word, 0).ok());
    txn.view().peek_part(key, || {
        needs::of_group(group, [GroupNeed::Pending(ids.collect())])
    })
}

/// A group whose state is copied to a replica.
struct GroupEffects<'a> {
    key: &'a [u8],
    name: &'a [u8],
    group: &'a Group,
}

impl<'a> GroupEffects<'a> {
    fn of(object: Option<&'a Object<'_>>, key: &'a [u8], name: &'a [u8]) -> Option<Self> {
        let group = object?.stream()?.group(name)?;
        Some(Self { key, name, group })
    }

    /// Sets the pending entries for the leading ids in `words`.
    fn set_pending<'w>(
        &self,
        words: impl Iterator<Item = &'w [u8]>,
        write: &Write<'_>,
        txn: &Txn<'_>,
        effects: &mut Effects,
    ) {
        let (db, key, name) = (txn.db(), self.key, self.name);
        for (word, id) in words.map_while(|word| Some((word, parse::id(word, 0).ok()?))) {
            let Some(pending) = self.group.pending.get(&id) else {
                effects.push(db, &[b"XACK", key, name, word]);
                continue;
            };
            let (at_ms, count) = (
                write.unix_ms(pending.delivered_ms),
                pending.count.to_string(),
            );
            let claim: [&[u8]; 6] = [b"XCLAIM", key, name, &pending.consumer, b"0", word];
            let options: [&[u8]; 6] = [
                b"TIME",
                &at_ms,
                b"RETRYCOUNT",
                count.as_bytes(),
                b"FORCE",
                b"JUSTID",
            ];
            effects.push(db, &[claim, options].concat());
        }
    }

    fn set_place(&self, txn: &Txn<'_>, effects: &mut Effects) {
        let last = self.group.last_id.to_string();
        let read = self
            .group
            .entries_read
            .map_or(-1, |read| read as i64)
            .to_string();
        let (last, read) = (last.as_bytes(), read.as_bytes());
        effects.push(
            txn.db(),
            &[
                b"XGROUP",
                b"SETID",
                self.key,
                self.name,
                last,
                b"ENTRIESREAD",
                read,
            ],
        );
    }
}
