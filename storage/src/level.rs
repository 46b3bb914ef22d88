//! Feature levels: how new commands, records and replies are introduced while a cluster is upgraded node by node.
//!
//! Every replica must execute every entry alike, even while some run an older version. So a version that executes anything new or
//! differently raises [`NEWEST`], and the new behaviour depends on the level in force. Members report their greatest level in heartbeat
//! responses. When all support a greater level than the one in force, the leader proposes an entry that raises it. The new level is in
//! force from that entry on, so at the same log index on every replica. It is stored with the applied index, travels with snapshots and
//! never falls. A node with `hold-upgrade yes` reports only the level in force: see [`supported`].
//!
//! Each level belongs to a release. [`PREVIOUS`] is the *floor*: below it, a node replays its log, elects a leader and raises the level, but
//! serves no client. So the lower levels only say how to execute the logs of older releases, and code that merely proposes need not test them.
//!
//! | level | what it allows |
//! |---|---|
//! | 0 | what the first release executes, which has no levels |
//! | 6 | transactions, scripts and functions; commands that wait; CLIENT TRACKING; users; REPLICAOF; large strings in chunks, and uploads; newer payloads in RESTORE; one order of large collections on all replicas |
//! | 14 | the commands, options and replies of Redis 8 and Valkey 9; JSON documents and Bloom filters; a limit on the work of scripts; pins of watched keys; CLIENT PAUSE; settings of the cluster; a failed write of a Redis primary stops its link; sharding and placement |
//! | 15 | limits on the memory and work of one command; corrected JSON commands, and those of other primaries; rules of users that forbid unknown commands; payloads of future RDB versions; hosts for clients; shorter waits for frozen members; `maxdisk`; transactions across Regions; search |
//! | 16 | reads without leases; CONFIG SET on one node overrides the others; checks and purges bounded in bytes; victims that must still have an expiry; scripts that leave their slot are undone; packed elements in change sets; `memory-only`; sizes in the records of collections; consumer groups, searches in lists, long trims and intersections on parts; long strings apart from their keys; synonyms, dictionaries, suggestions and settings of search, and more options of indexes |
//! | 17 | a budget for DUMP; limits on the catalog, and entries with only the changed users; timestamps by the wall clock; a primary's write that fails in part stops its link; corrected RESTORE, XREAD `+`, XSETID, trims with DELREF, geospatial searches and ARLASTITEMS; snapshots from memory; a Reset that keeps functions and search indexes; `memory-only` with sharding; a connection for heartbeats; followers that limit their window; messages only to nodes with subscribers; writes that carry the version of the users; the commands, options, JSON paths and compact hashes of Redis 8.10 |
//! | 18 | scripts and transactions that reach a limit are undone; corrected XREADGROUP with CLAIM and JSON paths with `~`; RAFT.SWITCH BACK; replicas that notice a replaced primary; the location of backups as a setting, and no evictions after the setting `noeviction`; typed calls between nodes; scripts that carry the version of the users; change streams; standby sites; expiring members of sets, and other commands, values and corrections of Redis 8.12 |

use std::fmt;

/// A level. A greater one allows everything that a smaller one does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u32);

/// The level of members that report no level.
pub const FIRST: Level = Level(0);

/// The greatest level that this version executes.
pub const NEWEST: Level = Level(18);

/// The level of the previous release, and the floor. Up to this level, that release must be able to open everything that this version writes.
pub const PREVIOUS: Level = Level(17);

/// The greatest level that a node accepts, if its version executes `newest`.
///
/// A node that holds the upgrade accepts no level above the floor and the one in force.
pub fn supported(newest: Level, in_force: Level, holds_upgrade: bool) -> Level {
    match holds_upgrade {
        true => newest.min(in_force.max(PREVIOUS)),
        false => newest,
    }
}

/// From here on entries hold transactions, scripts and commands that wait, and checkpoints hold the state that decides them.
pub const TRANSACTIONS: Level = Level(6);

