//! Random commands on long collections. Replicas that work on parts must have the replies, fuel and data of one that has all in memory.
//!
//! `BACKLOG_SEEDS=100..900` runs other seeds.

use std::ops::Range;

use keyspace::types::Limits;
use prost::Message;
use state_machine::Call;
use storage::engine::Reader;
use storage::ids::{DbIndex, FIRST_REGION};
use storage::level::{BACKLOGS, Level, NEWEST};
use storage::proto::command::RaftCmdRequest;
use storage::{keys, random};

use super::load::{comparable, entry, seeds};
use super::private::{request, run_privately};
use super::random::{Arguments, text};
use super::replica::Replica;

const SEEDS: Range<u64> = 0..4;
const ENTRIES: usize = 400;

/// Returns a command's reply and its fuel.
const METERED: &str = "local before = os.clock() local reply = redis.pcall(unpack(ARGV)) return {reply, (os.clock() - before) * 1e8 + 0.5}";

/// Commands, with the placeholders of [`Trial::word`]. `a/b` is one of two words, and `_` is none. `9*` repeats a command, and `+` its
/// last word. Commands behind `!` are rare.
const LISTS: &str = "RPUSH/LPUSH l & +|RPUSH l & +|LREM l 0/1/-1/3/-40 &|LPOS l &|LPOS l & RANK 2/-1/-3 COUNT 0/1/3 MAXLEN 0/#|\
    LINSERT l BEFORE/AFTER & &|LSET l #/-# &|LINDEX l #/-#|LRANGE l #/-# #/-#|LPOP/RPOP l ?|LMOVE l l LEFT RIGHT|LTRIM l ? -1/-2/-9|\
    LMOVEM l l/l/other LEFT/RIGHT LEFT/RIGHT COUNT/EXACTLY ?/?/40 OBO/BULK|LMOVEM l l LEFT RIGHT EXACTLY #/900 OBO|\
    LMOVEM other l LEFT/RIGHT LEFT/RIGHT COUNT # OBO/BULK|\
    LTRIM l 0/#/-# -1/#/-#|OBJECT ENCODING l|!DUMP l|!60* LINSERT l BEFORE/AFTER 7 $|!60* LINSERT l AFTER 8 $|!PEXPIRE l 9999999";
const STREAMS: &str = "40* XADD s > f &|9* XADD s > f ?|XGROUP CREATE s g/h 0 MKSTREAM|XREADGROUP GROUP g/h @ COUNT ?/25 STREAMS s >>|\
    XREADGROUP GROUP g @ COUNT 30 _/_/NOACK STREAMS s >>|XREADGROUP GROUP g @ COUNT ? STREAMS s 0/%|\
    XREADGROUP GROUP g @ COUNT ? STREAMS s s 0/>> %/>>|XREADGROUP GROUP g/h @ COUNT ? CLAIM 0/#/900 STREAMS s >>|XACK s g/h % % %|\
    XACK s g % +|XNACK s g FAIL IDS 2 % % _/FORCE|XCLAIM s g @ 0/# % % % _/FORCE _/JUSTID|XCLAIM s g @ 0 % % IDLE # FORCE|\
    XAUTOCLAIM s g @ 0/#/900 0/% COUNT ? _/JUSTID|XPENDING s g/h|XPENDING s g -/% ++/% ? _/@|XPENDING s g IDLE # - ++ ? _/@|\
    XINFO STREAM s _/FULL|XINFO GROUPS s|XINFO CONSUMERS s g|XDEL s % % %|XACKDEL s g KEEPREF/DELREF/ACKED IDS 3 % % %|\
    XDELEX s DELREF/ACKED IDS 2 % %|XRANGE s % ++/% COUNT ?|XREVRANGE s % -/% COUNT ?|XREAD COUNT ? STREAMS s s % %|\
    XREAD MAXCOUNT/MAXSIZE ?/# STREAMS s s % %|XREADGROUP GROUP g @ MAXCOUNT/MAXSIZE ?/# STREAMS s s 0/>> %/>>|\
    XGROUP CREATECONSUMER s g @|!XGROUP DELCONSUMER s g/h @|!XGROUP DESTROY s g/h|!XGROUP SETID s g %|!XREADGROUP GROUP h @ STREAMS s >>|\
    !XTRIM s MAXLEN =/~ # _/DELREF/ACKED|!XTRIM s MINID =/~ % _/DELREF/ACKED|!XADD s _/DELREF/ACKED MAXLEN ~ # LIMIT 0/20 > f &|\
    !XADD s _/ACKED MAXLEN # >/1-1 f &|!XDEL s % +|!XIDMPRECORD s p & %|!XCFGSET s IDMP-MAXSIZE ?";
