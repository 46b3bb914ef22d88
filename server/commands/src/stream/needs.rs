//! The part of a stream that a command needs, derived from its arguments.

use std::collections::BTreeMap;

use keyspace::dataset::{ElementNames, GroupNeed, KeyNeed, Selection, StreamNeed};
use keyspace::types::stream::{References, StreamId};
use keyspace::types::{End, Limits};
use storage::level::NEWEST;

use super::super::args::Args;
use super::super::error::CommandResult;
use super::super::needs::{KeyNeeds, at_each, at_key, nothing};
use super::delete::Deletion;
use super::delivery::GroupRead;
use super::parse::{self, AddOptions, Syntax};
use super::release::Release;
use super::{claim, info, read};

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

/// XDELEX
pub(super) fn deleted_with_references<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    match Deletion::parse(&mut Args::after(args, 1)) {
        Ok(deletion) if deletion.references != References::Keep => {
            several(args, |_| deletion_needs(None, &deletion))
        }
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
            enough_bytes: usize::MAX,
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
        enough_bytes: usize::MAX,
        backwards,
    })
}

fn kept<'a>(args: &[&'a [u8]], is_add: bool, limits: &Limits) -> Option<KeyNeeds<'a>> {
    let mut after_key = Args::after(args, 1);
    let options = parse::options(&mut after_key, Syntax::widest(is_add), limits);
    parsed(args, |_| {
        let options = options?;
        let rest = after_key.rest();
        Ok(match (options.keep, options.references) {
            (Some(keep), Some(references)) if options.looks_at_groups() => Selection::Stream(vec![
                StreamNeed::Entries(with_message(
                    &AddOptions {
                        keep: None,
                        ..options
                    },
                    rest,
                )),
                StreamNeed::Trim {
                    keep,
                    limit: options.limit,
                    references,
                },
            ]),
            _ => with_message(&options, rest),
        })
    })
}

fn with_message<M>(options: &AddOptions<'_>, fields: &[&[u8]]) -> Selection<M> {
    match options.message {
        Some(message) => Selection::Message {
            producer: message.producer.into(),
            name: message.name(fields).into(),
            entries: Box::new(ends(options)),
        },
        None => ends(options),
    }
}

fn ends<M>(options: &AddOptions<'_>) -> Selection<M> {
    let limit = options.limit;
    match options.keep {
        Some(keep) => Selection::KeepEntries { keep, limit },
        None => Selection::Add(End::Tail),
    }
}

/// XSETID, which compares with the last entry. ENTRIESADDED may change the groups.
pub(super) fn last_entry<'a>(args: &[&'a [u8]], limits: &Limits) -> Option<KeyNeeds<'a>> {
    let (options, _) = args.get(3..)?.as_chunks::<2>();
    let option = |name: &[u8]| {
        let mut options = options.iter();
        options.rfind(|[word, _]| word.eq_ignore_ascii_case(name))
    };
    let deletions = option(b"MAXDELETEDID")
        .and_then(|[_, id]| parse::id(id, 0).ok())
        .filter(|&id| id != StreamId::MIN)
        .map(StreamNeed::DeletionsAfter);
    let groups = option(b"ENTRIESADDED").map(|_| StreamNeed::Groups(GroupNeed::Counts));
    if !limits.serves_backlogs || (deletions.is_none() && groups.is_none()) {
        return at_key(args, |_| Some(Selection::Add(End::Tail)));
    }
    let tail = Some(StreamNeed::Entries(Selection::Add(End::Tail)));
    several(args, |_| {
        Ok([tail, deletions, groups].into_iter().flatten().collect())
    })
}

/// XREAD. `None` if its arguments are invalid.
pub(super) fn read_after<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let request = read::Request::parse(&mut Args::new(args), false).ok()?;
    Some(each_stream(args, &request, |ids| match ids {
        [id] => after(id, &request),
        ids => Selection::Stream(
            ids.iter()
                .map(|id| StreamNeed::Entries(after(id, &request)))
                .collect(),
        ),
    }))
}

/// The entries that XREAD returns for an id.
fn after<M: Default>(id: &[u8], request: &read::Request<'_>) -> Selection<M> {
    match parse::id(id, 0).ok().and_then(StreamId::next) {
        Some(first) => Selection::Entries {
            ids: first..=StreamId::MAX,
            count: request.count,
            enough_bytes: request.cap.max_bytes.unwrap_or(usize::MAX),
            backwards: false,
        },
        None if id == b"+" => last(),
        None => Selection::Elements(M::default()),
    }
}

