//! The versions that this server reports.

use commands::script;
use resp::Writer;
use storage::level::{Level, PREVIOUS};

/// Why a node serves no data below [`PREVIOUS`], and what to do.
pub const BELOW_FLOOR: [&str; 2] = [
    "This node serves no data until all nodes are upgraded, because the cluster is from before 0.13.0.",
    "Restart the other nodes with this version, and remove a lost node with RAFT.NODE REMOVE.",
];

/// The version of Redis that INFO, HELLO and RDB files report at this level. Clients choose commands by it, so it rises only when all
/// members support those commands: see `docs/design/clients.md`. Scripts see the same version.
pub fn redis_version(level: Level) -> &'static str {
    script::edition(level.max(PREVIOUS)).redis_version().0
}

/// The modules of Redis whose types are built in, each with its version. As in Redis 8, that is the server's version.
pub const MODULES: [(&str, i64); 5] = [
    ("bf", 80800),
    ("ReJSON", 80800),
    ("search", 80800),
    ("timeseries", 80800),
    ("vectorset", 1),
];

/// The list of modules in HELLO and MODULE LIST. A built-in module has no path.
pub fn write_modules(out: &mut Writer<'_>) {
    out.array(MODULES.len());
    for (name, version) in MODULES {
        out.map(4);
        out.field("name").bulk(name.as_bytes());
        out.field("ver").integer(version);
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
