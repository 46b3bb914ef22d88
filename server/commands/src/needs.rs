//! The part of a collection that a command needs, derived from its arguments. The arguments start with the command's name. If a large
//! collection is only on disk, only that part is read: see [`keyspace::dataset::Txn::focus`].
//!
//! A row names one of these functions ([`super::traits::Traits::selection`]). Families with ordered elements define more such functions.
//! The command itself validates the arguments.

use keyspace::dataset::{ElementNames, KeyNeed, Selection};
use keyspace::types::{Drawn, Limits};
use smallvec::SmallVec;
use storage::level;

use super::args::Args;
use super::error::CommandResult;
use super::number::{parse_i64, parse_usize};
use super::scan;

/// The parts of collections that a command needs, key by key.
pub type KeyNeeds<'a> = SmallVec<KeyNeed<'a>, 1>;

/// Returns the parts that a command needs. `None`: the whole values at its keys.
pub type NeedsFn = for<'a> fn(&[&'a [u8]], &Limits) -> Option<KeyNeeds<'a>>;

/// A need for the first key. The arguments after the key decide which part.
pub(super) fn at_key<'a>(
    args: &[&'a [u8]],
    selection: impl FnOnce(&[&'a [u8]]) -> Option<Selection<ElementNames<'a>>>,
) -> Option<KeyNeeds<'a>> {
    let (&key, rest) = args.get(1..)?.split_first()?;
    Some(SmallVec::from([KeyNeed {
        key,
        selection: selection(rest)?,
    }]))
}

fn members<'a>(
    args: &[&'a [u8]],
    choose: impl FnOnce(&[&'a [u8]]) -> ElementNames<'a>,
) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| Some(Selection::Elements(choose(rest))))
}

/// Only the type or size of the collection at the first key, and no elements.
pub(super) fn key_itself<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    members(args, |_| ElementNames::new())
}

/// Like [`key_itself`], for every argument.
pub(super) fn keys_themselves<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let keys = args.iter().skip(1);
    Some(keys.map(|key| KeyNeed::new(key, [])).collect())
}

/// Like [`key_itself`], for the key after a subcommand's name.
pub(super) fn key_of_subcommand<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    Some(SmallVec::from([KeyNeed::new(args.get(2)?, [])]))
}

/// Only the size in bytes, of the key after a subcommand's name.
pub(super) fn size_of_subcommand<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args.get(1..)?, |_| Some(Selection::Size))
}

/// key member …
pub(super) fn one_member<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    members(args, |rest| rest.iter().take(1).copied().collect())
}

/// key member member …
pub(super) fn two_members<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    members(args, |rest| rest.iter().take(2).copied().collect())
}

/// key member [member ...]
pub(super) fn all_members<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    members(args, |rest| rest.into())
}

/// key member value [member value ...]
pub(super) fn members_with_values<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    members(args, |rest| rest.iter().step_by(2).copied().collect())
}

/// key number member
pub(super) fn member_after_number<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    members(args, |rest| rest.iter().skip(1).take(1).copied().collect())
}

/// key [flag ...] (before … member) …: `take_flag` takes one flag, if there is any.
pub(super) fn members_after_flags<'a>(
    args: &[&'a [u8]],
    mut take_flag: impl FnMut(&mut Args<'_>) -> bool,
    before: usize,
) -> Option<KeyNeeds<'a>> {
    members(args, |rest| {
        // `Args` skips the key as if it were the command's name.
        let mut flags = Args::new(&args[1..]);
        while take_flag(&mut flags) {}
        let after = rest.len() - flags.remaining();
        let members = rest[after..].iter().skip(before).step_by(before + 1);
        members.copied().collect()
    })
}

/// source destination member
pub(super) fn member_of_two<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let [_, from, to, members @ ..] = args else {
        return None;
    };
    let of = |key| KeyNeed::new(key, members.iter().take(1).copied());
    Some(SmallVec::from([of(*from), of(*to)]))
}

/// key … FIELDS numfields field [field ...]
pub(super) fn fields<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    listed(args, b"FIELDS", 1)
}

/// key … FIELDS numfields field value [field value ...]
pub(super) fn fields_with_values<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    listed(args, b"FIELDS", 2)
}

/// key … MEMBERS nummembers member [member ...]
pub(super) fn listed_members<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    listed(args, b"MEMBERS", 1)
}