/// Most entries stay pending, so a trim passes many nodes that it does not change.
const UNACKNOWLEDGED: &str = "40* XADD s > f &|XGROUP CREATE s g 0 MKSTREAM|XREADGROUP GROUP g @ _/_/_/_/NOACK STREAMS s >>|XACK s g % +|\
    XTRIM s MAXLEN/MINID 0/#/% ACKED|XADD s ACKED MAXLEN ~ 0/# LIMIT 0/20 > f &|XINFO STREAM s|!XGROUP DELCONSUMER s g @";
/// Pending entries are deleted, so trims find their ids between the nodes and before them.
const STALE: &str = "20* XADD s > f ?|XGROUP CREATE s g/h 0 MKSTREAM|XREADGROUP GROUP g/h @ STREAMS s >>|XDEL s % +|XACK s g % +|\
    XTRIM s MAXLEN/MINID =/~ #/% DELREF|XADD s DELREF MAXLEN ~ ?/# LIMIT 0/20 > f ?|XADD s DELREF MAXLEN/MINID ?/#/% > f ?|\
    XINFO GROUPS s|!XTRIM s MAXLEN ?/#|!XSETID s > ENTRIESADDED #";
const SETS: &str = "40* ZADD z ?/#/0/-0/inf ^|SADD e ^ +|SADD few ^ ^|ZADD some ? ^ ? ^|ZREM z ^ ^ ^|ZINCRBY z ? ^|ZRANK/ZREVRANK z ^|\
    ZCOUNT z -inf/#/0 inf/#|ZRANGE z #/-# #/-# WITHSCORES|ZPOPMIN/ZPOPMAX z ?|ZRANGEBYSCORE z ? # LIMIT ? ?|ZREMRANGEBYRANK z 60 62|\
    SINTER/SDIFF few/none e _/other|SINTERCARD/SDIFFCARD 2 few e|SINTERSTORE/SDIFFSTORE other few e|ZINTER/ZDIFF 3 some/few z e WITHSCORES|\
    ZINTERSTORE/ZDIFFSTORE out 2 some/few z|ZINTERCARD 2 z e|!DEL few some|!SINTERSTORE e e few|!ZINTERSTORE z 2 z some";
const MOVES: &str = "40* ZADD z/z/some ?/#/0/inf ^|ZMOVE z/some some/z MIN/MAX COUNT ?|ZMOVE z/some some/z BYSCORE ?/# #/inf COUNT ?/40|\
    ZMOVEMEMBER z/some some/z _/NX/XX MEMBERS 3 ^ ^ ^|ZRANGE z/some #/-# #/-# WITHSCORES|ZCARD z/some|!ZMOVE some z BYSCORE 0 inf";
const EXPIRING_MEMBERS: &str = "SADD e/e/few ^ +|SPEXPIRE e/few ?/#/9999 _/NX/GT MEMBERS 3 ^ ^ ^|SADDEX e _/MNX/MXX PX #/9999 MEMBERS 2 ^ ^|\
    SPTTL/SPERSIST e MEMBERS 3 ^ ^ ^|SMISMEMBER e ^ ^ ^|SREM e ^ ^|SMOVE e/few few/e ^|SCARD e|SINTERCARD 2 few e|SINTERSTORE/SDIFFSTORE other few e";

const STRINGS: &str = "SET a/b/c LONG/LONG/?|MSET a LONG/? b LONG/?|APPEND a/b/c LONG/?|GET/GETDEL/DEL/STRLEN a/b/c|SETRANGE a/b # ?|\
    PEXPIRE a/b/c ?/9999999|RENAME a/b/c a/b/c|COPY a/b b/c REPLACE|RPUSH a/b $ +|BITOP OR a b c|SCAN 0 COUNT 100";

struct Trial {
    random: u64,
    /// The greatest id of the stream.
    added: usize,
    now_ms: u64,
    level: Level,
    limits: Limits,
    in_memory: Replica,
    /// One has room to load the collections, and the other has not.
    cold: [Replica; 2],
    /// It gets only the change sets of private data sets.
    participant: Replica,
}

impl Trial {
    fn new(seed: u64) -> Self {
        let new = || Replica::new(FIRST_REGION);
        let mut limits = Limits {
            stream_node_max_entries: [3, 8, 1][seed as usize % 3],
            ..Limits::default()
        };
        // Deliveries then stop at the limit.
        limits.command_max_bytes = if seed % 4 == 3 { 40_000 } else { usize::MAX };
        let level = Level(BACKLOGS.0 - seed as u32 % 2);
        let trial = Self {
            random: seed,
            added: 0,
            now_ms: 1_700_000_000_000,
            level,
            limits,
            in_memory: new(),
            cold: [new(), new()],
            participant: new(),
        };
        trial.cold[1].leave_no_room();
        trial
    }

    fn below(&mut self, end: usize) -> usize {
        random::next(&mut self.random) as usize % end
    }

