//! The directives of [`keyspace::types::Limits`]: when a collection leaves its compact encoding, and when a script is ended.

use keyspace::types::stream::IdmpWindow;

use super::directives::Directive;
use super::fields::{LONG_MAX, bool_of, int_of, memory_of};
use super::kind::DirectiveKind;

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "hash-max-listpack-entries",
        "512",
        int_of!(limits.hash_max_listpack_entries, 0, LONG_MAX),
        "The maximum number of fields in a hash that uses the compact listpack encoding. In a cluster, all nodes use the leader's values \
         for the directives in this section.",
    )
    .aliases(&["hash-max-ziplist-entries"])
    .run_time(),
    Directive::new(
        "hash-max-listpack-value",
        "64",
        int_of!(limits.hash_max_listpack_value, 0, LONG_MAX),
        "The maximum length, in bytes, of a field or value in a hash that uses the listpack encoding.",
    )
    .aliases(&["hash-max-ziplist-value"])
    .run_time(),
    Directive::new(
        "list-max-listpack-size",
        "-2",
        DirectiveKind::Signed {
            min: i32::MIN as i64,
            max: i32::MAX as i64,
            get: |s| s.limits.list_max_listpack_size,
            set: |s, value| s.limits.list_max_listpack_size = value,
        },
        "The maximum size of a list that uses the listpack encoding. A positive value is a number of elements. The values `-1` to `-5` \
         mean 4, 8, 16, 32 and 64 KB respectively.",
    )
    .aliases(&["list-max-ziplist-size"])
    .run_time(),
    Directive::new(
        "set-max-intset-entries",
        "512",
        int_of!(limits.set_max_intset_entries, 0, LONG_MAX),
        "The maximum number of members in a set that uses the intset encoding. An intset is a sorted array, used for sets that contain \
         only integers.",
    )
    .run_time(),
    Directive::new(
        "set-max-listpack-entries",
        "128",
        int_of!(limits.set_max_listpack_entries, 0, LONG_MAX),
        "The maximum number of members in a set that uses the listpack encoding.",
    )
    .run_time(),
    Directive::new(
        "set-max-listpack-value",
        "64",
        int_of!(limits.set_max_listpack_value, 0, LONG_MAX),
        "The maximum length, in bytes, of a member of a set that uses the listpack encoding.",
    )
    .run_time(),
    Directive::new(
        "zset-max-listpack-entries",
        "128",
        int_of!(limits.zset_max_listpack_entries, 0, LONG_MAX),
        "The maximum number of members in a sorted set that uses the listpack encoding.",
    )
    .aliases(&["zset-max-ziplist-entries"])
    .run_time(),
    Directive::new(
        "zset-max-listpack-value",
        "64",
        int_of!(limits.zset_max_listpack_value, 0, LONG_MAX),
        "The maximum length, in bytes, of a member of a sorted set that uses the listpack encoding.",
    )
    .aliases(&["zset-max-ziplist-value"])
    .run_time(),
    Directive::new(
        "stream-node-max-bytes",
        "4096",
        memory_of!(limits.stream_node_max_bytes, 0, LONG_MAX),
        "The maximum size of a stream node. A stream node is a block in which a stream stores consecutive entries. `0` means no limit.",
    )
    .run_time(),
    Directive::new(
        "stream-node-max-entries",
        "100",
        int_of!(limits.stream_node_max_entries, 0, LONG_MAX),
        "The maximum number of entries in a stream node. `0` means no limit.",
    )
    .run_time(),
    Directive::new(
        "stream-idmp-duration",
        "100",
        int_of!(limits.stream_idmp.duration_s, *IdmpWindow::DURATIONS.start(), *IdmpWindow::DURATIONS.end()),
        "The time, in seconds, for which a stream remembers an idempotent message (`XADD … IDMP`) to detect duplicates. A stream adopts \
         this value when it is created. Use `XCFGSET` to change the value for one stream.",
    )
    .run_time(),
    Directive::new(
        "stream-idmp-maxsize",
        "100",
        int_of!(limits.stream_idmp.max_size, *IdmpWindow::SIZES.start(), *IdmpWindow::SIZES.end()),
        "The maximum number of idempotent messages (`XADD … IDMP`) that a stream remembers for each producer. A stream adopts this value \
         when it is created.",
    )
    .run_time(),
    Directive::new(
        "hll-sparse-max-bytes",
        "3000",
        memory_of!(limits.hll_sparse_max_bytes, 0, LONG_MAX),
        "The maximum size of a HyperLogLog that uses the sparse encoding. A larger HyperLogLog is converted to the dense encoding, which \
         takes 12 KB.",
    )
    .run_time(),
    Directive::new(
        "json-auto-create-deep-paths",
        "no",
        bool_of!(limits.creates_json_paths),
        "Whether a JSON write creates the missing objects on its path. In a cluster, the leader's value applies. See \
         docs/json.md#create-missing-paths.",
    )
    .run_time(),
    Directive::new(
        "script-max-work-ms",
        "10000",
        int_of!(limits.script_max_work_ms, 50, LONG_MAX),
        "The work limit for a script that writes, in approximate milliseconds. The work includes the commands that the script calls. A \
         script that reaches the limit is stopped, and its writes are undone. The server counts the work instead \
         of measuring time, so all nodes stop the script at the same step. In a cluster, the leader's value applies. See \
         docs/compatibility.md#scripts.",
    )
    .own()
    .run_time(),
];

#[cfg(test)]
mod tests {
    use crate::config::Settings;

    #[test]
    fn default_limits_match_the_storage_defaults() {
        assert_eq!(
            Settings::default().limits,
            keyspace::types::Limits::default()
        );
    }
}
