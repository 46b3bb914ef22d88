//! No command kills its node. Each case runs on a new node, which may take twice its `maxmemory` and a bounded CPU time.
//!
//! A case is text. `<3|a% >` stands for `a0 a1 a2 `, and may be nested. Then `;` ends a command, a space ends an argument, and `~` is a
//! space within one. `payloads` has words for binary arguments. All commands of a text are sent as one pipeline.

mod arrays;
mod cases;
pub(super) mod clusters;
mod cold;
mod json;
mod others;
mod payloads;
mod search;
mod sketches;
mod timeseries;
mod vector_sets;

use std::collections::BTreeSet;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use bytes::BytesMut;
use node::services::registry::{CommandHandler, Lookup, Registry};
use resp::{Frame, encode_command};
use rustix::process::Signal;
use tests::process::{Client, Server, TIMEOUT};

/// The second limit is the default in a container of [`MOST_MB`]. The node cannot see the cap of these tests.
const OPTIONS: [&str; 4] = ["--maxmemory", "128mb", "--command-max-memory", "64mb"];
const MOST_MB: u64 = 256;

/// For a whole case. Without the limits, those about work take hours.
const MOST_CPU_SECONDS: u64 = 60;

/// What is sent to one node, in order.
type Case = &'static [Step];

enum Step {
    /// No reply has an error.
    Works(&'static str),
    /// Each command is refused for its memory, and the data stays as it is.
    Refused(&'static str),
    /// The last reply has an error with the second text.
    Fails(&'static str, &'static str),
}

/// In each refusal for memory.
const MEMORY: &str = "command-max-memory";

/// Writes out the repetitions, the innermost first.
fn expand(text: &str) -> String {
    let Some((before, rest)) = text.rsplit_once('<') else {
        return text.to_owned();
    };
    let (count, rest) = rest.split_once('|').expect("a count");
    let (body, after) = rest.split_once('>').expect("an end");
    let count: usize = count.parse().expect("a number");
    let body = match body.contains('%') {
        true => (0..count)
            .map(|nth| body.replace('%', &nth.to_string()))
            .collect(),
        false => body.repeat(count),
    };
    expand(&[before, &body, after].concat())
}

/// Sends a text, and tells the number of its commands.
fn send(client: &mut Client, text: &str) -> usize {
    let (mut bytes, mut count) = (BytesMut::new(), 0);
    for command in expand(text).split_terminator(';') {
        let argument = |word: &str| {
            payloads::named(word).unwrap_or_else(|| word.replace('~', " ").into_bytes())
        };
        let words = command.split(' ').filter(|word| !word.is_empty());
        encode_command(&words.map(argument).collect::<Vec<_>>(), &mut bytes);
        count += 1;
    }
    // The node's CPU time is what counts, and the machine may be busy.
    let (socket, timeout) = (client.stream(), Some(5 * TIMEOUT));
    socket
        .set_read_timeout(timeout)
        .and(socket.set_write_timeout(timeout))
        .expect("a socket");
    client
        .send(&bytes)
        .unwrap_or_else(|error| panic!("{text}: {error}"));
    count
}

/// The first error in each reply to a text.
fn errors(client: &mut Client, text: &str) -> Vec<Option<String>> {
    fn first(reply: &Frame) -> Option<String> {
        match reply {
            Frame::Error(text) => Some(String::from_utf8_lossy(text).into_owned()),
            _ => reply.as_slice()?.iter().find_map(first),
        }
    }
    let replies = (0..send(client, text)).map(|_| client.reply());
    replies
        .map(|reply| first(&reply.unwrap_or_else(|error| panic!("{text}: {error}"))))
        .collect()
}

impl Step {
    fn text(&self) -> &'static str {
        let (Self::Works(text) | Self::Refused(text) | Self::Fails(text, _)) = self;
        text
    }

    fn run(&self, client: &mut Client) {
        let changes =
            |client: &mut Client| client.info_number("persistence", "rdb_changes_since_last_save");
        let (text, before) = (self.text(), changes(client));
        let errors = errors(client, text);
        let has = |error: &Option<String>, part| error.as_ref().is_some_and(|it| it.contains(part));
        match *self {
            Self::Works(_) => assert_eq!(errors.iter().flatten().next(), None, "{text}"),
            Self::Refused(_) => {
                assert!(
                    errors.iter().all(|it| has(it, MEMORY)),
                    "{text}: {errors:?}"
                );
                assert!(changes(client) <= before, "{text} has changed data");
            }
            Self::Fails(_, part) => {
                let last = errors.last().expect("a command");
                assert!(has(last, part), "{text}: {last:?}");
            }
        }
    }
}

/// The most megabytes that a process has had, and its seconds of CPU time.
pub(super) fn usage(process: &str) -> Option<(u64, u64)> {
    let read = |file| std::fs::read_to_string(format!("/proc/{process}/{file}")).ok();
    let (status, stat) = (read("status")?, read("stat")?);
    let kilobytes: u64 = status
        .split_once("VmHWM:")?
        .1
        .split_whitespace()
        .next()?
        .parse()
        .ok()?;
    let ticks = stat.rsplit(") ").next()?.split(' ').skip(11).take(2);
    Some((
        kilobytes >> 10,
        ticks.flat_map(str::parse::<u64>).sum::<u64>() / 100,
    ))
}

/// Runs `work`. A node that exceeds its memory or time is killed, and the test fails.
fn capped<'n>(nodes: impl IntoIterator<Item = &'n Server>, work: impl FnOnce()) {
    let with_id = |node: &'n Server| (node, node.client().info("server", "process_id"));
    let nodes: Vec<_> = nodes.into_iter().map(with_id).collect();
    let check = || {
        for (node, process) in &nodes {
            let (megabytes, seconds) = usage(process).expect("the node lives");
            if megabytes > MOST_MB || seconds > MOST_CPU_SECONDS {
                node.signal(Signal::KILL);
                panic!("a node has taken {megabytes} MB and {seconds} s");
            }
        }
    };
    std::thread::scope(|scope| {
        let (_working, ended) = channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
                check();
            }
        });
        work();
    });
    check();
    println!(
        "MB and seconds: {:?}",
        Vec::from_iter(nodes.iter().flat_map(|(_, it)| usage(it)))
    );
}