/// The arguments after `keyword` and its number, of which each element has `step`.
fn listed<'a>(args: &[&'a [u8]], keyword: &[u8], step: usize) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        let at = rest
            .iter()
            .position(|arg| arg.eq_ignore_ascii_case(keyword))?;
        let names = rest.get(at + 2..)?.iter().step_by(step);
        Some(Selection::Elements(names.copied().collect()))
    })
}

/// key start stop
pub(super) fn index_span<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        Some(Selection::Range {
            start: parse_i64(rest.first()?)?,
            stop: parse_i64(rest.get(1)?)?,
        })
    })
}

/// No elements. For a command that is refused or does nothing, whatever the collection holds.
pub(super) fn nothing<'a>() -> Selection<ElementNames<'a>> {
    Selection::Elements(ElementNames::new())
}

/// The same part of each key.
pub(super) fn at_each<'a>(
    keys: &[&'a [u8]],
    selection: &Selection<ElementNames<'a>>,
) -> KeyNeeds<'a> {
    let need = |key: &&'a [u8]| KeyNeed {
        key,
        selection: selection.clone(),
    };
    keys.iter().map(need).collect()
}

/// key [count]: pops random elements. An invalid count is refused whatever the set holds.
pub(super) fn taken_at_random<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        let count = match rest.first() {
            None => Some(1),
            Some(count) => parse_usize(count),
        };
        Some(count.map_or_else(nothing, |taken| Selection::Draw(Drawn::Taken(taken))))
    })
}

/// key [count …]: reads random elements, with repetition if the count is negative.
pub(super) fn shown_at_random<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let magnitude = |count: i64| usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    at_key(args, |rest| {
        let count = rest.first().map_or(Some(1), |count| parse_i64(count));
        Some(match count {
            None | Some(0) => nothing(),
            Some(count) if count < 0 => Selection::Draw(Drawn::Repeated(magnitude(count))),
            Some(count) => Selection::Draw(Drawn::Different(magnitude(count))),
        })
    })
}

/// A scan over elements: key cursor [option ...]
pub(super) fn walked<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |_| {
        Some(match walk(&mut Args::after(args, 1)) {
            Ok((cursor, count)) => Selection::Walk { cursor, count },
            Err(_) => nothing(),
        })
    })
}

/// Parses the cursor and the COUNT of a scan.
fn walk(args: &mut Args<'_>) -> CommandResult<(u64, usize)> {
    let cursor = scan::cursor(args.bytes()?)?;
    Ok((cursor, scan::element_count(args, level::NEWEST)?))
}

#[cfg(test)]
mod tests {
    use keyspace::types::End;

    use super::*;
    use crate::table::data_commands;

