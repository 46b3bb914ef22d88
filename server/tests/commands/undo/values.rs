//! Every type at every size survives an undone script or transaction, and undo costs what was changed.

use std::collections::BTreeSet;

use keyspace::types::Kind;
use storage::ids::DbIndex;
use storage::level::NEWEST;

use super::limits::too_much;
use super::{line, request, script, state, transaction};
use crate::allocator::peak_of;
use crate::commands::replica::NOW_MS;
use crate::commands::samples::{ENDINGS, TYPES, commands, filled, must_work, submit};

/// About the kilobytes of a value: a flat one, one that `memory-only` keeps without records, and one that has records in every mode.
const SIZES: [usize; 3] = [1, 400, 1300];

fn cross(is_memory_only: bool) {
    let mut kinds = BTreeSet::new();
    for (row, kilobytes) in TYPES
        .into_iter()
        .flat_map(|row| SIZES.map(|size| (row, size)))
    {
        println!("{row:?} with {kilobytes} KB");
        let mut replica = filled(row, kilobytes, is_memory_only);
        let (before, changes) = (state(&replica), commands(row[2], kilobytes, 0));
        kinds.extend(
            replica
                .machine
                .change()
                .view(DbIndex(0), NOW_MS)
                .peek(b"k")
                .unwrap()
                .map(|it| it.kind()),
        );
        for (nth, ending) in ENDINGS.into_iter().enumerate() {
            // The last change of a row often replaces the whole value, so some runs end before it.
            let changes = &changes[..changes.len() - nth % 2];
            let all = [changes, &commands(ending, 0, 0), &too_much()].concat();
            for request in [transaction(&all), request(&[script(&all)])] {
                let reply = submit(&mut replica, request);
                assert!(
                    reply.is_error() && reply.as_str().unwrap().contains("command-max-memory"),
                    "{reply:?}"
                );
                match nth {
                    2 => replica.cool(),
                    _ => replica.warm(10),
                }
            }
            assert_eq!(state(&replica), before, "{ending}");
        }
        must_work(&mut replica, &changes);
        assert_ne!(state(&replica), before);
        replica.restart();
    }
    assert_eq!(kinds, BTreeSet::from(Kind::ALL), "each type needs a row");
}

#[test]
fn every_value_on_disk_is_restored() {
    cross(false);
}

#[test]
fn every_value_that_is_only_in_memory_is_restored() {
    cross(true);
}

#[test]
fn a_small_change_copies_no_value_that_is_only_in_memory() {
    for row in TYPES {
        let mut replica = filled(row, SIZES[1], true);
        let change = [line("EXPIRE k 99"), commands(row[2], 0, 0).remove(0)];
        let long_pattern = line(&format!("KEYS *{}*", "a?".repeat(2100)));
        let undone = [&change[..], &[long_pattern]].concat();
        // The script is compiled in its first run.
        submit(&mut replica, request(&[script(&[line("INCR other")])]));
        for (request, fails) in [
            (transaction(&undone), true),
            (request(&[script(&change)]), false),
        ] {
            let (reply, bytes) = peak_of(|| submit(&mut replica, request));
            assert_eq!(reply.is_error(), fails, "{reply:?}");
            assert!(bytes < 100 << 10, "{row:?} has taken {bytes} bytes");
        }
    }
}

#[test]
fn a_change_after_a_rename_copies_nothing() {
    for row in TYPES {
        let mut replica = filled(row, SIZES[1], true);
        let renames = [line("RENAME k l"), line("RENAME l k")];
        let changes = [&renames[..], &commands(row[2], 0, 0)[..1]].concat();
        let before = state(&replica);
        let undone = transaction(&[&changes[..], &changes, &too_much()].concat());
        assert!(submit(&mut replica, undone).is_error());
        assert_eq!(state(&replica), before, "{row:?}");
        let ((), bytes) = peak_of(|| must_work(&mut replica, &changes));
        assert!(bytes < 100 << 10, "{row:?} has taken {bytes} bytes");
    }
}

#[test]
fn the_saved_ends_of_lists_and_streams_count_towards_the_limit() {
    let fields = "f v ".repeat(40);
    let element = "e".repeat(1000);
    for (fill, times, change) in [
        (format!("RPUSH % {element}"), 9, "RPOP %"),
        (
            format!("XADD % * {}", fields.trim_end()),
            16,
            "XADD % * f v",
        ),
    ] {
        let mut replica = filled(TYPES[0], 0, true);
        let of_each = |text: &str| {
            let command = |key: usize| line(&text.replace('%', &key.to_string()));
            Vec::from_iter((0..300).map(command))
        };
        (0..times).for_each(|_| must_work(&mut replica, &of_each(&fill)));
        let mut is_refused = |count: usize| {
            let request = transaction(&of_each(change)[..count]);
            replica.submit(NEWEST, 256 << 10, request).is_error()
        };
        assert_eq!([is_refused(30), is_refused(300)], [false, true], "{change}");
    }
}
