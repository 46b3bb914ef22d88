//! Corrects the commands that Redis sends to replicas or writes to an append-only file, so that they have the effect here that they had
//! on the primary.

use commands::expiry::MAX_ELEMENT_EXPIRY_MS;
use commands::number::parse_i64;
use commands::stream::drop_propagated_limit;
use commands::suggestions::adds_zero_score;
use resp::Arguments;
use storage::proto::store::JsonModule;

/// The modules of Redis share one version number. This is the first one after those of Redis 8.8.
const AFTER_REDIS_8_8: u32 = 80_900;

/// Corrects one command. `module` tells the version of the server, if that is known.
pub(super) fn correct(args: &mut Arguments<'_>, module: Option<JsonModule>) {
    drop_propagated_limit(args);
    drop_top_k_seed(args);
    use_strings_for_bitmaps(args);
    bound_field_expiry(args);
    if module.is_none_or(|it| it.version >= AFTER_REDIS_8_8) {
        move_appended_timestamp(args);
    } else if adds_zero_score(args) {
        // The primary has only created the key. An empty string has that effect here.
        args[2] = b"";
    }
}

/// Redis 8.12 replicates a Top-K write under an internal name, with the seed of its random numbers after the key. TinyKV picks its own
/// random numbers, as it does for the writes of older servers.
fn drop_top_k_seed(args: &mut Arguments<'_>) {
    let [name, _key, _seed, ..] = &mut args[..] else {
        return;
    };
    *name = if name.eq_ignore_ascii_case(b"TOPK._ADD_SEEDED") {
        b"TOPK.ADD"
    } else if name.eq_ignore_ascii_case(b"TOPK._INCRBY_SEEDED") {
        b"TOPK.INCRBY"
    } else {
        return;
    };
    args.remove(2);
}

/// Redis 8.12 replicates its choice of a compressed bitmap with two internal commands. Such a bitmap is a string here.
fn use_strings_for_bitmaps(args: &mut Arguments<'_>) {
    match &mut args[..] {
        [name, ..] if name.eq_ignore_ascii_case(b"BITROAROP") => *name = b"BITOP",
        // It only creates a missing key.
        [name, _key] if name.eq_ignore_ascii_case(b"BITCONVERT") => {
            *name = b"APPEND";
            args.push(b"");
        }
        _ => {}
    }
}

/// Valkey lets a field expire later than Redis and TinyKV do. Such a field expires in the year 4188 here.
pub(super) fn bound_field_expiry(args: &mut [&[u8]]) {
    let is = |at: usize, word: &[u8]| args.get(at).is_some_and(|it| it.eq_ignore_ascii_case(word));
    let at = if is(0, b"HPEXPIREAT") {
        Some(2)
    } else if is(0, b"HSETEX") {
        let mut options = (2..args.len()).take_while(|at| !is(*at, b"FIELDS"));
        options.find(|at| is(*at, b"PXAT")).map(|at| at + 1)
    } else {
        None
    };
    if let Some(time) = at.and_then(|at| args.get_mut(at))
        && parse_i64(time) > Some(MAX_ELEMENT_EXPIRY_MS)
    {
        *time = b"70000000000000";
    }
}

/// Redis 8.10 appends the time to an increment that has none. After LABELS, a new series would take it for one more label.
fn move_appended_timestamp(args: &mut [&[u8]]) {
    let [name, _key, _value, options @ ..] = args else {
        return;
    };
    if !name.eq_ignore_ascii_case(b"TS.INCRBY") && !name.eq_ignore_ascii_case(b"TS.DECRBY") {
        return;
    }
    let time = options
        .iter()
        .position(|it| it.eq_ignore_ascii_case(b"TIMESTAMP"));
    if time.is_some_and(|at| at + 2 == options.len()) {
        options.rotate_right(2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn corrected(command: &str, module: Option<JsonModule>) -> String {
        let mut args: Arguments<'_> = command.split(' ').map(str::as_bytes).collect();
        correct(&mut args, module);
        String::from_utf8_lossy(&args.join(&b' ')).into_owned()
    }

    #[test]
    fn the_time_that_redis_appends_does_not_become_a_label() {
        let appended = "ts.decrby k 1 RETENTION 9 LABELS a b TIMESTAMP 5";
        for module in [None, Some(JsonModule::redis(81_000))] {
            let moved = "ts.decrby k 1 TIMESTAMP 5 RETENTION 9 LABELS a b";
            assert_eq!(corrected(appended, module), moved);
            for same in [
                "TS.INCRBY k 1",
                "TS.INCRBY k 1 TIMESTAMP 5 LABELS TIMESTAMP 6",
                "TS.ADD k 1 1 LABELS TIMESTAMP 5",
            ] {
                assert_eq!(corrected(same, module), same);
            }
        }
        assert_eq!(corrected(appended, Some(JsonModule::REDIS_8_8)), appended);
    }

    #[test]
    fn bitmaps_become_strings_and_distant_expiries_are_bounded() {
        for (sent, executed) in [
            ("BITCONVERT k", "APPEND k "),
            ("bitroarop NOT d k", "BITOP NOT d k"),
            (
                "HPEXPIREAT k 9000000000000000 FIELDS 1 f",
                "HPEXPIREAT k 70000000000000 FIELDS 1 f",
            ),
            (
                "HSETEX k FNX PXAT 9000000000000000 FIELDS 1 f v",
                "HSETEX k FNX PXAT 70000000000000 FIELDS 1 f v",
            ),
            (
                "HSETEX k FIELDS 1 PXAT 9000000000000000",
                "HSETEX k FIELDS 1 PXAT 9000000000000000",
            ),
        ] {
            assert_eq!(corrected(sent, None), executed);
        }
    }

    #[test]
    fn seeded_top_k_writes_become_ordinary_ones() {
        for (sent, executed) in [
            ("TOPK._ADD_SEEDED k 77 a b", "TOPK.ADD k a b"),
            ("topk._incrby_seeded k 77 a 5", "TOPK.INCRBY k a 5"),
            ("TOPK.ADD k 77 a", "TOPK.ADD k 77 a"),
            ("TOPK._ADD_SEEDED k", "TOPK._ADD_SEEDED k"),
        ] {
            assert_eq!(corrected(sent, None), executed);
        }
    }

    #[test]
    fn a_score_of_zero_adds_a_suggestion_only_if_it_did_on_the_primary() {
        let (older, newer) = (Some(JsonModule::REDIS_8_8), Some(JsonModule::redis(81_000)));
        assert_eq!(corrected("ft.sugadd k a 0.0", older), "ft.sugadd k  0.0");
        assert_eq!(corrected("ft.sugadd k a 0.1", older), "ft.sugadd k a 0.1");
        assert_eq!(corrected("ft.sugadd k a 0.0", newer), "ft.sugadd k a 0.0");
    }
}