    fn one_of<'t>(&mut self, all: &'t str, separator: char) -> &'t str {
        all.split(separator)
            .nth(self.below(all.split(separator).count()))
            .unwrap()
    }

    fn word(&mut self, word: &str) -> Option<Vec<u8>> {
        let number = self.below(300);
        let word = match self.one_of(word, '/') {
            "_" => return None,
            "?" => (1 + number % 9).to_string(),
            "#" => number.to_string(),
            "-#" => format!("-{}", number + 1),
            // An element, which is often long, and one that fills a node.
            "&" => format!(
                "{}{}",
                number % 100,
                "x".repeat([1, 40, 90, 200, 300, 500, 1100, 0, 0, 0][number % 10])
            ),
            "$" => "y".repeat(1100),
            "LONG" => number.to_string().repeat(9000),
            // A member. Some differ only behind the part that is ordered on disk.
            "^" => format!(
                "{}{number}",
                "m".repeat([1, 2, 3, 4, 5, 1007, 1020, 1100][number % 8])
            ),
            "@" => ["", "ann", "bob", "bob", "bob", &"c".repeat(1100)][number % 6].to_owned(),
            // An id that was added, and the next one.
            "%" => format!(
                "{}-1",
                self.added.saturating_sub(number / [1, 1, 4][number % 3])
            ),
            ">" => {
                self.added += 1;
                format!("{}-1", self.added)
            }
            word @ (">>" | "++") => word[1..].to_owned(),
            word => word.to_owned(),
        };
        Some(word.into())
    }

    fn commands(&mut self, all: &str) -> Vec<Arguments> {
        let line = self.one_of(all, '|');
        if line.starts_with('!') && self.below(5) > 0 {
            return self.commands(all);
        }
        let line = line.trim_start_matches('!');
        let (times, line) = line.split_once("* ").unwrap_or(("1", line));
        let mut words: Vec<_> = line.split(' ').collect();
        if words.pop_if(|word| *word == "+").is_some() {
            words.extend([words[words.len() - 1]; 50]);
        }
        let script = ["EVAL", METERED, "0"]
            .into_iter()
            .take(if self.below(3) == 0 { 3 } else { 0 })
            .map(Vec::from);
        (0..times.parse().unwrap())
            .map(|_| {
                script
                    .clone()
                    .chain(words.iter().filter_map(|word| self.word(word)))
                    .collect()
            })
            .collect()
    }

    /// Like [`Self::commands`], without those that a node would refuse at the trial's level.
    fn allowed_commands(&mut self, all: &str) -> Vec<Arguments> {
        loop {
            let commands = self.commands(all);
            let is_allowed = |command: &Arguments| {
                let args = Vec::from_iter(command.iter().map(Vec::as_slice));
                Call::find(&args).unwrap().command.needs_level(&args) <= self.level
            };
            if commands.iter().all(is_allowed) {
                return commands;
            }
        }
    }

    fn entry(&self, commands: &[Arguments]) -> RaftCmdRequest {
        let mut entry = entry(
            self.now_ms,
            commands.iter().map(|it| request(0, it)).collect(),
        );
        let header = entry.header.as_mut().unwrap();
        (header.limits, header.command_max_bytes) = (
            Some(self.limits.into()),
            self.limits.command_max_bytes as u64,
        );
        RaftCmdRequest {
            raise_level: self.level.0,
            ..entry
        }
    }

    fn raise_level(&mut self) {
        // A new script counts for `command-max-memory`, and no change set brings it to the participant.
        let entry = self.entry(&[["EVAL", METERED, "0", "TYPE", "s"]
            .into_iter()
            .map(Into::into)
            .collect()]);
        for replica in self
            .cold
            .iter_mut()
            .chain([&mut self.in_memory, &mut self.participant])
        {
            replica.append(&entry);
        }
    }

    fn run(&mut self, commands: &[Arguments]) {
        let entry = self.entry(commands);
        let replies = |replica: &mut Replica| {
            Vec::from_iter(replica.append_all(&entry).into_iter().map(|it| it.replies))
        };
        let (private, changes) = run_privately(self.participant.machine.dataset(), &entry).unwrap();
        self.participant.release(self.now_ms, &changes);
        let expected = replies(&mut self.in_memory);
        let [roomy, cramped] = &mut self.cold;
        let others = [
            ("with room", replies(roomy), &*roomy),
            ("without room", replies(cramped), &*cramped),
            ("across Regions", private, &self.participant),
        ];
        let texts = Vec::from_iter(commands.iter().map(|it| {
            text(
                &it.iter()
                    .map(|word| word.iter().copied().take(12).collect())
                    .collect(),
            )
        }));
        let digest = |replica: &Replica| replica.machine.dataset().read().digest().unwrap();
        let expected_digest = digest(&self.in_memory);
        for (name, replies, replica) in others {
            assert_eq!(replies.len(), expected.len());
            for ((text, reply), expected) in texts
                .iter()
                .zip(replies)
                .zip(&expected)
                .filter(|((_, a), b)| a != *b)
            {
                assert_eq!(
                    comparable("", &reply),
                    comparable("", expected),
                    "{name}: {text} in {texts:#?}"
                );
            }
            assert_eq!(digest(replica), expected_digest, "{name}: after {texts:#?}");
        }
    }

    /// Deletes all keys, which must leave no record.
    fn assert_nothing_leaks(&mut self) {
        let commands = self.commands("DEL a b c l s z e few some other out");
        self.run(&commands);
        for replica in self.cold.iter_mut().chain([&mut self.participant]) {
            replica.cool();
            assert_eq!(replica.engine.scan(&[keys::DATA], &[]).count(), 0);
        }
    }

    /// Leaves the records of the cold replicas in any of their layers.
    fn interfere(&mut self) {
        let choice = self.below(12);
        for replica in &mut self.cold {
            match choice {
                0 => replica.cool(),
                1..=3 => replica.advance_checkpoint(),
                _ => {}
            }
            replica.machine.change().drop_all_clean();
        }
        match choice {
            0 => self.participant.cool(),
            1..=5 => self.participant.warm(1000),
            _ => {}
        }
    }
}

