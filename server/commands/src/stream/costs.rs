//! The cost in a script of stream commands that may visit many entries without returning them. See [`crate::cost`].

use keyspace::dataset::{GroupNeed, Object, Selection, StreamNeed, View};
use keyspace::types::Limits;
use keyspace::types::stream::References;
use storage::level::BACKLOGS;

use super::needs;
use super::parse::{self, Syntax};
use super::read::Request;
use crate::args::Args;
use crate::cost::FUEL_OF_SEARCH;
use crate::error::CommandResult;

/// Fuel for visiting one entry or message.
const PASSED: u64 = 30;

/// The searches for this many claimed entries are counted. Further ones are paid for with the reply.
const COUNTED_CLAIMS: usize = 16;

/// XADD and XTRIM: ACKED visits and skips the pending entries.
pub(super) fn trim<const IS_ADD: bool>(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let fixed = if IS_ADD { 0 } else { FUEL_OF_SEARCH };
    let syntax = Syntax::at(view.dataset().level(), IS_ADD);
    let options = parse::options(&mut Args::after(args, 1), syntax, &Limits::default());
    if !options.is_ok_and(|it| it.keep.is_some() && it.references == Some(References::Acked)) {
        return Ok(fixed);
    }
    let object = view.peek_part(args[1], needs::all_groups)?;
    let groups = object
        .iter()
        .filter_map(Object::stream)
        .flat_map(|it| it.groups());
    Ok(fixed + PASSED * groups.map(|(_, it)| it.pending_len() as u64).sum::<u64>())
}

/// XREADGROUP: CLAIM searches for pending entries in vain if they are deleted.
pub(super) fn xreadgroup(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let mut searches = 1;
    if let Ok(request) = Request::parse_at(&mut Args::new(args), true, view.dataset().level())
        && let (Some((name, _)), Some(min_idle_ms)) = (request.group, request.claim_ms)
    {
        let (count, most) = match view.dataset().level() >= BACKLOGS {
            true => (request.count.min(COUNTED_CLAIMS), GroupNeed::OLDEST_HELD),
            false => (request.count, usize::MAX),
        };
        for key in request.keys {
            let object = view.peek_part(key, || {
                needs::of_group(name, [GroupNeed::Claimable { min_idle_ms, count }])
            })?;
            let stream = object.as_ref().and_then(Object::stream);
            let Some((stream, group)) = stream.and_then(|it| Some((it, it.group(name)?))) else {
                continue;
            };
            let mut left = count;
            for (nth, (id, _)) in (1..=most).zip(group.idle(min_idle_ms, view.now_ms())) {
                // A part holds no further ones, so all may be searched.
                searches += if nth == most {
                    (group.pending_len() - nth) as u64
                } else {
                    1
                };
                left -= usize::from(stream.entry(id).is_some());
                if left == 0 {
                    break;
                }
            }
        }
    }
    Ok(searches * FUEL_OF_SEARCH)
}

/// XINFO STREAM counts the messages that the stream still remembers.
pub(super) fn xinfo_stream(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let object = view.peek_part(args[2], || Selection::Stream(vec![StreamNeed::Messages]))?;
    let stream = object.as_ref().and_then(Object::stream);
    Ok(FUEL_OF_SEARCH + PASSED * stream.map_or(0, |it| it.messages_stored() as u64))
}
