//! When a flat collection becomes large, when a script is stopped, and when a command is refused.

use storage::proto::command as pb;

use super::stream::IdmpWindow;

/// Redis's directives of the same names. They decide how a collection is represented, and so which member SPOP takes: the
/// leader stamps its own into every entry, and all replicas follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `hash-max-listpack-entries`: fields of a flat hash.
    pub hash_max_listpack_entries: usize,
    /// `hash-max-listpack-value`: bytes of its longest field or value.
    pub hash_max_listpack_value: usize,
    /// `set-max-intset-entries`: members of an intset.
    pub set_max_intset_entries: usize,
    /// `set-max-listpack-entries`: members of a flat set that is not an intset.
    pub set_max_listpack_entries: usize,
    /// `set-max-listpack-value`: bytes of its longest member.
    pub set_max_listpack_value: usize,
    /// `zset-max-listpack-entries`: members of a flat sorted set.
    pub zset_max_listpack_entries: usize,
    /// `zset-max-listpack-value`: bytes of its longest member.
    pub zset_max_listpack_value: usize,
    /// `list-max-listpack-size`: elements of a flat list; negative, -1 to -5: 4, 8, 16, 32, 64 KB.
    pub list_max_listpack_size: i64,
    /// `stream-node-max-bytes`: bytes of a stream's node; 0: any.
    pub stream_node_max_bytes: usize,
    /// `stream-node-max-entries`: entries of a stream's node; 0: any.
    pub stream_node_max_entries: usize,
    /// `stream-idmp-duration` and `stream-idmp-maxsize`, which a new stream takes.
    pub stream_idmp: IdmpWindow,
    /// `hll-sparse-max-bytes`: bytes of a sparse HyperLogLog.
    pub hll_sparse_max_bytes: usize,
    /// `json-auto-create-deep-paths`.
    pub creates_json_paths: bool,
    /// `script-max-work-ms`, which Redis lacks: the work of a script in an entry.
    pub script_max_work_ms: u64,
    /// `command-max-memory`, which Redis lacks. `usize::MAX`: no limit.
    pub command_max_bytes: usize,
    /// The limit on the collections that one command must load whole: see [`Self::load_limit`]. `usize::MAX`: no limit.
    pub load_max_bytes: usize,
    /// The load limit for streams. Below [`storage::level::BACKLOGS`] consumer groups need the whole stream, and must be able to drain it.
    pub stream_load_max_bytes: usize,
    /// Bytes of the longest string that is not in chunks. No directive: it follows from the [level](storage::level) in force.
    pub string_max_flat_bytes: usize,
    /// The same for a string that is changed in place. A change of a flat value costs all of it in a checkpoint, a snapshot, a move or a
    /// cross-Region transaction. A HyperLogLog is shorter than this.
    pub string_max_edited_bytes: usize,
    /// Whether entries of a stream that are delivered in one millisecond keep their order. It follows from the level too.
    pub stream_has_turns: bool,
    /// A trim removes a node that it leaves without entries. Redis 8 refuses a payload with such a node.
    pub stream_drops_empty_nodes: bool,
    /// A trim with ACKED may go on after the node in which a plain trim would end.
    pub stream_trims_past_pending: bool,
    /// The table of a shrinking collection merges its segments. That changes [`super::table::Cursors::BySegment`].
    pub tables_merge: bool,
    /// Whether the entry follows the rules of [`storage::level::BACKLOGS`].
    pub serves_backlogs: bool,
}

impl Default for Limits {
    /// The defaults of Redis 7.2. They never change: an entry that names no limits has these.
    fn default() -> Self {
        Self {
            hash_max_listpack_entries: 512,
            hash_max_listpack_value: 64,
            set_max_intset_entries: 512,
            set_max_listpack_entries: 128,
            set_max_listpack_value: 64,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value: 64,
            list_max_listpack_size: -2,
            stream_node_max_bytes: 4096,
            stream_node_max_entries: 100,
            stream_idmp: IdmpWindow::default(),
            hll_sparse_max_bytes: 3000,
            creates_json_paths: false,
            script_max_work_ms: 10_000,
            command_max_bytes: usize::MAX,
            load_max_bytes: usize::MAX,
            stream_load_max_bytes: usize::MAX,
            string_max_flat_bytes: 1 << 20,
            string_max_edited_bytes: 16 << 10,
            stream_has_turns: true,
            stream_drops_empty_nodes: true,
            stream_trims_past_pending: true,
            tables_merge: true,
            serves_backlogs: true,
        }
    }
}

impl Limits {
    /// The limits of the entry with this header.
    pub fn of(header: &pb::RequestHeader) -> Self {
        let mut limits: Self = header.limits.map(Into::into).unwrap_or_default();
        for (limit, logged) in [
            (&mut limits.command_max_bytes, header.command_max_bytes),
            (&mut limits.load_max_bytes, header.load_max_bytes),
            (
                &mut limits.stream_load_max_bytes,
                header.stream_load_max_bytes,
            ),
        ] {
            if logged > 0 {
                *limit = logged as usize;
            }
        }
        limits
    }