/// From here on scripts and rules of users know the commands for users, tracking, statistics, replication and backups.
pub const ADMIN_COMMANDS: Level = Level(6);

/// From here on large strings are kept in chunks, a renamed collection leaves its elements in the slot of its former key, and entries
/// visit elements in an order that does not depend on how they came into memory.
pub const LARGE_VALUES: Level = Level(6);

/// From here on RESTORE and FUNCTION RESTORE read payloads of RDB versions 13 and 14, and of Valkey 9.
pub const NEWER_PAYLOADS: Level = Level(6);

/// From here on a SETBIT that changes no bit is no change for WATCH, and HyperLogLogs follow `hll-sparse-max-bytes`.
pub const EXACT_BITS: Level = Level(6);

/// From here on a transaction that recent changes cannot decide pins its watched keys, and checkpoints hold the pins.
pub const PINS: Level = Level(14);

/// From here on an entry states how much work its scripts may do, and the work of their commands counts.
pub const SCRIPT_WORK: Level = Level(14);

/// From here on the blocked clients that follow a request in an entry are served between its commands.
pub const TAKES_BETWEEN_COMMANDS: Level = Level(14);

/// From here on a write of a Redis primary that fails stops the link.
pub const EXACT_LINK: Level = Level(14);

/// From here on a script's write fails if its request lacks replicas.
pub const SAFEGUARDS: Level = Level(14);

/// From here on the commands, options and replies of Redis 8 and Valkey 9 exist, with JSON documents and Bloom filters. The cursors that a
/// script gets of a large collection do not depend on the segments of its table.
pub const REDIS_8: Level = Level(14);

/// From here on the slots may be spread over several Regions.
pub const SHARDING: Level = Level(14);

/// From here on a command is refused if its memory or work would exceed the limits for one command.
pub const BOUNDED_COMMANDS: Level = Level(15);

/// From here on JSON commands handle nested matches, large integers and further arguments correctly, and know a primary's dialect.
pub const EXACT_JSON: Level = Level(15);

/// From here on rules of users may forbid commands and categories that do not exist.
pub const UNKNOWN_DENIALS: Level = Level(15);

/// From here on RESTORE and FUNCTION RESTORE read payloads of newer RDB versions, if their type is known.
pub const FUTURE_PAYLOADS: Level = Level(15);

/// From here on a database may have search indexes.
pub const SEARCH: Level = Level(15);

/// From here on a script that leaves its slot in a sharded cluster is undone.
pub const UNDONE_SCRIPTS: Level = Level(16);

/// From here on a change set may have [`crate::proto::shard::MovedKey::packed_elements`].
pub const PACKED_ELEMENTS: Level = Level(16);

/// From here on a check of the replicas and a purge are bounded in bytes, and a check may begin inside a slot.
pub const BOUNDED_UPKEEP: Level = Level(16);

/// From here on an eviction under a volatile policy spares a key that has lost its expiry since it was chosen.
pub const VOLATILE_VICTIMS: Level = Level(16);

/// From here on the records of collections hold their sizes, and those of consumer groups their counts. More commands work on parts of
/// cold collections, so scripts are refused fewer. Checkpoints write long strings apart from their keys' records.
pub const BACKLOGS: Level = Level(16);

/// From here on search has synonyms, dictionaries, suggestions, settings, the commands of RediSearch 1, and more options in definitions.
pub const SEARCH_PAGES: Level = Level(16);

/// From here on keys may hold time series, Cuckoo filters, Count-Min sketches, Top-K lists, t-digests, vector sets and arrays.
pub const PAGED_TYPES: Level = Level(16);

/// From here on BF.LOADCHUNK refuses a header whose number of items is not the sum of its sub-filters'.
pub const CHECKED_BLOOM_ITEMS: Level = Level(16);

/// From here on the cluster's settings may have `import-mode`, and a request may come from an import source.
pub const IMPORT_MODE: Level = Level(16);

