//! Commands that build and change values of every type, on few keys.

use std::ops::Range;

use keyspace::types::Limits;
use proptest::prelude::{BoxedStrategy, Rng, Strategy};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use state_machine::Call;
use storage::level;
use storage::proto::command::{RaftCmdRequest, Request, RequestHeader};

use crate::commands::random::{self, Arguments};

/// The hash tags of all keys.
pub(super) const TAGS: [&str; 3] = ["x", "y", "z"];

/// Commands by the letter that their keys begin with. [`Load::word`] explains the signs.
const FAMILIES: [(char, &str); 10] = [
    (
        'h',
        "HSET @ & ? & ? & ? & ? & ? & ?|HSET @ & &|HDEL @ & & &|HPEXPIRE @ ~ FIELDS 3 & & &|HPERSIST @ FIELDS 2 & &|\
           HSETEX @ PX ~ FIELDS 2 & ? & ?|HPTTL @ FIELDS 3 & & &|HGETALL @|HLEN @|HSCAN @ 0 COUNT 100",
    ),
    (
        'e',
        "SADD @ & & & & & &|SADD @ ? ? ?|SREM @ & & &|SPOP @|SMOVE @ @ &|SUNIONSTORE @ @ @|SMEMBERS @|SISMEMBER @ &|\
           SPEXPIRE @ ~ MEMBERS 3 & & &|SADDEX @ PX ~ MEMBERS 2 & ?|SPERSIST @ MEMBERS 2 & &|SPTTL @ MEMBERS 3 & & &",
    ),
    (
        'z',
        "ZADD @ ? & ? & ? & ? & ? & ? &|ZADD @ 0 & 0 & -0 & inf &|ZINCRBY @ ? &|ZREM @ & & &|ZPOPMIN @|ZREMRANGEBYRANK @ 1 2|\
           ZUNIONSTORE @ 2 @ @|ZRANK @ &|ZRANGE @ 2 5|ZCOUNT @ 3 ?|ZMOVE @ @ MAX COUNT 2|ZMOVEMEMBER @ @ NX MEMBERS 3 & & &",
    ),
    (
        'l',
        "RPUSH @ & & & & & & &|LPUSH @ & ? ?|LPOP @ 3|LINSERT @ BEFORE & &|LSET @ ? &|LREM @ 0 &|LTRIM @ 1 -2|\
           LMOVE @ @ LEFT RIGHT|LRANGE @ 0 -1",
    ),
    (
        'x',
        "XADD @ * & ?|XADD @ * f ?|XADD @ MAXLEN 9 * f ?|XGROUP CREATE @ g 0 MKSTREAM|XREADGROUP GROUP g & COUNT 2 STREAMS @ >|\
           XAUTOCLAIM @ g & 0 0 COUNT 2|XGROUP DELCONSUMER @ g &|XPENDING @ g - + 99|XINFO STREAM @ FULL",
    ),
    (
        'j',
        r#"JSON.SET @ $ {"a":[1],"n":0}|JSON.ARRAPPEND @ $.a ? ?|JSON.NUMINCRBY @ $.n ?|JSON.ARRPOP @ $.a|JSON.GET @"#,
    ),
    (
        'f',
        "BF.RESERVE @ 0.01 4|BF.RESERVE @ 0.001 20000|BF.MADD @ & & & &|BF.ADD @ ?|BF.MEXISTS @ & & &|BF.INFO @",
    ),
    (
        'v',
        "SET @ &|SET @ ? PX ~|APPEND @ &|INCR @|PFADD @ & &|GET @",
    ),
    (
        'p',
        "SETRANGE @ 1100000 &|SETRANGE @ ~ &|APPEND @ &|SETBIT @ ~ 1|GETRANGE @ -20 -1|STRLEN @",
    ),
    (
        'g',
        "FT.SUGADD @ & ?|FT.SUGADD @ & ? INCR|FT.SUGADD @ & 1 PAYLOAD &|FT.SUGDEL @ &|FT.SUGLEN @|FT.SUGGET @ m1 FUZZY WITHPAYLOADS",
    ),
];

/// For keys of any type.
const GENERIC: &str = "RENAME @ @|RENAME @ @|RENAME @ a|COPY @ @ REPLACE|COPY @ @ DB 1 REPLACE|MOVE @ 0 REPLACE|MOVE @ 1|DEL @|PEXPIRE @ ~|\
                       PERSIST @|PTTL @|OBJECT ENCODING @|BLESS SET @ NO-EVICT|BLESS GET @";

