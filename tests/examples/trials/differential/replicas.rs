//! Replication in both directions: random commands go to each server, and a replica of the other kind must end up with the same data.
//!
//! No replies are compared, so commands that depend on chance or on the clock are welcome here.

use std::io;
use std::time::{Duration, Instant};

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use resp::Frame;
use tests::process::{Client, Server, free_port, until};

use crate::differential::arguments::Arguments;
use crate::differential::compare::{same, show};
use crate::differential::grammar::{Command, Grammar, has_word};
use crate::differential::servers::{Other, Redis, call, other, run};
use crate::differential::state::{DATABASES, expiries_of, keys, words};
use crate::differential::steps::{By, arrange};
use crate::differential::{Done, Options, text};

const COMMANDS_PER_ROUND: usize = 200;

/// Keys expire while they are compared, so a difference counts when it lasts this long.
const SETTLING: Duration = Duration::from_secs(20);

/// `K` stands for the key of the command before.
const UNREPEATABLE: &[&str] = &[
    "PEXPIRE K 1",
    "GETEX K PX 1",
    "SET K 5 PX 1 XX",
    "SPOP K",
    "SPOP K 2",
    "XADD K NOMKSTREAM MAXLEN ~ 2 * a b",
    "XAUTOCLAIM K g late 1 0",
    "SORT K BY nosort STORE sorted",
    "EVAL redis.call('rpush','drawn',math.random(99),redis.call('time')[2]) 0",
    "HPEXPIRE K 1 FIELDS 2 a 1",
    "HEXPIRE K 1000 FIELDS 2 b 0",
    "HSETEX K PX 1 FIELDS 2 a 1 b 2",
    "HGETEX K PERSIST FIELDS 1 b",
    "MSETEX 2 K 1 soon 2 PX 1 XX",
    "INCREX K PX 1 ENX",
];

