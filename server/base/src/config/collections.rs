//! The directives of [`storage::types::Limits`]: when a collection leaves its compact encoding, and when a script is ended.

use storage::types::stream::IdmpWindow;

use super::directives::Directive;
use super::fields::LONG_MAX;
use super::kind::DirectiveKind;
use super::settings::Settings;

macro_rules! count_of {
    ($field:ident) => {
        DirectiveKind::Int {
            min: 0,
            max: LONG_MAX,
            get: |s: &Settings| s.limits.$field as u64,
            set: |s: &mut Settings, value| s.limits.$field = value as usize,
        }
    };
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "hash-max-listpack-entries",
        "512",
        count_of!(hash_max_listpack_entries),
        "The most fields of a hash in the compact listpack encoding. In a cluster, all nodes use the leader's values for the directives \
         of this section.",
    )
    .aliases(&["hash-max-ziplist-entries"])
    .cluster_wide(),
    Directive::new(
        "hash-max-listpack-value",
        "64",
        count_of!(hash_max_listpack_value),
        "The longest field or value of a hash in the listpack encoding, in bytes.",
    )
    .aliases(&["hash-max-ziplist-value"])
    .cluster_wide(),
    Directive::new(
        "list-max-listpack-size",
        "-2",
        DirectiveKind::Signed {
            min: i32::MIN as i64,
            max: i32::MAX as i64,
            get: |s: &Settings| s.limits.list_max_listpack_size,
            set: |s: &mut Settings, value| s.limits.list_max_listpack_size = value,
        },
        "The largest list in the listpack encoding. A positive value counts elements. `-1` to `-5` mean 4, 8, 16, 32 and 64 KB.",
    )
    .aliases(&["list-max-ziplist-size"])
    .cluster_wide(),
    Directive::new(
        "set-max-intset-entries",
        "512",
        count_of!(set_max_intset_entries),
        "The most members of a set in the intset encoding. This encoding is a sorted array, for sets that hold only integers.",
    )
    .cluster_wide(),
    Directive::new(
        "set-max-listpack-entries",
        "128",
        count_of!(set_max_listpack_entries),
        "The most members of a set in the listpack encoding.",
    )
    .cluster_wide(),
    Directive::new(
        "set-max-listpack-value",
        "64",
        count_of!(set_max_listpack_value),
        "The longest member of a set in the listpack encoding, in bytes.",
    )
    .cluster_wide(),
    Directive::new(
        "zset-max-listpack-entries",
        "128",
        count_of!(zset_max_listpack_entries),
        "The most members of a sorted set in the listpack encoding.",
    )
    .aliases(&["zset-max-ziplist-entries"])
    .cluster_wide(),
    Directive::new(
        "zset-max-listpack-value",
        "64",
        count_of!(zset_max_listpack_value),
        "The longest member of a sorted set in the listpack encoding, in bytes.",
    )
    .aliases(&["zset-max-ziplist-value"])
    .cluster_wide(),
    Directive::new(
        "stream-node-max-bytes",
        "4096",
        DirectiveKind::Memory {
            min: 0,
            max: LONG_MAX,
            get: |s: &Settings| s.limits.stream_node_max_bytes as u64,
            set: |s: &mut Settings, value| s.limits.stream_node_max_bytes = value as usize,
        },
        "The largest size of a stream node. A stream stores consecutive entries together in such nodes. `0` means no limit.",
    )
    .cluster_wide(),
    Directive::new(
        "stream-node-max-entries",
        "100",
        count_of!(stream_node_max_entries),
        "The most entries in a stream node. `0` means no limit.",
    )
    .cluster_wide(),
    Directive::new(
        "stream-idmp-duration",
        "100",
        DirectiveKind::Int {
            min: *IdmpWindow::DURATIONS.start(),
            max: *IdmpWindow::DURATIONS.end(),
            get: |s| s.limits.stream_idmp.duration_s,
            set: |s, value| s.limits.stream_idmp.duration_s = value,
        },
        "For how many seconds a stream remembers a message of `XADD … IDMP`. A stream takes this value when it is created. `XCFGSET` \
         changes it for one stream.",
    )
    .cluster_wide(),
    Directive::new(
        "stream-idmp-maxsize",
        "100",
        DirectiveKind::Int {
            min: *IdmpWindow::SIZES.start(),
            max: *IdmpWindow::SIZES.end(),
            get: |s| s.limits.stream_idmp.max_size,
            set: |s, value| s.limits.stream_idmp.max_size = value,
        },
        "The most messages of one producer that a stream remembers for `XADD … IDMP`. A stream takes this value when it is created.",
    )
    .cluster_wide(),
    Directive::new(
        "hll-sparse-max-bytes",
        "3000",
        DirectiveKind::Memory {
            min: 0,
            max: LONG_MAX,
            get: |s| s.limits.hll_sparse_max_bytes as u64,
            set: |s, value| s.limits.hll_sparse_max_bytes = value as usize,
        },
        "The largest HyperLogLog in the sparse encoding. A larger one becomes dense, and takes 12 KB.",
    )
    .cluster_wide(),
    Directive::new(
        "script-max-work-ms",
        "10000",
        DirectiveKind::Int {
            min: 50,
            max: LONG_MAX,
            get: |s| s.limits.script_max_work_ms,
            set: |s, value| s.limits.script_max_work_ms = value,
        },
        "The most work that a script that writes can do, in approximate milliseconds. The work includes the commands that the script \
         calls. At the limit the script is stopped, and its writes so far remain. Work is counted, not timed, so all nodes stop at the \
         same step. In a cluster, the leader's value applies. See docs/compatibility.md#scripts.",
    )
    .own()
    .cluster_wide(),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_those_of_entries_that_name_none() {
        assert_eq!(
            Settings::default().limits,
            storage::types::Limits::default()
        );
    }
}
