//! A script that is replayed after a crash gets the same replies as when it was acknowledged.
//!
//! Every command of the golden scripts runs inside a script that stores its reply. One replica keeps its memory, like the node that has
//! acknowledged the script. The other restarts from its checkpoint before each entry. [`Cluster`] compares their states after each entry.

use std::collections::BTreeSet;
use std::path::Path;

use commands::spec::Flags;
use commands::table::data_commands;
use keyspace::types::Limits;
use resp::Frame;
use state_machine::Call;

use super::cluster::{Cluster, Mode};
use super::golden::{name, scripts, words};

/// Stores the reply to a command in a database that the golden scripts do not fill. Returns 1 if the command has succeeded.
/// Commands may use the fieldset `fieldset`, and `PAYLOAD` as their last argument for the dump of the key `source`.
const STORE_REPLY: &[u8] = b"
    redis.call('himport', 'prepare', 'fieldset', 'field')
    if ARGV[#ARGV] == 'PAYLOAD' then ARGV[#ARGV] = redis.call('dump', 'source') end
    local reply = redis.pcall(unpack(ARGV))
    redis.call('select', 14)
    redis.pcall('set', 'reply', cmsgpack.pack(reply))
    return type(reply) == 'table' and reply.err and 0 or 1";

/// The commands that no golden script runs with success, and their data.
const FURTHER: &str = "
    RPUSH list a b c d e; BLPOP list 0; BRPOP list 0; BLMPOP 0 1 list LEFT; BLMOVE list moved LEFT RIGHT 0; BRPOPLPUSH list moved 0;
    ZADD sorted 1 a 2 b 3 c; BZPOPMIN sorted 0; BZPOPMAX sorted 0; BZMPOP 0 1 sorted MIN;
    PSETEX brief 1000 value; HIMPORT SET hash fieldset value;
    TS.ADD source 1 1; RESTORE-ASKING restored 0 PAYLOAD; TS._LOAD loaded PAYLOAD;
    FT._CREATEIFNX a SCHEMA title TEXT; FT.ALTER a SCHEMA ADD n NUMERIC; FT._ALTERIFNX a SCHEMA ADD m NUMERIC; FT._LIST;
    FT.ALIASADD x a; FT._ALIASADDIFNX y a; FT.ALIASUPDATE z a; FT.ALIASLIST a; FT.ALIASDEL x; FT._ALIASDELIFX y;
    FT.SYNUPDATE a group one two; FT.DICTADD words one two; FT.DICTDEL words one; FT.DROPINDEX a; FT._DROPINDEXIFX a;
    FT.CREATE b PREFIX 1 b: SCHEMA title TEXT; FT.DROP b KEEPDOCS; FT._DROPIFX b KEEPDOCS;
    FUNCTION HELP; HIMPORT HELP; SCRIPT HELP; XGROUP HELP; XINFO HELP";

/// It only returns an error.
const ALWAYS_FAILS: &str = "ft.synadd";

/// Runs `line` in the script. Returns the name of its command if it has succeeded.
fn run_in_script(cluster: &mut Cluster, line: &str) -> Option<&'static str> {
    let words = words(line).unwrap();
    let args = Vec::from_iter(words.iter().map(Vec::as_slice));
    let command = Call::find(&args)?.command;
    // The comparison of the replicas panics without naming the command.
    println!("{line}");
    let reply = cluster.run(&[&[b"EVAL", STORE_REPLY, b"0"], &args[..]].concat());
    (reply == Frame::Integer(1)).then_some(command.spec.name)
}

/// Follows the input of a golden script, and passes each command to `run`.
pub(super) fn run_golden(
    cluster: &mut Cluster,
    path: &Path,
    mut run: impl FnMut(&mut Cluster, &str),
) {
    println!("{}", name(path));
    let text = std::fs::read_to_string(path).unwrap();
    let blocks = text.split("\n\n");
    for line in blocks.flat_map(|block| block.lines().take_while(|line| *line != "---")) {
        let silent = line.strip_prefix('(').and_then(|it| it.strip_suffix(')'));
        match silent.unwrap_or(line).split_once(' ') {
            Some((">", command)) => run(cluster, command),
            Some(("advance", ms)) => cluster.now_ms += ms.parse::<u64>().unwrap(),
            Some(("clock", ms)) => cluster.now_ms = ms.parse().unwrap(),
            Some(("select", db)) => cluster.db = db.parse().unwrap(),
            _ => {}
        }
    }
}

/// Returns the commands that have succeeded.
fn run_all(limits: Option<Limits>) -> BTreeSet<&'static str> {
    let with_cluster = |run: &mut dyn FnMut(&mut Cluster)| {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::new(Mode::Reopened, dir.path());
        cluster.limits = limits;
        run(&mut cluster);
    };
    let mut called = BTreeSet::new();
    for path in scripts() {
        with_cluster(&mut |cluster| {
            run_golden(cluster, &path, |cluster, line| {
                called.extend(run_in_script(cluster, line))
            })
        });
    }
    with_cluster(&mut |cluster| {
        for line in FURTHER.split(';').map(str::trim) {
            called.insert(run_in_script(cluster, line).expect(line));
        }
    });
    called
}

#[test]
fn every_command_of_a_script_is_replayed_with_the_same_reply() {
    let called = run_all(None);
    let rows = data_commands().rows();
    let commands = rows.flat_map(|row| match row.subcommands {
        [] => std::slice::from_ref(row),
        subcommands => subcommands,
    });
    // No write may follow the reply of a local command.
    let missing = BTreeSet::from_iter(
        commands
            .filter(|it| !it.spec.flags.has(Flags::NOSCRIPT) && !it.traits.is_local)
            .map(|it| it.spec.name)
            .filter(|name| !called.contains(name) && *name != ALWAYS_FAILS),
    );
    assert!(missing.is_empty(), "add to a golden script: {missing:?}");
}

/// The layout of a large collection in memory depends on its history, which a restart loses.
#[test]
fn the_replies_do_not_depend_on_the_layout_of_large_collections() {
    run_all(Some(small_collections()));
}

/// With these limits, nearly every collection is a large one.
pub(super) fn small_collections() -> Limits {
    Limits {
        hash_max_listpack_entries: 1,
        set_max_intset_entries: 1,
        set_max_listpack_entries: 1,
        zset_max_listpack_entries: 1,
        list_max_listpack_size: 1,
        stream_node_max_entries: 2,
        ..Limits::default()
    }
}
