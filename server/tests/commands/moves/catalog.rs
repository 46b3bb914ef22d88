//! Scripts, functions, users, dictionaries and index definitions: their memory, their limits, and what a change costs.

use std::cell::Cell;
use std::sync::Arc;

use base::acl::{ChannelsDefault, CommandDirectory, Users};
use bytes::Bytes;
use keyspace::dataset::{Dataset, DatasetOptions, Registered, SearchIndex, Txn};
use parking_lot::RwLock;
use prost::Message;
use state_machine::{Machine, framing};
use storage::engine::Reader;
use storage::engine::memory::MemoryEngine;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, Term};
use storage::keys;
use storage::level::{BOUNDED_CATALOG, Level};
use storage::proto::command::{RaftCmdRequest, Request, UsersMessage};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Catalog, ShardCommand};

const BELOW: Level = Level(BOUNDED_CATALOG.0 - 1);

/// A replica of a Region.
struct Replica {
    id: RegionId,
    machine: Machine,
    engine: Arc<MemoryEngine>,
    level: Level,
}

impl Replica {
    fn open(id: RegionId, engine: Arc<MemoryEngine>, level: Level) -> Self {
        let dataset = Dataset::open(id, engine.clone(), DatasetOptions::default()).unwrap();
        let machine = Machine::new(Arc::new(RwLock::new(dataset)));
        let machine = machine.with_users(CommandDirectory::default()).unwrap();
        let replica = Self {
            id,
            machine,
            engine,
            level,
        };
        replica.apply(Request::default());
        replica
    }

    fn root(level: Level) -> Self {
        Self::open(FIRST_REGION, MemoryEngine::new(), level)
    }

    /// Returns the number of records written.
    fn checkpoint(&self) -> usize {
        let checkpoint = self.machine.change().freeze().unwrap();
        let done = checkpoint.run(&*self.engine).unwrap();
        self.machine.change().checkpoint_done(done);
        checkpoint.records()
    }

    fn restarted(self, level: Level) -> Self {
        self.apply(Request::default());
        self.checkpoint();
        Self::open(self.id, self.engine, level)
    }

    fn apply(&self, request: Request) -> String {
        let entry = RaftCmdRequest {
            raise_level: self.level.0,
            requests: vec![request],
            ..RaftCmdRequest::default()
        };
        let (mut dataset, data) = (self.machine.change(), entry.encode_to_vec().into());
        let index = LogIndex(dataset.apply_state().applied_index).next();
        let responses = self
            .machine
            .apply(&mut dataset, index, Term(1), &data, true);
        String::from_utf8_lossy(&responses.unwrap()[0].replies).into_owned()
    }

    fn run(&self, words: &[&str]) -> String {
        let args: Vec<_> = words.iter().map(|it| it.as_bytes()).collect();
        self.run_bytes(&args)
    }

    fn run_bytes(&self, args: &[&[u8]]) -> String {
        let commands = framing::of([args]);
        self.apply(Request {
            commands,
            region: self.id.get(),
            ..Request::default()
        })
    }

    #[track_caller]
    fn expect(&self, words: &[&str], start: &str) {
        let reply = self.run(words);
        assert!(reply.starts_with(start), "{words:?}: {reply}");
    }