fn compare(all: &str, key: &str) {
    for seed in seeds("BACKLOG_SEEDS", SEEDS) {
        println!("seed {seed}");
        let (mut trial, mut on_parts) = (Trial::new(seed), 0);
        trial.raise_level();
        for nth in 0..ENTRIES {
            if nth == ENTRIES / 5 || nth == 2 * ENTRIES / 5 {
                trial.level = if nth == ENTRIES / 5 { BACKLOGS } else { NEWEST };
                trial.raise_level();
            }
            trial.now_ms += [0, 0, 1, 30][trial.below(4)];
            let commands: Vec<_> = (0..=trial.below(4))
                .flat_map(|_| trial.allowed_commands(all))
                .collect();
            trial.run(&commands);
            on_parts += usize::from(
                trial.cold[1]
                    .machine
                    .dataset()
                    .read()
                    .is_cold(DbIndex(0), key.as_bytes()),
            );
            trial.interfere();
        }
        assert!(
            on_parts > ENTRIES / 3 || key.is_empty(),
            "only {on_parts} entries have left the collection on disk"
        );
        trial.assert_nothing_leaks();
    }
}

#[test]
fn parts_of_lists_behave_like_the_whole() {
    compare(LISTS, "l");
}

#[test]
fn parts_of_streams_behave_like_the_whole() {
    compare(STREAMS, "s");
}

#[test]
fn trims_of_parts_keep_what_is_not_acknowledged() {
    compare(UNACKNOWLEDGED, "s");
}

#[test]
fn trims_of_parts_remove_stale_references() {
    compare(STALE, "s");
}

#[test]
fn parts_of_sets_behave_like_the_whole() {
    compare(SETS, "z");
}

#[test]
fn moves_between_parts_of_sorted_sets_behave_like_the_whole() {
    compare(MOVES, "z");
}

#[test]
fn parts_of_sets_with_expiring_members_behave_like_the_whole() {
    compare(EXPIRING_MEMBERS, "e");
}

#[test]
fn a_deleted_entry_stays_deleted_when_the_greatest_deleted_id_is_lowered() {
    let mut trial = Trial::new(0);
    trial.raise_level();
    for line in [
        "9* XADD s > f $",
        "XDEL s 5-1",
        "XSETID s 9-1 MAXDELETEDID 1-1",
        "XRANGE s 4 6",
        // The first step stays within the node.
        "XDEL s 9-1",
        "XSETID s 9-1 MAXDELETEDID 8-1",
        "XSETID s 9-1 MAXDELETEDID 1-1",
        "XRANGE s 7 9",
    ] {
        let commands = trial.commands(line);
        trial.run(&commands);
        trial.cold.iter_mut().for_each(Replica::cool);
    }
}

#[test]
fn a_trim_across_regions_sends_deletions_instead_of_a_large_rest() {
    let mut trial = Trial::new(0);
    trial.limits.command_max_bytes = 1 << 20;
    trial.raise_level();
    for _ in 0..10 {
        let commands = trial.commands("RPUSH l $ +");
        trial.run(&commands);
    }
    let trim = trial.commands("LTRIM l 300 -1");
    let (_, changes) =
        run_privately(trial.participant.machine.dataset(), &trial.entry(&trim)).unwrap();
    assert!(changes.encoded_len() < 50_000, "{}", changes.encoded_len());
    trial.run(&trim);
}

#[test]
fn detached_strings_behave_like_others() {
    compare(STRINGS, "");
}
