//! The wait condition of a blocked client's request. It is that of its first command.

use bytes::{Bytes, BytesMut};
use commands::context::ReadContext;
use commands::waiting::{Ready, Want};
use keyspace::dataset::{Dataset, View};
use keyspace::skew::ClockSkew;
use resp::Writer;
use smallvec::SmallVec;
use storage::ids::DbIndex;
use storage::level::Level;
use storage::proto::command::Request;

use crate::request::framing;
use crate::{Call, Ran, ReadEffects, protocol};

/// A wait condition, with its database and keys.
pub(crate) struct WaitCondition {
    pub(crate) db: u32,
    pub(crate) want: Want,
    /// The keys, without duplicates.
    pub(crate) keys: SmallVec<Bytes, 1>,
}

impl WaitCondition {
    /// `None` if the request holds no blocking command.
    pub(crate) fn of(request: &Request, level: Level) -> Option<Self> {
        let args = framing::iter(&request.commands).next()?.ok()?;
        let waits = Call::find(&args)?.command.traits.waits?;
        let want = (waits.wants)(&args);
        let keys = waits.keys_at(level, &want).positions(&args);
        let mut keys: SmallVec<_, _> = keys
            .map(|at| request.commands.slice_ref(args[at]))
            .collect();
        keys.sort_unstable();
        keys.dedup();
        Some(Self {
            db: request.db,
            want,
            keys,
        })
    }
}

/// Whether the request's command would find something at `now_ms`.
pub fn ready(dataset: &Dataset, now_ms: u64, request: &Request) -> storage::Result<Ready> {
    ready_at(dataset.view(db_of(request), now_ms), request)
}

fn ready_at(view: View<'_>, request: &Request) -> storage::Result<Ready> {
    match framing::iter(&request.commands).next() {
        Some(args) => ready_in(&ReadContext::new(view, 0, ClockSkew::default()), &args?),
        None => Ok(Ready::Wrong),
    }
}

/// Whether the command in `args`, name first, would find something.
pub fn ready_in(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Ready> {
    match Call::find(args).and_then(|call| call.command.traits.waits) {
        Some(waits) => (waits.ready)(ctx, waits.keys, args),
        None => Ok(Ready::Wrong),
    }
}

/// Whether a reply says that nothing was found.
pub fn is_nothing(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

/// The result of a blocked request that only reads.
pub(super) enum ReadResult {
    Nothing,
    Reply(Bytes),
    /// The data is not in memory, so the request must go through the log.
    OnDisk,
}

/// Runs a request that only reads, if a key can serve it.
pub(super) fn read(
    dataset: &Dataset,
    now_ms: u64,
    request: &Request,
) -> storage::Result<ReadResult> {
    let view = || match request.no_touch {
        true => dataset.view(db_of(request), now_ms).without_touching(),
        false => dataset.view(db_of(request), now_ms),
    };
    if ready_at(view(), request)? != Ready::Something {
        return Ok(ReadResult::Nothing);
    }
    let args = framing::iter(&request.commands).next().transpose()?;
    let Some(call) = args.as_deref().and_then(Call::find) else {
        return Ok(ReadResult::Nothing);
    };
    let mut reply = BytesMut::new();
    let mut out = Writer::new(&mut reply, protocol(request.protocol));
    // Expired keys are not removed here.
    let ran = call.read(
        view(),
        0,
        ClockSkew::default(),
        &mut ReadEffects::default(),
        &mut out,
    )?;
    Ok(match ran {
        Ran::Answered => ReadResult::Reply(reply.freeze()),
        _ => ReadResult::OnDisk,
    })
}

fn db_of(request: &Request) -> DbIndex {
    DbIndex(request.db as u8)
}