/// From here on serializing a value in an entry is charged to the memory budget of its command, whatever the type.
pub const BUDGETED_DUMPS: Level = Level(17);

/// From here on a TTL that overflows the time of expiry never deletes the key.
pub const LONGEST_TTLS: Level = Level(17);

/// From here on a write of a Redis primary that fails in part stops the link, whatever the shape of its reply.
pub const PARTIAL_FAILURES: Level = Level(17);

/// From here on scripts, functions, users, index definitions and aliases have limits, and an entry may hold only the users that changed.
pub const BOUNDED_CATALOG: Level = Level(17);

/// From here on ARLASTITEMS returns the elements before a gap, and starts at the last element if the cursor is beyond it.
pub const EXACT_LAST_ITEMS: Level = Level(17);

/// From here on the times that commands store or return follow the leader's wall clock, even if the time of expiry is ahead of it.
pub const WALL_CLOCK_TIMES: Level = Level(17);

/// From here on a blocked `XREAD +` returns the last entry, a group's lag is never negative, and trims remove all references they should.
pub const EXACT_STREAMS: Level = Level(17);

/// From here on geospatial searches find places on the antimeridian, and at the highest latitude.
pub const ANTIMERIDIAN: Level = Level(17);

/// From here on a request may carry `rename-command` for its scripts.
pub const RENAMES_IN_SCRIPTS: Level = Level(17);

/// From here on rules may allow SENTINEL, WAITAOF is in `@blocking`, HEXPIRE may run when memory is full, and FT.ADD changes an index only
/// for a user who may read all its keys.
pub const EXACT_PERMISSIONS: Level = Level(17);

/// From here on a Reset carries the functions and search definitions, and witnesses execute the commands that change them.
pub const KEPT_DEFINITIONS: Level = Level(17);

/// From here on a sharded cluster may use `memory-only`. Witnesses execute shard commands, commit steps and pauses, whose effects no longer
/// depend on keys.
pub const SHARDED_MEMORY_ONLY: Level = Level(17);

/// From here on entries hold the commands, options and JSON paths of Redis 8.10, and RESTORE reads its compact hashes.
pub const REDIS_8_10: Level = Level(17);

/// From here on a script or transaction that reaches one of TinyKV's own limits is undone.
pub const UNDONE_AT_LIMITS: Level = Level(18);

/// From here on a long string that is edited has chunks, and moves and change sets carry only the changed part of any long value.
pub const PARTIAL_CHANGES: Level = Level(18);

/// From here on RAFT.SWITCH BACK exists, and a replica asks its operator before it copies a primary that has been replaced.
pub const GUARDED_LINK: Level = Level(18);

/// From here on XREADGROUP with CLAIM drops the pending entries that were deleted from the stream.
pub const DROPPED_CLAIMS: Level = Level(18);

/// From here on `~` at the end of a JSON path has one meaning, whatever the document.
pub const UNAMBIGUOUS_TILDE: Level = Level(18);

/// From here on the settings of the cluster may say where backups go, and the setting `noeviction` makes later evictions void.
pub const ALL_SETTINGS: Level = Level(18);

/// From here on nodes send each other only typed calls. Execution is not affected.
pub const TYPED_CALLS: Level = Level(18);

/// From here on a blocking command may ask for a check of its users. So may a script, even if it turns out to only read. Execution is
/// not affected.
pub const CHECKED_USERS: Level = Level(18);

/// From here on the settings of the cluster may have rules for change streams.
pub const CHANGE_STREAMS: Level = Level(18);

/// Members at a standby site.
pub const SITES: Level = Level(18);

/// From here on entries hold the commands, values and corrections of Redis 8.12 and Valkey 9.2, and members of sets may expire.
pub const REDIS_8_12: Level = Level(18);

/// From here on the request of a blocking command may carry the writes that follow it in its pipeline.
pub const TRAILING_WRITES: Level = Level(18);

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