    /// Whether a flat string stays flat if an edit leaves it with `len` bytes.
    #[inline]
    pub(crate) fn keeps_flat(&self, len: usize) -> bool {
        len <= self.string_max_edited_bytes.min(self.string_max_flat_bytes)
    }

    /// The memory for delivering `count` entries of a stream, whose reply takes `reply_bytes`.
    pub fn delivery_bytes(&self, count: usize, reply_bytes: usize) -> usize {
        /// A pending entry, and its records.
        const PENDING_BYTES: usize = 448;
        // The entries of a cold stream are also in the records that were read, and in the part.
        let copies = if self.serves_backlogs { 3 } else { 1 };
        count * PENDING_BYTES + copies * reply_bytes
    }

    /// The most entries of a stream that one command delivers.
    pub fn most_deliveries(&self) -> usize {
        self.command_max_bytes / self.delivery_bytes(1, 0)
    }

    /// The most pending entries that XAUTOCLAIM checks for this COUNT.
    pub fn most_claim_checks(&self, count: usize) -> usize {
        let checks = count.saturating_mul(10);
        match self.serves_backlogs {
            true => checks.min(self.most_deliveries()),
            false => checks,
        }
    }

    /// A consumer group gets indexes on disk when it has more pending entries than ten nodes hold. Fewer are quickly scanned.
    pub(crate) fn most_unindexed_pending(&self) -> usize {
        10 * self.stream_node_max_entries.min(100)
    }

    /// The leader's limit for the replies of reads. Where that is higher than the limit for writes, the limit for streams is twice as high.
    pub fn replies_max_bytes(&self) -> usize {
        match self.stream_load_max_bytes > self.load_max_bytes {
            true => self.stream_load_max_bytes / 2,
            false => self.command_max_bytes,
        }
    }

    /// [`Self::load_max_bytes`] for these directives. Without `maxmemory` all data is in memory anyway.
    pub fn load_limit(maxmemory_bytes: u64, command_max_bytes: usize) -> usize {
        match maxmemory_bytes {
            0 => usize::MAX,
            bytes => command_max_bytes.saturating_mul(2).max(bytes as usize),
        }
    }
}

impl From<pb::EntryLimits> for Limits {
    fn from(message: pb::EntryLimits) -> Self {
        Self {
            hash_max_listpack_entries: message.hash_max_listpack_entries as usize,
            hash_max_listpack_value: message.hash_max_listpack_value as usize,
            set_max_intset_entries: message.set_max_intset_entries as usize,
            set_max_listpack_entries: message.set_max_listpack_entries as usize,
            set_max_listpack_value: message.set_max_listpack_value as usize,
            zset_max_listpack_entries: message.zset_max_listpack_entries as usize,
            zset_max_listpack_value: message.zset_max_listpack_value as usize,
            stream_node_max_bytes: message.stream_node_max_bytes as usize,
            stream_node_max_entries: message.stream_node_max_entries as usize,
            list_max_listpack_size: message.list_max_listpack_size,
            creates_json_paths: message.creates_json_paths,
            hll_sparse_max_bytes: message
                .hll_sparse_max_bytes
                .map_or(Self::default().hll_sparse_max_bytes, |bytes| bytes as usize),
            script_max_work_ms: message
                .script_max_work_ms
                .unwrap_or(Self::default().script_max_work_ms),
            stream_idmp: IdmpWindow {
                duration_s: message
                    .stream_idmp_duration
                    .unwrap_or(IdmpWindow::default().duration_s),
                max_size: message
                    .stream_idmp_maxsize
                    .unwrap_or(IdmpWindow::default().max_size),
            },
            ..Self::default()
        }
    }
}

impl From<Limits> for pb::EntryLimits {
    fn from(limits: Limits) -> Self {
        Self {
            hash_max_listpack_entries: limits.hash_max_listpack_entries as u64,
            hash_max_listpack_value: limits.hash_max_listpack_value as u64,
            set_max_intset_entries: limits.set_max_intset_entries as u64,
            set_max_listpack_entries: limits.set_max_listpack_entries as u64,
            set_max_listpack_value: limits.set_max_listpack_value as u64,
            zset_max_listpack_entries: limits.zset_max_listpack_entries as u64,
            zset_max_listpack_value: limits.zset_max_listpack_value as u64,
            stream_node_max_bytes: limits.stream_node_max_bytes as u64,
            stream_node_max_entries: limits.stream_node_max_entries as u64,
            list_max_listpack_size: limits.list_max_listpack_size,
            hll_sparse_max_bytes: Some(limits.hll_sparse_max_bytes as u64),
            script_max_work_ms: Some(limits.script_max_work_ms),
            stream_idmp_duration: Some(limits.stream_idmp.duration_s),
            stream_idmp_maxsize: Some(limits.stream_idmp.max_size),
            creates_json_paths: limits.creates_json_paths,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_round_trip() {
        let limits = Limits {
            list_max_listpack_size: -5,
            stream_node_max_bytes: 7,
            script_max_work_ms: 70,
            stream_idmp: IdmpWindow {
                duration_s: 8,
                max_size: 9,
            },
            ..Limits::default()
        };
        assert_eq!(Limits::from(pb::EntryLimits::from(limits)), limits);
    }
}
