//! Reading new entries: XREAD XREADGROUP.

use keyspace::dataset::{GroupNeed, Object, View};
use keyspace::types::stream::StreamId;
use resp::Writer;
use storage::level::{Level, NEWEST, REDIS_8, REDIS_8_10};

use super::super::args::{Args, QUICK_COUNT};
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::key_specs::{KeySpec, Place, READ};
use super::super::number::parse_i64;
use super::super::positions::Keys;
use super::super::waiting::{self, Blocking, Ready, Want};
use super::super::work::{self, EDITED_FROM_ONE_IN};
use super::cap::ReplyCap;
use super::delivery::{self, Delivery, GroupRead};
use super::{limits, look, needs, parse, stream, write_entry};
use crate::budget::Budget;

/// The arguments of XREAD and XREADGROUP.
#[derive(Default)]
pub(super) struct Request<'a> {
    /// The group and the consumer of XREADGROUP.
    pub(super) group: Option<(&'a [u8], &'a [u8])>,
    pub(super) noack: bool,
    /// CLAIM: first claims the pending entries that have been idle for this many milliseconds.
    pub(super) claim_ms: Option<u64>,
    /// BLOCK: the timeout in milliseconds, 0 for none.
    block_ms: Option<u64>,
    /// The most entries from each stream.
    pub(super) count: usize,
    pub(super) cap: ReplyCap,
    pub(super) keys: &'a [&'a [u8]],
    pub(super) ids: &'a [&'a [u8]],
}

impl<'a> Request<'a> {
    pub(super) fn parse(args: &mut Args<'a>, in_group: bool) -> CommandResult<Self> {
        Self::parse_at(args, in_group, NEWEST)
    }

    /// Parses with the options and errors of `level`.
    pub(super) fn parse_at(
        args: &mut Args<'a>,
        in_group: bool,
        level: Level,
    ) -> CommandResult<Self> {
        let mut request = Self {
            count: usize::MAX,
            ..Self::default()
        };
        loop {
            if args.is_empty() {
                // STREAMS is missing.
                return Err(CommandError::SYNTAX);
            }
            let left = args.remaining();
            if left > 1 && args.flag("BLOCK") {
                request.block_ms = Some(waiting::milliseconds(args)?);
            } else if left > 1 && args.flag("COUNT") {
                let count = usize::try_from(args.int()?).unwrap_or(0);
                request.count = if count == 0 { usize::MAX } else { count };
            } else if left > 1 && level >= REDIS_8 && args.flag("CLAIM") {
                only_of_group("CLAIM", in_group)?;
                request.claim_ms = Some(min_idle_ms(args.bytes()?)?);
            } else if left > 1 && level >= REDIS_8_10 && request.cap.take_option(args)? {
                continue;
            } else if left > 1 && args.flag("STREAMS") {
                request.split(args.rest(), in_group, level)?;
                break;
            } else if left > 2 && args.flag("GROUP") {
                only_of_group("GROUP", in_group)?;
                request.group = Some((args.bytes()?, args.bytes()?));
            } else if args.flag("NOACK") {
                only_of_group("NOACK", in_group)?;
                request.noack = true;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        if in_group && request.group.is_none() {
            return Err(CommandError::reply(
                "ERR Missing GROUP option for XREADGROUP",
            ));
        }
        let is_below_count = |max_count| max_count < request.count;
        if request.count < usize::MAX && request.cap.max_count.is_some_and(is_below_count) {
            return Err(CommandError::reply(
                "ERR MAXCOUNT must be greater than or equal to COUNT",
            ));
        }
        request.count = request.count.min(request.cap.most_entries());
        Ok(request)
    }

    fn split(&mut self, rest: &'a [&'a [u8]], in_group: bool, level: Level) -> CommandResult {
        if !rest.len().is_multiple_of(2) {
            let (name, ids) = match (in_group, level >= REDIS_8) {
                (true, _) => ("xreadgroup", "an ID or '>'"),
                (false, true) => ("xread", "an ID, '+', or '$'"),
                (false, false) => ("xread", "an ID or '$'"),
            };
            return Err(CommandError::reply(format!(
                "ERR Unbalanced '{name}' list of streams: for each stream key {ids} must be specified."
            )));
        }
        (self.keys, self.ids) = rest.split_at(rest.len() / 2);
        Ok(())
    }
}

fn min_idle_ms(arg: &[u8]) -> CommandResult<u64> {
    let ms = parse_i64(arg).ok_or(CommandError::reply(
        "ERR min-idle-time is not an integer or out of range",
    ))?;
    u64::try_from(ms)
        .map_err(|_| CommandError::reply("ERR min-idle-time must be a positive integer"))
}

fn only_of_group(option: &str, in_group: bool) -> CommandResult {
    if in_group {
        return Ok(());
    }
    Err(CommandError::reply(format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    )))
}

