//! The directives of [`storage::types::Limits`]: when a collection leaves its compact encoding, and when a script is ended.

use storage::types::stream::IdmpWindow;

use super::directives::Directive;
use super::fields::{LONG_MAX, int_of, memory_of};
use super::kind::DirectiveKind;

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "hash-max-listpack-entries",
        "512",
        int_of!(limits.hash_max_listpack_entries, 0, LONG_MAX),
        "The most fields of a hash in the compact listpack encoding. In a cluster, all nodes use the leader's values for the directives \
         of this section.",
    )
    .aliases(&["hash-max-ziplist-entries"])
    .of_leader(),
    Directive::new(
        "hash-max-listpack-value",
        "64",
        int_of!(limits.hash_max_listpack_value, 0, LONG_MAX),
        "The longest field or value of a hash in the listpack encoding, in bytes.",
    )
    .aliases(&["hash-max-ziplist-value"])
    .of_leader(),
    Directive::new(
        "list-max-listpack-size",
        "-2",
        DirectiveKind::Signed {
            min: i32::MIN as i64,
            max: i32::MAX as i64,
            get: |s| s.limits.list_max_listpack_size,
            set: |s, value| s.limits.list_max_listpack_size = value,
        },
        "The largest list in the listpack encoding. A positive value counts elements. `-1` to `-5` mean 4, 8, 16, 32 and 64 KB.",
    )
    .aliases(&["list-max-ziplist-size"])
    .of_leader(),
    Directive::new(
        "set-max-intset-entries",
        "512",
        int_of!(limits.set_max_intset_entries, 0, LONG_MAX),
        "The most members of a set in the intset encoding. This encoding is a sorted array, for sets that hold only integers.",
    )
    .of_leader(),
    Directive::new(
        "set-max-listpack-entries",
        "128",
        int_of!(limits.set_max_listpack_entries, 0, LONG_MAX),
        "The most members of a set in the listpack encoding.",
    )
    .of_leader(),
    Directive::new(
        "set-max-listpack-value",
        "64",
        int_of!(limits.set_max_listpack_value, 0, LONG_MAX),
        "The longest member of a set in the listpack encoding, in bytes.",
    )
    .of_leader(),
    Directive::new(
        "zset-max-listpack-entries",
        "128",
        int_of!(limits.zset_max_listpack_entries, 0, LONG_MAX),
        "The most members of a sorted set in the listpack encoding.",
    )
    .aliases(&["zset-max-ziplist-entries"])
    .of_leader(),
    Directive::new(
        "zset-max-listpack-value",
        "64",
        int_of!(limits.zset_max_listpack_value, 0, LONG_MAX),
        "The longest member of a sorted set in the listpack encoding, in bytes.",
    )
    .aliases(&["zset-max-ziplist-value"])
    .of_leader(),
    Directive::new(
        "stream-node-max-bytes",
        "4096",
        memory_of!(limits.stream_node_max_bytes, 0, LONG_MAX),
        "The largest size of a stream node. A stream stores consecutive entries together in such nodes. `0` means no limit.",
    )
    .of_leader(),
    Directive::new(
        "stream-node-max-entries",
        "100",
        int_of!(limits.stream_node_max_entries, 0, LONG_MAX),
        "The most entries in a stream node. `0` means no limit.",
    )
    .of_leader(),
    Directive::new(
        "stream-idmp-duration",
        "100",
        int_of!(limits.stream_idmp.duration_s, *IdmpWindow::DURATIONS.start(), *IdmpWindow::DURATIONS.end()),
        "For how many seconds a stream remembers a message of `XADD … IDMP`. A stream takes this value when it is created. `XCFGSET` \
         changes it for one stream.",
    )
    .of_leader(),
    Directive::new(
        "stream-idmp-maxsize",
        "100",
        int_of!(limits.stream_idmp.max_size, *IdmpWindow::SIZES.start(), *IdmpWindow::SIZES.end()),
        "The most messages of one producer that a stream remembers for `XADD … IDMP`. A stream takes this value when it is created.",
    )
    .of_leader(),
    Directive::new(
        "hll-sparse-max-bytes",
        "3000",
        memory_of!(limits.hll_sparse_max_bytes, 0, LONG_MAX),
        "The largest HyperLogLog in the sparse encoding. A larger one becomes dense, and takes 12 KB.",
    )
    .of_leader(),
    Directive::new(
        "script-max-work-ms",
        "10000",
        int_of!(limits.script_max_work_ms, 50, LONG_MAX),
        "The most work that a script that writes can do, in approximate milliseconds. The work includes the commands that the script \
         calls. At the limit the script is stopped, and its writes so far remain. Work is counted, not timed, so all nodes stop at the \
         same step. In a cluster, the leader's value applies. See docs/compatibility.md#scripts.",
    )
    .own()
    .of_leader(),
];

#[cfg(test)]
mod tests {
    use crate::config::Settings;

    #[test]
    fn default_limits_match_the_storage_defaults() {
        assert_eq!(
            Settings::default().limits,
            storage::types::Limits::default()
        );
    }
}
