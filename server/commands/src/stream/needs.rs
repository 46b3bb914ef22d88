//! The part of a stream that a command needs, derived from its arguments.

use storage::dataset::{ElementNames, KeyNeed, Selection};
use storage::types::stream::{References, StreamId};
use storage::types::{End, Limits};

use super::super::args::Args;
use super::super::error::CommandResult;
use super::super::needs::{KeyNeeds, at_key, nothing};
use super::delete::Deletion;
use super::parse::{self, AddOptions, Syntax};
use super::read;

/// Derives the need from the arguments after the key. Invalid arguments are refused before the stream is read.
fn parsed<'a>(
    args: &[&'a [u8]],
    parse: impl FnOnce(&mut Args<'_>) -> CommandResult<Selection<ElementNames<'a>>>,
) -> Option<KeyNeeds<'a>> {
    let selection = parse(&mut Args::after(args, 1));
    at_key(args, |_| Some(selection.unwrap_or_else(|_| nothing())))
}

/// XRANGE
pub(super) fn entries<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    parsed(args, |args| range(args, false))
}

/// XREVRANGE
pub(super) fn entries_backwards<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    parsed(args, |args| range(args, true))
}

/// XDEL
pub(super) fn deleted<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    parsed(args, |args| parse::ids(args.rest()).map(Selection::Delete))
}

/// XDELEX. `None` if it needs the groups: no part has them.
pub(super) fn deleted_alone<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    match Deletion::parse(&mut Args::after(args, 1)) {
        Ok(deletion) if deletion.references != References::Keep => None,
        deletion => parsed(args, |_| parse::ids(deletion?.ids).map(Selection::Delete)),
    }
}

/// XIDMPRECORD
pub(super) fn recorded<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    parsed(args, |args| {
        let (producer, name) = (args.bytes()?.into(), args.bytes()?.into());
        let id = parse::id(args.bytes()?, 0)?;
        let entries = Box::new(Selection::Entries {
            ids: id..=id,
            count: 1,
            backwards: false,
        });
        Ok(Selection::Message {
            producer,
            name,
            entries,
        })
    })
}

/// XADD
pub(super) fn added<'a>(args: &[&'a [u8]], limits: &Limits) -> Option<KeyNeeds<'a>> {
    kept(args, true, limits)
}

/// XTRIM
pub(super) fn trimmed<'a>(args: &[&'a [u8]], limits: &Limits) -> Option<KeyNeeds<'a>> {
    kept(args, false, limits)
}

fn range<'a>(args: &mut Args<'_>, backwards: bool) -> CommandResult<Selection<ElementNames<'a>>> {
    let ids = parse::interval(args, backwards)?;
    let mut count = usize::MAX;
    while args.flag("COUNT") {
        count = usize::try_from(args.int()?).unwrap_or(0);
    }
    Ok(Selection::Entries {
        ids,
        count,
        backwards,
    })
}

/// `None` if the trim needs the groups.
fn kept<'a>(args: &[&'a [u8]], is_add: bool, limits: &Limits) -> Option<KeyNeeds<'a>> {
    let mut after_key = Args::after(args, 1);
    let options = parse::options(&mut after_key, Syntax::widest(is_add), limits);
    if options.as_ref().is_ok_and(AddOptions::looks_at_groups) {
        return None;
    }
    parsed(args, |_| {
        let options = options?;
        Ok(match options.message {
            Some(message) => Selection::Message {
                producer: message.producer.into(),
                name: message.name(after_key.rest()).into(),
                entries: Box::new(ends(&options)),
            },
            None => ends(&options),
        })
    })
}

fn ends<M>(options: &AddOptions<'_>) -> Selection<M> {
    let limit = options.limit;
    match options.keep {
        Some(keep) => Selection::KeepEntries { keep, limit },
        None => Selection::Add(End::Tail),
    }
}

/// XSETID, which compares with the last entry.
pub(super) fn last_entry<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |_| Some(Selection::Add(End::Tail)))
}

/// XREAD. `None` if its arguments are invalid.
pub(super) fn read_after<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let request = read::Request::parse(&mut Args::new(args), false).ok()?;
    // Keys, and then as many ids, are the last arguments.
    let keys = args.iter().skip(args.len() - 2 * request.ids.len());
    let wanted = keys.zip(request.ids);
    let needs = wanted.map(|(key, id)| {
        let after = parse::id(id, 0).ok().and_then(StreamId::next);
        let selection = match after {
            Some(after) => Selection::Entries {
                ids: after..=StreamId::MAX,
                count: request.count,
                backwards: false,
            },
            None if *id == b"+" => Selection::Entries {
                ids: StreamId::MIN..=StreamId::MAX,
                count: 1,
                backwards: true,
            },
            None => nothing(),
        };
        KeyNeed { key, selection }
    });
    Some(needs.collect())
}