/// Runs rounds until the count or the time is reached.
pub(crate) fn fuzz(options: &Options) -> Done {
    let dirs = [(); 4].map(|()| tempfile::tempdir().expect("a directory"));
    let ours = [0, 1].map(|nth| Server::start(dirs[nth].path(), &["--appendfsync", "no"]));
    let theirs = [2, 3].map(|nth| Redis::start(free_port(), dirs[nth].path()));
    let links = [
        ("TinyKV", ours[0].port(), theirs[0].port),
        ("the other server", theirs[1].port, ours[1].port()),
    ];
    for (_, primary, replica) in links {
        connect(primary).text(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
        let mut replica = connect(replica);
        assert_eq!(
            replica.text(&["REPLICAOF", "127.0.0.1", &primary.to_string()]),
            "OK"
        );
        until("the link is up", || {
            (replica.info("replication", "master_link_status") == "up").then_some(())
        });
    }
    let (grammar, started) = (Grammar::new(), Instant::now());
    let (mut done, mut seed) = (
        Done {
            commands: 0,
            differences: 0,
        },
        options.seed,
    );
    while done.commands < options.count
        && done.differences < options.differences
        && started.elapsed().as_secs() < options.seconds
    {
        let commands = draw(&grammar, options.family, seed);
        for (name, primary, replica) in links {
            let mut commands = commands.clone();
            if name != "TinyKV" {
                // Redis creates the key for a BITFIELD whose writes all fail, and tells no replica.
                commands.retain(|command| {
                    !command
                        .iter()
                        .any(|word| word.eq_ignore_ascii_case(b"FAIL"))
                });
                // Nor does it pass on all that DELREF and ACKED remove, by XDELEX or by an approximate MINID.
                commands.retain(|command| {
                    let has = |words| has_word(command, words);
                    !(has("DELREF ACKED") && (has("XDELEX") || has("MINID") && has("~")))
                });
                // Valkey's COPY of a hash whose fields have all expired leaves an empty hash for ever.
                let mut may_expire = false;
                commands.retain(|command| {
                    may_expire |= other() == Other::Valkey && has_word(command, "FIELDS");
                    !(may_expire && has_word(command, "COPY"))
                });
            }
            if let Some((key, difference)) =
                round(&commands, primary, replica).expect("all servers answer")
            {
                println!("\nseed {seed}, {name} as the primary: {difference}");
                for command in commands.iter().filter(|command| command.contains(&key)) {
                    println!("    {}", text(command));
                }
                done.differences += 1;
            }
        }
        done.commands += commands.len();
        seed += 1;
    }
    // A second copy would hide differences.
    for (port, field, expected) in [
        (ours[0].port(), "sync_full", "1"),
        (theirs[1].port, "sync_full", "1"),
        (theirs[0].port, "unexpected_error_replies", "0"),
        (ours[1].port(), "master_failed_commands", "0"),
    ] {
        let found = connect(port).info("default", field);
        if found != expected {
            println!("{field} is {found}");
            done.differences += 1;
        }
    }
    println!(
        "{} commands to replicas, {} differences",
        done.commands, done.differences
    );
    done
}

fn connect(port: u16) -> Client {
    Client::connect(port).expect("the server runs")
}

fn draw(grammar: &Grammar, family: Option<usize>, seed: u64) -> Vec<Command> {
    let (mut random, mut arguments) = (ChaCha8Rng::seed_from_u64(seed), Arguments::default());
    let family = family.unwrap_or_else(|| random.random_range(1..grammar.len()));
    let mut commands = Vec::new();
    while commands.len() < COMMANDS_PER_ROUND {
        let family = if random.random_ratio(1, 8) { 0 } else { family };
        let command = grammar.command(family, &mut arguments, &mut random);
        let key = command.get(1).cloned().unwrap_or_default();
        commands.push(command);
        if random.random_ratio(1, 5)
            && let Some(extra) = UNREPEATABLE.choose(&mut random)
        {
            commands.push(
                extra
                    .split(' ')
                    .map(|word| {
                        if word == "K" {
                            key.clone()
                        } else {
                            word.into()
                        }
                    })
                    .collect(),
            );
        }
    }
    let start = [
        words(&[b"FLUSHALL"]),
        words(&[b"HELLO", if seed.is_multiple_of(2) { b"2" } else { b"3" }]),
    ];
    let steps = arrange(commands, &mut random)
        .into_iter()
        .filter(|step| step.by == By::Client);
    start
        .into_iter()
        .chain(steps.map(|step| step.command))
        .collect()
}

/// A key, and how it differs.
type Difference = (Vec<u8>, String);

fn round(commands: &[Command], primary: u16, replica: u16) -> io::Result<Option<Difference>> {
    let mut writer = connect(primary);
    // In several entries, between which keys expire.
    for commands in commands.chunks(4) {
        run(&mut writer, commands)?;
    }
    let (mut primary, mut replica, started) = (connect(primary), connect(replica), Instant::now());
    loop {
        let found = difference(&mut primary, &mut replica)?;
        if found.is_none() || started.elapsed() > SETTLING {
            return Ok(found);
        }
    }
}

fn difference(primary: &mut Client, replica: &mut Client) -> io::Result<Option<Difference>> {
    for db in DATABASES {
        let mut questions = vec![words(&[b"SELECT", db.as_bytes()])];
        for server in [&mut *primary, &mut *replica] {
            call(server, &[b"SELECT", db.as_bytes()])?;
            for key in keys(server)? {
                questions.push(words(&[b"PEXPIRETIME", &key]));
                questions.extend(expiries_of(server, &key)?);
                questions.extend(reads(&call(server, &[b"TYPE", &key])?, &key));
            }
        }
        // It counts expired keys whose deletion has not arrived.
        questions.push(words(&[b"DBSIZE"]));
        let answers = run(primary, &questions)?
            .into_iter()
            .zip(run(replica, &questions)?);
        for (question, (there, here)) in questions.iter().zip(answers) {
            let is_exact = matches!(there, Frame::Integer(_) | Frame::Bulk(_))
                || question[0] == b"HPEXPIRETIME";
            if there != here && (is_exact || !same(question, &there, &here)) {
                let reported = format!(
                    "{}\n  primary: {}\n  replica: {}",
                    text(question),
                    show(&there),
                    show(&here)
                );
                return Ok(Some((
                    question.get(1).cloned().unwrap_or_default(),
                    reported,
                )));
            }
        }
    }
    Ok(None)
}

fn reads(kind: &Frame, key: &[u8]) -> Vec<Command> {
    let pending = |group| words(&[b"XPENDING", key, group]);
    match kind.as_str().unwrap_or_default() {
        "list" => vec![words(&[b"LRANGE", key, b"0", b"-1"])],
        // Redis does not send a VADD that changes an element.
        "vectorset" => vec![words(&[b"VRANGE", key, b"-", b"+"])],
        "set" => vec![words(&[b"SMEMBERS", key])],
        "zset" => vec![words(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"])],
        "hash" => vec![words(&[b"HGETALL", key]), words(&[b"HLEN", key])],
        "stream" => vec![
            words(&[b"XRANGE", key, b"-", b"+"]),
            pending(b"g"),
            pending(b"h"),
        ],
        _ => vec![words(&[b"GET", key])],
    }
}