    /// Changes the data set directly, which is much quicker than commands, and knows no limits.
    fn fill(&self, change: impl FnOnce(&mut Txn<'_>)) {
        let mut dataset = self.machine.change();
        let index = LogIndex(dataset.apply_state().applied_index).next();
        change(&mut dataset.begin(index, Term(1), 0, 0));
    }

    fn users(&self) -> Arc<Users> {
        self.machine.users().newest()
    }

    /// Changes the users as a node does at this level.
    fn edit_users(&self, edit: impl FnOnce(&mut Users)) {
        let before = self.users();
        let mut users = Users::clone(&before);
        edit(&mut users);
        let stored = match self.level >= BOUNDED_CATALOG {
            true => users.encode_since(&before),
            false => users.encode(),
        };
        let message = UsersMessage {
            version: stored.version,
            table: stored.table,
            ..UsersMessage::default()
        };
        let request = Request {
            users: Some(Box::new(message)),
            ..Request::default()
        };
        assert_eq!(self.apply(request), ":1\r\n");
        assert!(self.users().iter().eq(users.iter()));
    }

    /// Adds one item of a kind in [`KINDS`].
    fn add(&self, kind: &str, number: usize) {
        let name = format!("{kind}{number:05}");
        let reply = match kind {
            "script" => self.run(&["SCRIPT", "LOAD", &format!("return '{name}'")]),
            "library" => self.run(&["FUNCTION", "LOAD", &library(&name, &name)]),
            "index" => self.run(&["FT.CREATE", &name, "SCHEMA", "t", "TEXT"]),
            "alias" => self.run(&["FT.ALIASADD", &name, &format!("index{number:05}")]),
            "synonym" => self.run(&["FT.SYNUPDATE", "index00000", "group", &name]),
            "word" => self.run(&["FT.DICTADD", "dictionary", &name]),
            _ => return self.edit_users(|it| set_user(it, &name, b"+get")),
        };
        assert!(reply.starts_with(['+', ':', '$']), "{name}: {reply}");
    }

    fn shard_command(&self, action: Action) {
        let command = ShardCommand {
            action: Some(action),
            revision: self.machine.shard().map().revision,
        };
        self.apply(Request {
            shard_command: Some(Box::new(command)),
            ..Request::default()
        });
    }

    /// Brings this Region's catalog up to date. Returns what the entry has carried.
    fn follow(&self, root: &Self) -> Catalog {
        let version = self.machine.shard().catalog();
        let snapshot = root.machine.change().catalog_after(version);
        let lacking = self.machine.change().lacking_of(&snapshot);
        self.shard_command(Action::Catalog(lacking.clone()));
        let whole = root.machine.change().whole_catalog();
        let dataset = self.machine.change();
        assert_eq!(dataset.lacking_of(&whole).programs, []);
        let definitions = root.machine.change().databases().definitions();
        assert_eq!(dataset.databases().definitions(), definitions);
        assert_eq!(self.users(), root.users());
        lacking
    }
}

const KINDS: [&str; 7] = [
    "script", "library", "index", "alias", "synonym", "word", "user",
];

fn library(name: &str, function: &str) -> String {
    format!(
        "#!lua name={name}\nredis.register_function('{function}', function() return '{name}' end)"
    )
}

fn set_user(users: &mut Users, name: &str, rule: &[u8]) {
    let set = users.set(name.as_bytes(), &[rule], ChannelsDefault::None, "");
    set.unwrap();
}

/// The Root of a sharded cluster, and another Region.
fn two_regions(level: Level) -> (Replica, Replica) {
    let root = Replica::root(level);
    root.shard_command(Action::TurnOn(1));
    root.shard_command(Action::AddRegion(Default::default()));
    assert!(root.machine.is_sharded());
    (root, Replica::open(RegionId(2), MemoryEngine::new(), level))
}

#[test]
fn every_kind_is_counted_and_waits_for_a_checkpoint() {
    let mut root = Replica::root(BOUNDED_CATALOG);
    for kind in KINDS {
        let before = root.machine.change().memory_used();
        root.add(kind, 0);
        let mut dataset = root.machine.change();
        let (data, used) = (dataset.data_bytes(), dataset.memory_used());
        assert!(data > before && dataset.has_changes(), "{kind}");
        if !["index", "alias"].contains(&kind) {
            assert!(used > data && dataset.changed_bytes() > 0, "{kind}");
        }
        let checkpoint = dataset.freeze().unwrap();
        assert!(dataset.memory_used() > data, "{kind}");
        dataset.checkpoint_done(checkpoint.run(&*root.engine).unwrap());
        assert!(dataset.memory_used() == data && !dataset.has_changes());
        drop(dataset);
        root = root.restarted(BOUNDED_CATALOG);
        assert_eq!(root.machine.change().memory_used(), data, "{kind}");
    }
    for command in [
        &["SCRIPT", "FLUSH"][..],
        &["FUNCTION", "FLUSH"],
        &["FLUSHALL"],
    ] {
        root.expect(command, "+OK");
    }
    root.edit_users(|it| assert!(it.remove(b"user00000")));
    let default_only = Replica::root(BOUNDED_CATALOG);
    default_only.edit_users(|_| ());
    let bytes = |it: &Replica| it.machine.change().data_bytes();
    assert_eq!(bytes(&root), bytes(&default_only));
}

#[test]
fn a_change_costs_the_same_entry_and_records_at_any_size() {
    let (root, region) = two_regions(BOUNDED_CATALOG);
    let mut number = 0;
    // Both sizes give numbers of the same lengths in the entries.
    let costs = [20, 80].map(|size| {
        for number in number..size {
            KINDS.iter().for_each(|kind| root.add(kind, number));
        }
        number = size + 1;
        region.follow(&root);
        root.checkpoint();
        KINDS.map(|kind| {
            root.add(kind, size);
            (region.follow(&root).encoded_len(), root.checkpoint())
        })
    });
    assert_eq!(costs[0], costs[1]);
}

#[test]
fn a_region_follows_removals_at_both_levels() {
    for level in [BELOW, BOUNDED_CATALOG] {
        let (root, region) = two_regions(level);
        for number in 0..3 {
            KINDS.iter().for_each(|kind| root.add(kind, number));
            region.follow(&root);
        }
        root.expect(&["FUNCTION", "DELETE", "library00001"], "+OK");
        root.expect(&["FT.DROPINDEX", "index00001"], "+OK");
        root.expect(&["FT.ALIASUPDATE", "alias00002", "index00000"], "+OK");
        root.edit_users(|it| assert!(it.remove(b"user00001")));
        root.edit_users(|it| set_user(it, "user00002", b"on"));
        let update = region.follow(&root);
        // Version 0.12.0 reads only whole tables and all definitions.
        let users = keyspace::dataset::StoredUsers::decode(&update.users).unwrap();
        assert_eq!(users.base().is_some(), level == BOUNDED_CATALOG);
        assert_eq!(update.keeps_other_indexes, level == BOUNDED_CATALOG);
        region.expect(&["FCALL", "library00001", "0"], "-ERR Function not found");
        region.expect(&["FCALL", "LIBRARY00002", "0"], "$12\r\nlibrary00002");
        root.expect(&["SCRIPT", "FLUSH"], "+OK");
        assert_eq!(region.follow(&root).programs.len(), 3);
        // A restart loses the Root's journal.
        root.add("script", 3);
        root.add("user", 3);
        region.follow(&root.restarted(level));
    }
}

#[test]
fn users_get_records_of_their_own_from_the_level_on() {
    let records = |root: &Replica| {
        let [start, end] = [b"u", b"v"].map(|it| keys::system_record(FIRST_REGION, it));
        root.engine.scan(&start, &end).count()
    };
    let mut root = Replica::root(BELOW);
    (0..5).for_each(|number| root.add("user", number));
    root = root.restarted(BOUNDED_CATALOG);
    assert_eq!((records(&root), root.users().iter().len()), (1, 6));
    for (removed, left) in [("user00001", 5), ("user00002", 4)] {
        root.edit_users(|it| assert!(it.remove(removed.as_bytes())));
        let users = root.users();
        root = root.restarted(BOUNDED_CATALOG);
        assert_eq!((records(&root), root.users()), (1 + left, users));
    }
}

#[test]
fn a_node_applies_changes_of_users_only_to_their_base() {
    let (root, node) = (Replica::root(BOUNDED_CATALOG), CommandDirectory::default());
    let leader = root.machine.users();
    let fetch = || leader.newer_than(node.version()).unwrap();
    root.add("user", 0);
    assert!(node.learn_stored(&fetch()).unwrap());
    root.add("user", 1);
    assert_eq!(fetch().lines().count(), 1);
    root.add("user", 2);
    assert!(!node.learn_stored(&leader.last_change().unwrap()).unwrap());
    assert!(node.learn_stored(&fetch()).unwrap());
    assert_eq!(node.newest(), root.users());
}

#[test]
fn a_lookup_indexes_only_the_libraries_that_are_new() {
    let (root, calls) = (Replica::root(BOUNDED_CATALOG), Cell::new(0));
    let look_up = |edition| {
        let dataset = root.machine.change();
        let index = dataset.programs().functions(edition, |program| {
            calls.set(calls.get() + 1);
            Registered {
                names: vec![program.source[..].into()],
                text_bytes: 1,
            }
        });
        (index.libraries_of(b"F").len(), calls.take())
    };
    for number in 0..100 {
        root.fill(|txn| drop(txn.set_library(&[number], b"f")));
        assert_eq!(look_up(0), (usize::from(number) + 1, 1));
    }
    root.fill(|txn| {
        txn.set_library(&[0], b"g");
        txn.remove_library(&[1]);
    });
    assert_eq!([0, 0, 1].map(look_up), [(98, 1), (98, 0), (98, 99)]);
}

#[test]
fn loaded_scripts_are_limited_from_the_level_on() {
    for (count, bytes) in [(100_000_u32, 0), (1, 64 << 20)] {
        let (mut root, source) = (Replica::root(BELOW), vec![b' '; bytes]);
        root.fill(|txn| {
            for number in 0..count {
                let mut digest = [0; 20];
                digest[..4].copy_from_slice(&number.to_be_bytes());
                txn.keep_script(digest, &source, true);
            }
        });
        root.expect(&["SCRIPT", "LOAD", "return 1"], "$40");
        root.level = BOUNDED_CATALOG;
        root.expect(&["SCRIPT", "LOAD", "return 1"], "$40");
        root.expect(&["EVAL", "return 2", "0"], ":2");
        root.expect(&["SCRIPT", "LOAD", "return 2"], "-ERR too many loaded");
    }
}

#[test]
fn libraries_are_limited_from_the_level_on_and_larger_data_opens() {
    // 33 descriptions of 1 MB.
    let large = |name: &str| {
        format!(
            "#!lua name={name}\nlocal text = 'x' for i = 1, 20 do text = text .. text end for i = 1, 33 do \
             redis.register_function{{function_name = '{name}' .. i, description = text, callback = function() return i end}} end"
        )
    };
    let (root, long) = (Replica::root(BELOW), library(&"n".repeat(1025), "f"));
    root.expect(&["FUNCTION", "LOAD", &long], "$");
    root.expect(&["FUNCTION", "LOAD", &large("a")], "$");
    root.expect(&["FUNCTION", "LOAD", &large("b")], "$");
    let root = root.restarted(BOUNDED_CATALOG);
    root.expect(&["FCALL", "b7", "0"], ":7");
    root.expect(&["FUNCTION", "LOAD", "REPLACE", &large("a")], "$");
    let small = library("c", "c");
    root.expect(&["FUNCTION", "LOAD", &small], "-ERR too many functions");
    let restore = |policy: &[u8]| {
        let payload = keyspace::rdb::dump_functions([small.as_bytes()].into_iter());
        root.run_bytes(&[b"FUNCTION", b"RESTORE", &payload, policy])
    };
    assert!(restore(b"APPEND").starts_with("-ERR too many functions"));
    assert_eq!(restore(b"FLUSH"), "+OK\r\n");
    root.expect(&["FUNCTION", "LOAD", &long], "-ERR a library name may have");
}

#[test]
fn the_number_of_functions_is_limited() {
    let root = Replica::root(BOUNDED_CATALOG);
    for number in 0..400 {
        let source = format!(
            "#!lua name=l{number}\nfor i = 1, 250 do redis.register_function('f{number}_' .. i, function() return i end) end"
        );
        root.expect(&["FUNCTION", "LOAD", &source], "$");
    }
    let one_more = ["FUNCTION", "LOAD", &library("more", "more")];
    root.expect(&one_more, "-ERR too many functions");
    root.expect(&["FUNCTION", "DELETE", "l0"], "+OK");
    root.expect(&one_more, "$");
}

#[test]
fn a_library_whose_name_is_longer_than_a_key_is_saved() {
    for (bytes, kind) in [(65_523, b"l"), (65_524, b"L")] {
        let (root, name) = (Replica::root(BELOW), "n".repeat(bytes));
        root.expect(&["FUNCTION", "LOAD", &library(&name, "f")], "$");
        let root = root.restarted(BELOW);
        let [start, end] = [kind[0], kind[0] + 1].map(|it| keys::system_record(root.id, &[it]));
        let (key, _) = root.engine.scan(&start, &end).next().unwrap().unwrap();
        assert!(key.len() <= u16::MAX.into());
        root.expect(&["FUNCTION", "DELETE", &name], "+OK");
        let root = root.restarted(BELOW);
        root.expect(&["FCALL", "f", "0"], "-ERR Function not found");
    }
}

#[test]
fn definitions_and_aliases_are_limited_from_the_level_on() {
    let mut root = Replica::root(BELOW);
    let arguments = vec![Bytes::from(vec![0; 1 << 20]); 64];
    root.fill(|txn| txn.set_index(SearchIndex::new("large".into(), arguments, Vec::new())));
    root.add("index", 0);
    root.add("alias", 0);
    root.level = BOUNDED_CATALOG;
    let commands = [
        &["FT.CREATE", "other", "SCHEMA", "t", "TEXT"][..],
        &["FT.ALTER", "index00000", "SCHEMA", "ADD", "u", "TAG"],
        &["FT.ALIASADD", "another", "index00000"],
    ];
    for command in commands {
        root.expect(command, "-SEARCH_LIMIT_OVER Index definitions");
    }
    root.expect(&["FT.ALIASUPDATE", "alias00000", "large"], "+OK");
    root.expect(&["FT.DROPINDEX", "large"], "+OK");
    for command in commands {
        root.expect(command, "+OK");
    }
}

#[test]
fn users_above_the_limit_may_change_but_not_grow() {
    let mut before = Users::default();
    set_user(&mut before, "small", b"on");
    let mut large = before.clone();
    set_user(
        &mut large,
        "large",
        &[b"&", &vec![b'c'; 32 << 20][..]].concat(),
    );
    let refusal = large.check_limits(&before).unwrap_err().to_string();
    assert!(refusal.starts_with("ERR too many users"), "{refusal}");
    for (rule, is_allowed) in [("off", true), ("+get", false)] {
        let mut after = large.clone();
        set_user(&mut after, "small", rule.as_bytes());
        assert_eq!(after.check_limits(&large).is_ok(), is_allowed, "{rule}");
    }
}

#[test]
fn the_number_of_users_is_limited() {
    // The user `default` counts too.
    let before = Users::default();
    let mut users = before.clone();
    for number in 1..100_000 {
        set_user(&mut users, &format!("user{number}"), b"on");
    }
    assert!(users.check_limits(&before).is_ok());
    set_user(&mut users, "one-more", b"on");
    let refusal = users.check_limits(&before).unwrap_err().to_string();
    assert!(refusal.starts_with("ERR too many users"), "{refusal}");
}