/// The last entry.
pub(crate) fn last<M>() -> Selection<M> {
    Selection::Entries {
        ids: StreamId::MIN..=StreamId::MAX,
        count: 1,
        enough_bytes: usize::MAX,
        backwards: true,
    }
}

/// One need for each stream of XREAD or XREADGROUP. A stream may be named with several ids.
fn each_stream<'a>(
    args: &[&'a [u8]],
    request: &read::Request<'_>,
    select: impl Fn(&[&[u8]]) -> Selection<ElementNames<'a>>,
) -> KeyNeeds<'a> {
    // Keys, and then as many ids, are the last arguments.
    let keys = args.iter().skip(args.len() - 2 * request.ids.len());
    let mut streams = BTreeMap::<_, Vec<_>>::new();
    for (&key, &id) in keys.zip(request.ids) {
        streams.entry(key).or_default().push(id);
    }
    streams
        .into_iter()
        .map(|(key, ids)| KeyNeed {
            key,
            selection: select(&ids),
        })
        .collect()
}

/// Like [`parsed`], for a command that concerns groups.
fn several<'a>(
    args: &[&'a [u8]],
    parse: impl FnOnce(&mut Args<'_>) -> CommandResult<Vec<StreamNeed>>,
) -> Option<KeyNeeds<'a>> {
    parsed(args, |args| {
        Ok(Selection::Stream(parse(args).unwrap_or_default()))
    })
}

/// key group …: the group is needed even if the further arguments are invalid, because its absence may be the first error.
fn with_group<'a>(
    args: &[&'a [u8]],
    parse: impl FnOnce(&[u8], &mut Args<'_>) -> CommandResult<Vec<StreamNeed>>,
) -> Option<KeyNeeds<'a>> {
    several(args, |args| {
        let group = args.bytes()?;
        Ok(parse(group, args).unwrap_or_else(|_| in_group(group, [GroupNeed::Counts])))
    })
}

fn in_group(group: &[u8], needs: impl IntoIterator<Item = GroupNeed>) -> Vec<StreamNeed> {
    needs
        .into_iter()
        .map(|need| StreamNeed::Group(group.into(), need))
        .collect()
}

/// These parts of one group.
pub(crate) fn of_group<M>(
    group: &[u8],
    needs: impl IntoIterator<Item = GroupNeed>,
) -> Selection<M> {
    Selection::Stream(in_group(group, needs))
}

/// The counts of all groups.
pub(super) fn all_groups<M>() -> Selection<M> {
    Selection::Stream(vec![StreamNeed::Groups(GroupNeed::Counts)])
}

/// What XREADGROUP delivers for `>`.
pub(crate) fn news(count: usize, claim_ms: Option<u64>) -> impl Iterator<Item = GroupNeed> {
    let claimable = claim_ms.map(|min_idle_ms| GroupNeed::Claimable { min_idle_ms, count });
    claimable.into_iter().chain([GroupNeed::New(count)])
}

/// XREADGROUP
pub(super) fn delivered<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let Ok(request) = read::Request::parse(&mut Args::new(args), true) else {
        // Any argument may be taken for a key, and none is read.
        return Some(at_each(args, &Selection::Size));
    };
    let ((group, consumer), count) = (request.group?, request.count);
    Some(each_stream(args, &request, |ids| {
        let mut needs = vec![GroupNeed::Consumer(consumer.into())];
        for id in ids {
            match GroupRead::parse(id, NEWEST) {
                Ok(GroupRead::New) => needs.extend(news(count, request.claim_ms)),
                Ok(GroupRead::Pending(after)) => needs.push(GroupNeed::History {
                    consumer: consumer.into(),
                    after,
                    count,
                }),
                Err(_) => {}
            }
        }
        of_group(group, needs)
    }))
}

/// XACK
pub(super) fn acknowledged<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args, |group, args| {
        Ok(in_group(
            group,
            [GroupNeed::Pending(parse::ids(args.rest())?)],
        ))
    })
}

/// XACKDEL
pub(super) fn acknowledged_and_deleted<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args, |group, args| {
        deletion_needs(Some(group), &Deletion::parse(args)?)
    })
}