/// Makes a name longer than an engine key holds.
const PADDING_BYTES: usize = 1100;

pub(super) struct Load {
    runner: TestRunner,
    any: BoxedStrategy<Arguments>,
    /// A run keeps to two families, so that their keys change often.
    families: [usize; 2],
}

impl Load {
    pub(super) fn new(seed: u64) -> Self {
        let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        Self {
            runner: TestRunner::new_with_rng(Config::default(), rng),
            any: random::command().boxed(),
            families: [seed as usize % FAMILIES.len(), seed as usize % 5],
        }
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        self.runner.rng().next_u32() as usize % end
    }

    /// A command on keys with this tag; without one, each key has any.
    pub(super) fn command(&mut self, tag: Option<&str>) -> Arguments {
        let (letter, own) = FAMILIES[self.families[self.below(2)]];
        let command = match self.below(10) {
            0 => self.any.new_tree(&mut self.runner).unwrap().current(),
            1 | 2 => self.one_of(GENERIC, letter),
            _ => self.one_of(own, letter),
        };
        let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        let keys: Vec<&[u8]> = Call::find(&args).unwrap().keys().collect();
        let tagged = |arg: &&[u8]| match keys.iter().any(|key| std::ptr::eq(*key, *arg)) {
            true => [
                b"{",
                tag.unwrap_or(TAGS[self.below(TAGS.len())]).as_bytes(),
                b"}",
                arg,
            ]
            .concat(),
            false => arg.to_vec(),
        };
        args.iter().map(tagged).collect()
    }

    fn one_of(&mut self, commands: &str, letter: char) -> Arguments {
        let commands: Vec<_> = commands.split('|').collect();
        commands[self.below(commands.len())]
            .split(' ')
            .map(|word| self.word(word, letter).into_bytes())
            .collect()
    }

    fn word(&mut self, word: &str, letter: char) -> String {
        match word {
            // A key, a member, a small number, and milliseconds.
            "@" => name(letter, self.below(3)),
            "&" => name('m', self.below(24)),
            "?" => self.below(20).to_string(),
            "~" => (1 + self.below(3_000)).to_string(),
            _ => word.to_owned(),
        }
    }
}

/// Some names are long, and differ only at their ends.
pub(super) fn name(letter: char, number: usize) -> String {
    format!(
        "{letter}{}{number}",
        "_".repeat(if number % 8 == 2 { PADDING_BYTES } else { 0 })
    )
}

/// An entry with these requests.
pub(super) fn entry(now_ms: u64, requests: Vec<Request>) -> RaftCmdRequest {
    // Collections of a few elements are large.
    let limits = Limits {
        hash_max_listpack_entries: 6,
        set_max_intset_entries: 6,
        set_max_listpack_entries: 6,
        zset_max_listpack_entries: 6,
        list_max_listpack_size: 4,
        stream_node_max_entries: 3,
        ..Limits::default()
    };
    let header = RequestHeader {
        now_ms,
        seed: now_ms,
        limits: Some(limits.into()),
        ..RequestHeader::default()
    };
    RaftCmdRequest {
        header: Some(header),
        raise_level: level::NEWEST.0,
        requests,
        ..RaftCmdRequest::default()
    }
}

/// The lines of a reply, without what depends on whether a collection was loaded from disk.
pub(super) fn comparable(command: &str, reply: &[u8]) -> Vec<String> {
    let mut lines: Vec<_> = reply
        .split(|byte| *byte == b'\n')
        .map(|line| line.escape_ascii().to_string())
        .collect();
    match command.split(' ').next().unwrap() {
        "HGETALL" | "HKEYS" | "HVALS" | "SMEMBERS" | "SUNION" | "SINTER" | "SDIFF" => lines.sort(),
        "HRANDFIELD" | "SRANDMEMBER" | "ZRANDMEMBER" | "DUMP" => lines.clear(),
        _ => {}
    }
    lines
}

/// The seeds that an environment variable names as `FIRST..END`, or else the usual ones.
pub(super) fn seeds(variable: &str, usual: Range<u64>) -> Range<u64> {
    std::env::var(variable).map_or(usual, |seeds| {
        let (first, end) = seeds.split_once("..").expect("FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    })
}

/// Whether the run with this seed has `memory-only`: the last third of each 27 seeds.
pub(super) fn is_memory_only(seed: u64) -> bool {
    seed % 27 >= 18
}