/// Begins the reply for one stream.
pub(super) fn write_key(key: &[u8], out: &mut Writer<'_>) {
    if out.protocol() == resp::Protocol::Resp2 {
        out.array(2);
    }
    out.bulk(key);
}

/// Ends the reply for all streams.
fn finish(start: resp::Mark, streams: usize, out: &mut Writer<'_>) {
    if streams == 0 {
        out.null_array();
    } else if out.protocol() == resp::Protocol::Resp2 {
        out.array_since(start, streams);
    } else {
        out.map_since(start, streams);
    }
}

/// The keys of XREAD.
pub(super) const KEYS: &[KeySpec] = &[READ.placed(Place::Streams(1))];

/// The keys of XREADGROUP.
pub(super) const KEYS_OF_GROUP: &[KeySpec] = &[READ.placed(Place::Streams(4))];

/// How XREAD waits.
pub(super) const FOR_ENTRIES: Blocking = Blocking {
    keys: Keys::of(KEYS),
    timeout_ms: |args| Request::parse(&mut Args::new(args), false).ok()?.block_ms,
    wants: |_| Want::Entries,
    ready: has_entries,
    put_back: None,
};

/// How XREADGROUP waits.
pub(super) const FOR_NEW_ENTRIES: Blocking = Blocking {
    keys: Keys::of(KEYS_OF_GROUP),
    timeout_ms: |args| Request::parse(&mut Args::new(args), true).ok()?.block_ms,
    wants: |args| {
        let request = Request::parse(&mut Args::new(args), true).ok();
        let (group, _) = request.as_ref().and_then(|it| it.group).unwrap_or_default();
        Want::News(group.into(), request.and_then(|it| it.claim_ms))
    },
    ready: has_news,
    // The entries are pending for the consumer.
    put_back: None,
};

fn has_entries(ctx: &ReadContext<'_>, _: Keys, args: &[&[u8]]) -> storage::Result<Ready> {
    let Ok(request) = Request::parse(&mut Args::new(args), false) else {
        return Ok(Ready::Wrong);
    };
    for (key, &id) in request.keys.iter().zip(request.ids) {
        let object = ctx.view.peek_part(key, needs::last)?;
        let Some(stream) = object.as_ref().and_then(Object::stream) else {
            continue;
        };
        let after = match id {
            // A waiting request has `+` only from `EXACT_STREAMS` on.
            b"+" => StreamId::MIN,
            id => parse::id(id, 0).unwrap_or(StreamId::MAX),
        };
        if stream.last_entry_id().is_some_and(|last| last > after) {
            return Ok(Ready::Something);
        }
    }
    Ok(Ready::Nothing)
}

/// A missing consumer counts as ready, so that it is created at once. So do a deleted entry that CLAIM drops, and a missing group, which
/// is an error at any time.
fn has_news(ctx: &ReadContext<'_>, _: Keys, args: &[&[u8]]) -> storage::Result<Ready> {
    let request = Request::parse(&mut Args::new(args), true);
    let Ok(Request {
        group: Some((group, consumer)),
        keys,
        ids,
        claim_ms,
        ..
    }) = request
    else {
        return Ok(Ready::Wrong);
    };
    for (key, &id) in keys.iter().zip(ids) {
        let object = ctx.view.peek_part(key, || {
            needs::of_group(
                group,
                needs::news(1, claim_ms).chain([GroupNeed::Consumer(consumer.into())]),
            )
        })?;
        let stream = object.as_ref().and_then(Object::stream);
        let group = stream.and_then(|stream| Some((stream, stream.group(group)?)));
        let waits = group.is_some_and(|(stream, group)| {
            id == b">"
                && group.consumers.contains_key(consumer)
                && stream.last_entry_id() <= Some(group.last_id)
                && claim_ms.is_none_or(|ms| {
                    let (now_ms, level) = (ctx.view.now_ms(), ctx.view.dataset().level());
                    let mut due = delivery::due(stream, group, ms, now_ms, level);
                    due.next().is_none()
                })
        });
        if !waits {
            return Ok(Ready::Something);
        }
    }
    Ok(Ready::Nothing)
}