fn deletion_needs(group: Option<&[u8]>, deletion: &Deletion<'_>) -> CommandResult<Vec<StreamNeed>> {
    let ids = parse::ids(deletion.ids)?;
    let pending = GroupNeed::Pending(ids.clone());
    let pending = match (group, deletion.references) {
        (Some(group), References::Keep) => StreamNeed::Group(group.into(), pending),
        _ => StreamNeed::Groups(pending),
    };
    Ok(vec![pending, StreamNeed::Entries(Selection::Delete(ids))])
}

/// XNACK
pub(super) fn released<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args, |group, args| {
        let release = Release::parse(args)?;
        let ids = parse::ids(release.ids)?;
        let mut needs = in_group(group, [GroupNeed::Pending(ids.clone())]);
        needs.extend(release.force.then_some(StreamNeed::Ids(ids)));
        Ok(needs)
    })
}

/// XCLAIM
pub(super) fn claimed<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args, |group, args| {
        let (consumer, _min_idle) = (args.bytes()?, args.bytes()?);
        let ids: Vec<_> = args
            .rest()
            .iter()
            .map_while(|arg| parse::id(arg, 0).ok())
            .collect();
        let mut needs = in_group(
            group,
            [
                GroupNeed::Consumer(consumer.into()),
                GroupNeed::Pending(ids.clone()),
            ],
        );
        needs.push(StreamNeed::Ids(ids));
        Ok(needs)
    })
}

/// XAUTOCLAIM
pub(super) fn auto_claimed<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args, |group, args| {
        let consumer = GroupNeed::Consumer(args.bytes()?.into());
        let (min_idle_ms, start) = (
            claim::min_idle_ms(args.bytes()?, "XAUTOCLAIM")?,
            parse::start(args.bytes()?)?,
        );
        let (count, just_id) = claim::autoclaim_options(args)?;
        Ok(in_group(
            group,
            [
                consumer,
                GroupNeed::AutoClaimed {
                    start,
                    min_idle_ms,
                    count,
                    just_id,
                },
            ],
        ))
    })
}

/// XPENDING
pub(super) fn listed<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args, |group, args| {
        Ok(match args.is_empty() {
            true => in_group(group, [GroupNeed::Consumers(0), GroupNeed::PendingEnds]),
            false => in_group(group, [claim::Filter::parse(args)?.need()]),
        })
    })
}

/// XCFGSET
pub(super) fn messages<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    several(args, |_| Ok(vec![StreamNeed::Messages]))
}

/// XINFO STREAM
pub(super) fn described<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    several(args.get(1..)?, |args| {
        let full = info::full(args)?;
        let mut needs = vec![
            StreamNeed::at_end(full.unwrap_or(1), false),
            StreamNeed::NodeCount,
            StreamNeed::Messages,
        ];
        needs.extend(match full {
            Some(count) => {
                let first = GroupNeed::Listed {
                    ids: StreamId::MIN..=StreamId::MAX,
                    consumer: None,
                    min_idle_ms: 0,
                    count,
                };
                [first, GroupNeed::Consumers(count)].map(StreamNeed::Groups)
            }
            None => [
                StreamNeed::at_end(1, true),
                StreamNeed::Groups(GroupNeed::Counts),
            ],
        });
        Ok(needs)
    })
}

/// XINFO GROUPS. A group's lag depends on the first id.
pub(super) fn groups<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    several(args.get(1..)?, |_| {
        Ok(vec![
            StreamNeed::at_end(1, false),
            StreamNeed::Groups(GroupNeed::Counts),
        ])
    })
}

/// XINFO CONSUMERS
pub(super) fn consumers<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args.get(1..)?, |group, _| {
        Ok(in_group(group, [GroupNeed::Consumers(0)]))
    })
}

/// XGROUP CREATE, SETID and DESTROY
pub(super) fn group<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args.get(1..)?, |group, _| {
        Ok(in_group(group, [GroupNeed::Counts]))
    })
}

/// XGROUP CREATECONSUMER
pub(super) fn consumer<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args.get(1..)?, |group, args| {
        Ok(in_group(group, [GroupNeed::Consumer(args.bytes()?.into())]))
    })
}

/// XGROUP DELCONSUMER
pub(super) fn deleted_consumer<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    with_group(args.get(1..)?, |group, args| {
        Ok(in_group(
            group,
            [GroupNeed::DeletedConsumer(args.bytes()?.into())],
        ))
    })
}
