//! The versions that this server reports.

use resp::Writer;
use storage::level::{Level, MODULES, PAGED_TYPES, PREVIOUS, SAFEGUARDS, SEARCH};

/// The version of Redis that INFO, HELLO and RDB files report at this level. Clients choose commands by it, so it rises only when all
/// members support those commands: see `docs/design/clients.md`. Scripts see the same version.
pub fn redis_version(level: Level) -> &'static str {
    // Connections see 7.4.0 at every level up to this one.
    commands::script::edition(level.max(SAFEGUARDS))
        .redis_version()
        .0
}

/// The modules of Redis whose types are built in at this level, each with its version. As in Redis 8, that is the server's version.
pub fn modules(level: Level) -> &'static [(&'static str, i64)] {
    const ALL: &[(&str, i64)] = &[
        ("bf", 80800),
        ("ReJSON", 80800),
        ("search", 80800),
        ("timeseries", 80800),
        ("vectorset", 1),
    ];
    const LEVELS: [Level; ALL.len()] = [MODULES, MODULES, SEARCH, PAGED_TYPES, PAGED_TYPES];
    &ALL[..LEVELS.partition_point(|needed| *needed <= level)]
}

/// The list of modules in HELLO and MODULE LIST. A built-in module has no path.
pub fn write_modules(level: Level, out: &mut Writer<'_>) {
    out.array(modules(level).len());
    for (name, version) in modules(level) {
        out.map(4);
        out.field("name").bulk(name.as_bytes());
        out.field("ver").integer(*version);
        out.field("path").bulk(b"");
        out.field("args").array(0);
    }
}

/// The version of TinyKV.
pub const TINYKV_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The release whose level is [`PREVIOUS`].
const PREVIOUS_VERSION: &str = "0.13.0";

/// The release to which a node can be rolled back while this level is in force.
pub fn rollback_version(level: Level) -> Option<&'static str> {
    (level <= PREVIOUS).then_some(PREVIOUS_VERSION)
}

#[cfg(test)]
mod tests {
    use storage::level::FIRST;

    use super::*;

    #[test]
    fn the_version_and_the_modules_wait_for_their_level() {
        for level in [FIRST, SAFEGUARDS] {
            assert_eq!((redis_version(level), modules(level)), ("7.4.0", &[][..]));
        }
    }
}