/// XREAD [COUNT count] [MAXCOUNT count] [MAXSIZE bytes] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]
pub(super) fn xread(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let request = Request::parse_at(args, false, ctx.view.dataset().level())?;
    let mut after = Vec::with_capacity(request.ids.len());
    for (key, &id) in request.keys.iter().zip(request.ids) {
        let object = ctx.view.lookup(key)?;
        let stream = object.as_ref().map(stream).transpose()?;
        after.push(match id {
            b"$" => stream.map_or(StreamId::MIN, |stream| stream.last_id()),
            b"+" => {
                let before_last = stream.and_then(|stream| stream.last_entry_id()?.previous());
                before_last.unwrap_or(StreamId::MAX)
            }
            b">" => {
                return Err(CommandError::reply(
                    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
                ));
            }
            id => parse::id(id, 0)?,
        });
    }
    let (start, mut streams) = (out.mark(), 0);
    let mut meter = request.cap.meter(start);
    for (key, after) in request.keys.iter().zip(after) {
        if meter.is_full(out) {
            break;
        }
        let object = ctx.view.peek(key)?;
        let Some(object) = &object else {
            continue;
        };
        let stream = stream(object)?;
        let Some(first) = after.next() else {
            continue;
        };
        if stream.last_entry_id().is_some_and(|last| last > after) {
            let entries = || stream.entries(first..=StreamId::MAX);
            if ctx.defers_counting(object, request.count, entries) {
                return Ok(());
            }
            Budget::of(&ctx.view).check_reply(out, start)?;
            write_key(key, out);
            let (first_entry, mut count) = (out.mark(), 0);
            for entry in entries().take(request.count) {
                if !meter.admits_entry(out) {
                    break;
                }
                write_entry(entry, out);
                count += 1;
            }
            out.array_since(first_entry, count);
            streams += 1;
        }
    }
    finish(start, streams, out);
    Ok(())
}

/// XREADGROUP GROUP group consumer [COUNT count] [MAXCOUNT count] [MAXSIZE bytes] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK]
/// STREAMS key [key ...] id [id ...]
pub(super) fn xreadgroup(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let level = ctx.txn.level();
    let request = Request::parse_at(args, true, level)?;
    let Some((group, consumer)) = request.group else {
        return Err(CommandError::SYNTAX);
    };
    let mut wanted = Vec::with_capacity(request.ids.len());
    for (key, &id) in request.keys.iter().zip(request.ids) {
        let there = look(ctx, key, |stream| stream.group(group).is_some())?;
        if there != Some(true) {
            return Err(CommandError::quoting([
                b"NOGROUP No such key '",
                key,
                b"' or consumer group '",
                group,
                b"' in XREADGROUP with GROUP option",
            ]));
        }
        wanted.push(GroupRead::parse(id, level)?);
    }
    limits::check_repeated_keys(Budget::of_txn(ctx.txn), request.keys)?;
    limits::check_name(ctx, request.keys, consumer, request.count)?;
    let (start, mut streams) = (out.mark(), 0);
    let mut meter = request.cap.meter(start);
    let steps = match ctx.txn.dataset().has_speculations() {
        true => each_stream(args.all()),
        false => Vec::new(),
    };
    for (nth, (key, wanted)) in request.keys.iter().zip(wanted).enumerate() {
        if meter.is_full(out) {
            break;
        }
        if let Some(step) = steps.get(nth)
            && let Some(reply) = work::replay(ctx.txn, step, out.protocol(), true)?
        {
            streams += usize::from(write_only_stream(&reply, out));
            continue;
        }
        let delivery = Delivery {
            key,
            group,
            consumer,
            noack: request.noack,
            claim_ms: request.claim_ms,
            level,
            count: request.count,
            limits: *ctx.txn.limits(),
            room_bytes: ctx.txn.room_bytes(),
            now_ms: ctx.txn.delivery_ms(),
        };
        let delivered = ctx.txn.edit_groups(key, |stream, edit| {
            delivery.run(wanted, stream, edit, &mut meter, out)
        })?;
        if delivered.is_new_consumer {
            ctx.txn.notify("xgroup-createconsumer", key);
        }
        streams += usize::from(delivered.bytes.is_some());
        // A refusal would leave a consumer stuck behind its backlog. So the delivery stopped at the limit instead.
        let dropped_bytes = delivery.limits.delivery_bytes(delivered.dropped.len(), 0);
        let bytes = delivered.bytes.unwrap_or(0) + dropped_bytes;
        ctx.txn.reserve(bytes.min(delivery.room_bytes));
        if !delivered.dropped.is_empty() {
            let dropped_claims = &mut ctx.txn.trimmed().dropped_claims;
            dropped_claims.push(((*key).into(), delivered.dropped));
        }
    }
    finish(start, streams, out);
    Ok(())
}