fn run(cases: &[Case]) {
    for case in cases {
        let (node, _dir) = Server::start_temporary(&OPTIONS);
        let mut client = node.client();
        until_limited(&mut client);
        capped([&node], || {
            case.iter().for_each(|step| step.run(&mut client))
        });
    }
}

/// Entries have limits once the level is in force. In a new cluster it comes together with that of transactions.
fn until_limited(client: &mut Client) {
    tests::process::until("the level", || {
        errors(client, "MULTI; EXEC")
            .iter()
            .all(Option::is_none)
            .then_some(())
    });
}

#[test]
fn an_oversized_transaction_leaves_its_neighbours_their_replies() {
    let (node, _dir) = Server::start_temporary(&["--command-max-memory", "1mb"]);
    let mut client = node.client();
    until_limited(&mut client);
    for turn in 1..=20 {
        // A long request makes the connection's buffer grow. In some turns all the rest then arrives in one round.
        let text = &format!(
            "EXISTS <{turn}0|<10000|k> >; MULTI; INCR n; EXEC; MULTI; <2|SET n <135000|x>;> EXEC; GET n"
        );
        let replies =
            Vec::from_iter((0..send(&mut client, text)).map(|_| client.reply().expect("a reply")));
        let small = replies[3].as_slice().and_then(|it| it[0].as_integer());
        assert_eq!(small, Some(turn), "{replies:?}");
        assert!(
            matches!(&replies[7], Frame::Error(it) if it.starts_with(b"EXECABORT")),
            "{replies:?}"
        );
        assert_eq!(
            replies[8].as_bytes().map(|it| it.to_vec()),
            Some(turn.to_string().into_bytes())
        );
    }
}

#[test]
fn a_backlog_is_delivered_in_chunks() {
    let (node, _dir) = Server::start_temporary(&["--command-max-memory", "1mb"]);
    let mut client = node.client();
    until_limited(&mut client);
    Step::Works("<10000|XADD s * f v;> XGROUP CREATE s g 0").run(&mut client);
    let mut pending = 0;
    while pending < 10_000 {
        Step::Works("XREADGROUP GROUP g c STREAMS s 18446744073709551615-18446744073709551615")
            .run(&mut client);
        let summary = client.call(&["XPENDING", "s", "g"]).expect("a reply");
        let now = summary.as_slice().and_then(|it| it[0].as_integer());
        let now = now.expect("a count");
        assert!(
            (1..2400).contains(&(now - pending)),
            "{pending}, then {now}"
        );
        pending = now;
    }
}

/// Other commands never enter the log.
#[test]
fn every_data_command_has_a_case_or_a_reason() {
    let registry = Registry::new(&node::client::commands::FAMILIES, &ops::admin::FAMILIES);
    let steps = cases::ALL
        .iter()
        .chain([
            &arrays::CASES,
            &json::CASES,
            &search::CASES,
            &sketches::CASES,
            &timeseries::CASES,
            &vector_sets::CASES,
        ])
        .copied()
        .flatten()
        .copied()
        .flatten();
    let mut covered = BTreeSet::new();
    for command in steps.flat_map(|step| step.text().split(';')) {
        let from_name = command.trim_start_matches(|it: char| !it.is_ascii_uppercase());
        let words: Vec<_> = from_name.split(' ').map(str::as_bytes).collect();
        if let Lookup::Command(entry, _) = registry.find(&words) {
            covered.insert(entry.spec.name);
        }
    }
    let reasons = others::REASONS
        .iter()
        .chain(arrays::REASONS)
        .chain(json::REASONS)
        .chain(search::REASONS)
        .chain(sketches::REASONS);
    let listed: BTreeSet<_> = reasons
        .flat_map(|(_, names)| names.split_whitespace())
        .collect();
    let data = registry.entries().iter().filter(
        |it| matches!(it.runs, CommandHandler::Data(command) if command.subcommands.is_empty()),
    );
    let data: BTreeSet<_> = data.map(|entry| entry.spec.name).collect();
    assert_eq!(
        &(&data - &covered) - &listed,
        BTreeSet::new(),
        "add a case, or a reason"
    );
    assert_eq!(
        &listed - &data,
        BTreeSet::new(),
        "these are no data commands"
    );
}

/// It takes a machine of a gigabyte.
#[test]
fn by_default_reads_beside_writes_get_what_the_machine_can_spare() {
    let (node, _dir) = Server::start_temporary(&OPTIONS[..2]);
    let mut client = node.client();
    until_limited(&mut client);
    for step in [
        Step::Works("SETRANGE s 1000000 x; <2000|GET n; INCR n;>"),
        Step::Works("<100|GET s; INCR n;>"),
        Step::Refused("MGET <100|s >"),
        Step::Works("MULTI; <50|GET s;> EXEC; MULTI; <50|GET s;> DEL s; EXEC"),
    ] {
        step.run(&mut client);
    }
}