    fn needs<'a>(args: &[&'a [u8]]) -> Option<KeyNeeds<'a>> {
        let row = data_commands().by_name(args[0]).expect("a data command");
        row.needs(args, &Limits::default())
    }

    fn split(command: &str) -> Vec<&[u8]> {
        command.split(' ').map(str::as_bytes).collect()
    }

    #[test]
    fn names_every_element_that_a_command_looks_at() {
        let is = |command: &str, wanted: &[&str]| {
            let members = wanted.iter().map(|member| member.as_bytes());
            let args = split(command);
            assert_eq!(
                needs(&args).unwrap()[..],
                [KeyNeed::new(b"k", members)],
                "{command}"
            );
        };
        is("hlen k", &[]);
        is("hget k a", &["a"]);
        is("hmget k a b", &["a", "b"]);
        is("hset k a 1 b 2", &["a", "b"]);
        is("hincrby k a 1", &["a"]);
        is("zadd k NX CH 1 a 2 b", &["a", "b"]);
        is("zadd k 1 nx", &["nx"]);
        is("zincrby k 1 a", &["a"]);
        is("srem k a b", &["a", "b"]);
        is("geoadd k NX CH 1 2 a 3 4 b", &["a", "b"]);
        is("geopos k a b", &["a", "b"]);
        is("geodist k a b km", &["a", "b"]);
        is("hpttl k FIELDS 2 a b", &["a", "b"]);
        is("hexpire k 10 NX fields 1 a", &["a"]);
        is("hgetdel k FIELDS 1 a", &["a"]);
        is("hgetex k EX 10 FIELDS 2 a b", &["a", "b"]);
        is("hsetex k FNX PX 10 FIELDS 2 a 1 b 2", &["a", "b"]);
        is("exists k", &[]);
        is("lindex k none", &[]);
        assert_eq!(needs(&[b"hgetall", b"k"]), None);
        assert_eq!(needs(&[b"get"]), None);
    }

    /// Asserts that `command` has one need, which selects `wanted`.
    fn is(command: &'static str, wanted: Option<Selection<ElementNames<'static>>>) {
        let args = split(command);
        let selection = needs(&args).map(|needs| needs[0].selection.clone());
        assert_eq!(selection, wanted, "{command}");
    }

    #[test]
    fn a_scan_selects_by_its_cursor_and_count() {
        let walk = |cursor, count| Some(Selection::Walk { cursor, count });
        let refused = || Some(Selection::Elements(ElementNames::new()));
        is("hscan k 0", walk(0, 10));
        is("sscan k 77 match count count 20", walk(77, 20));
        is("zscan k 5 COUNT 3 COUNT 7", walk(5, 7));
        is("zscan k 0 count 1000000", walk(0, 1_000_000));
        is("hscan k 0 count -1", refused());
        is("hscan k 0 count", refused());
        is("hscan k none", refused());
        is("hscan k", refused());
    }

    #[test]
    fn random_picks_select_by_their_count() {
        let draw = |taken| Some(Selection::Draw(Drawn::Taken(taken)));
        is("spop k", draw(1));
        is("spop k 7", draw(7));
        is("spop k -1", Some(Selection::Elements(ElementNames::new())));
        let different = |count| Some(Selection::Draw(Drawn::Different(count)));
        is("srandmember k", different(1));
        is("hrandfield k", different(1));
        is("zrandmember k 3", different(3));
        is("hrandfield k 3 withvalues", different(3));
        is(
            "srandmember k -3",
            Some(Selection::Draw(Drawn::Repeated(3))),
        );
        is(
            "srandmember k 0",
            Some(Selection::Elements(ElementNames::new())),
        );
        is(
            "srandmember k x",
            Some(Selection::Elements(ElementNames::new())),
        );
    }

    #[test]
    fn a_moved_member_is_looked_up_in_both_keys() {
        let args = split("smove a b m");
        let members = || [b"m".as_slice()];
        let wanted = [KeyNeed::new(b"a", members()), KeyNeed::new(b"b", members())];
        assert_eq!(needs(&args).unwrap()[..], wanted);
    }

    #[test]
    fn list_commands_select_the_range_they_need() {
        fn is<'a>(command: &'a str, wanted: &[(&'a str, Selection<ElementNames<'a>>)]) {
            let args = split(command);
            let found = needs(&args).unwrap();
            assert_eq!(found.len(), wanted.len(), "{command}");
            for (need, (key, selection)) in found.iter().zip(wanted) {
                assert_eq!(
                    (need.key, &need.selection),
                    (key.as_bytes(), selection),
                    "{command}"
                );
            }
        }
        let take = |head, tail| Selection::Take {
            head,
            tail,
            min_len: 0,
        };
        is("lpop k", &[("k", take(1, 0))]);
        is("rpop k 12", &[("k", take(0, 12))]);
        is("rpop k x", &[("k", take(0, 0))]);
        is(
            "lmpop 2 a b RIGHT COUNT 3",
            &[("a", take(0, 3)), ("b", take(0, 3))],
        );
        let add = |end| Selection::Add(end);
        is("rpush k a b", &[("k", add(End::Tail))]);
        is("lpushx k a", &[("k", add(End::Head))]);
        is("xadd k 5-1 a b", &[("k", add(End::Tail))]);
        is("xadd k * maxlen 1", &[("k", add(End::Tail))]);
        is("xadd k nomkstream * a b", &[("k", add(End::Tail))]);
        is("rpoplpush a b", &[("a", take(1, 1)), ("b", add(End::Head))]);
        is(
            "lmove a a LEFT RIGHT",
            &[("a", take(1, 1)), ("a", add(End::Tail))],
        );
        is(
            "blmove a b LEFT right 0",
            &[("a", take(1, 1)), ("b", add(End::Tail))],
        );
        is(
            "lrange k -3 -1",
            &[(
                "k",
                Selection::Range {
                    start: -3,
                    stop: -1,
                },
            )],
        );
        is(
            "ltrim k 0 9",
            &[("k", Selection::KeepRange { start: 0, stop: 9 })],
        );
    }
}