/// The steps of an XREADGROUP of several streams: one for each. None with a [`ReplyCap`], which makes each depend on those before it.
pub(super) fn each_stream<'a>(args: &[&'a [u8]]) -> Vec<Vec<&'a [u8]>> {
    let request = Request::parse(&mut Args::new(args), true).ok();
    let request = request.filter(|it| !it.cap.is_set());
    let streams = request.map_or(0, |it| it.keys.len());
    if streams < 2 {
        return Vec::new();
    }
    let (options, rest) = args.split_at(args.len() - 2 * streams);
    let (keys, ids) = rest.split_at(streams);
    let step = |(&key, &id)| [options, &[key, id]].concat();
    keys.iter().zip(ids).map(step).collect()
}

/// Appends the stream's part of a step's reply. Returns false if that reply has no stream.
fn write_only_stream(reply: &[u8], out: &mut Writer<'_>) -> bool {
    let stream = reply
        .strip_prefix(b"*1\r\n")
        .or(reply.strip_prefix(b"%1\r\n"));
    stream.inspect(|stream| out.raw(stream)).is_some()
}

/// Whether an XREADGROUP has a large COUNT, or none.
pub(super) fn may_deliver_many(args: &[&[u8]]) -> bool {
    Request::parse(&mut Args::new(args), true).is_ok_and(|request| request.count > QUICK_COUNT)
}

/// Counts the entries that XREADGROUP delivers, as far as speculative execution needs. 0 with several streams: see [`each_stream`].
pub(super) fn count_delivered(
    view: &View<'_>,
    object: &Object<'_>,
    args: &mut Args<'_>,
) -> CommandResult<usize> {
    let request = Request::parse(&mut Args::new(args.all()), true)?;
    let (Some((name, consumer)), &[id]) = (request.group, request.ids) else {
        return Ok(0);
    };
    let stream = stream(object)?;
    let Some(group) = stream.group(name) else {
        return Ok(0);
    };
    // Entries are counted one by one, so stop as soon as there are enough.
    let enough = (object.all_work() / EDITED_FROM_ONE_IN).max(view.dataset().work().longest_work());
    let most = request.count.min((enough as usize).saturating_add(1));
    let after = match id {
        b">" => group.last_id,
        id => parse::id(id, 0)?,
    };
    let Some(ids) = after.next().map(|first| first..=StreamId::MAX) else {
        return Ok(0);
    };
    Ok(match (id, group.consumers.get(consumer)) {
        (b">", _) => {
            let idle = request
                .claim_ms
                .map(|ms| group.idle(ms, view.now_ms()).take(most).count());
            most.min(idle.unwrap_or(0) + stream.entries(ids).take(most).count())
        }
        (_, Some(consumer)) => consumer.pending.range(ids).take(most).count(),
        (_, None) => 0,
    })
}
