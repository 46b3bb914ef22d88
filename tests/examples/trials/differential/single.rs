//! One node: rounds of random commands, sent in pipelines over two connections; a sequence that shows a difference is made as short as it can be.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use resp::Frame;
use tests::process::{Client, Server, free_port};

use crate::differential::arguments::Arguments;
use crate::differential::compare::show;
use crate::differential::grammar::{Command, Grammar};
use crate::differential::servers::{Redis, call, run};
use crate::differential::steps::{By, Queue, Step, arrange};
use crate::differential::{Done, Options, state, text, watched};

/// Commands that are sent at once.
const PIPELINE: usize = 40;

/// Pipelines of one round; a round begins with an empty data set.
const PIPELINES: usize = 10;

/// Longest time that making a sequence shorter may take.
const MINIMISING: Duration = Duration::from_secs(20);

/// Both servers, and how they are asked in this round.
struct Pair<'a> {
    ours: &'a Server,
    redis: &'a Redis,
    protocol: &'static [u8],
}

/// Two connections to each server, and what the first ones have queued.
struct Clients {
    ours: [Client; 2],
    theirs: [Client; 2],
    queue: Queue,
}

/// Where a sequence first shows a difference.
struct Difference {
    /// Steps up to it.
    after: usize,
    text: String,
    /// Differences of one kind have the same.
    kind: String,
}

impl Pair<'_> {
    fn connect(&self) -> io::Result<Clients> {
        let connect = |port: u16| -> io::Result<Client> {
            let mut client = Client::connect(port)?;
            call(&mut client, &[b"FLUSHALL"])?;
            call(&mut client, &[b"HELLO", self.protocol])?;
            Ok(client)
        };
        let (ours, theirs) = (self.ours.port(), self.redis.port);
        Ok(Clients {
            ours: [connect(ours)?, connect(ours)?],
            theirs: [connect(theirs)?, connect(theirs)?],
            queue: Queue::default(),
        })
    }

    /// Runs these on both; the replies of the other server, or what differs.
    fn compare(&self, clients: &mut Clients, steps: &[Step]) -> Result<Vec<Frame>, Difference> {
        let mut replies = Vec::with_capacity(steps.len());
        // What one connection sends waits for the replies to the other.
        for part in steps.chunk_by(|one, next| one.by == next.by) {
            let done = replies.len();
            let theirs = self
                .compare_part(clients, part)
                .map_err(|difference| Difference {
                    after: done + difference.after,
                    ..difference
                })?;
            replies.extend(theirs);
        }
        Ok(replies)
    }

    fn compare_part(
        &self,
        clients: &mut Clients,
        steps: &[Step],
    ) -> Result<Vec<Frame>, Difference> {
        let lost = |name: &str, error: io::Error| Difference {
            after: steps.len(),
            text: format!("{name}: the connection is lost: {error}"),
            kind: "connection".to_owned(),
        };
        let by = steps[0].by;
        let commands: Vec<Command> = steps.iter().map(|step| step.command.clone()).collect();
        let theirs = run(&mut clients.theirs[by as usize], &commands);
        let theirs = theirs.map_err(|error| lost("theirs", error))?;
        let ours = run(&mut clients.ours[by as usize], &commands);
        let ours = ours.map_err(|error| lost("ours", error))?;
        let mut none = Queue::default();
        let queue = match by {
            By::Client => &mut clients.queue,
            By::Other => &mut none,
        };
        for (at, command) in commands.iter().enumerate() {
            if !queue.same(command, &ours[at], &theirs[at]) {
                return Err(Difference {
                    after: at + 1,
                    text: format!(
                        "{}\n  ours:   {}\n  theirs: {}",
                        text(command),
                        show(&ours[at]),
                        show(&theirs[at])
                    ),
                    kind: format!(
                        "{} {} {}",
                        text(&command[..1].to_vec()).to_uppercase(),
                        ours[at].is_error(),
                        theirs[at].is_error()
                    ),
                });
            }
        }
        Ok(theirs)
    }

    fn compare_state(&self, clients: &mut Clients, after: usize) -> Result<(), Difference> {
        let difference = |text: String| Difference {
            after,
            kind: format!(
                "state {}",
                text.split(' ').take(6).collect::<Vec<_>>().join(" ")
            ),
            text,
        };
        match state::difference(&mut clients.ours[0], &mut clients.theirs[0]) {
            Ok(None) => Ok(()),
            Ok(Some(text)) => Err(difference(text)),
            Err(error) => Err(difference(format!("while states were compared: {error}"))),
        }
    }

    /// All of it again, from nothing.
    fn replay(&self, steps: &[Step]) -> Option<Difference> {
        let mut clients = self.connect().ok()?;
        let compared = self.compare(&mut clients, steps).map(drop);
        compared
            .and_then(|()| self.compare_state(&mut clients, steps.len()))
            .err()
    }

    /// Leaves out whatever is not needed for a difference of the same kind.
    fn minimise(&self, mut steps: Vec<Step>, kind: &str) -> (Vec<Step>, Option<Difference>) {
        let still = |steps: &[Step]| self.replay(steps).filter(|found| found.kind == kind);
        let Some(mut found) = still(&steps) else {
            return (steps, None);
        };
        let deadline = Instant::now() + MINIMISING;
        let mut chunk = steps.len() / 2;
        while chunk > 0 && Instant::now() < deadline {
            let mut at = 0;
            while at < steps.len() && Instant::now() < deadline {
                let end = (at + chunk).min(steps.len());
                let fewer = [&steps[..at], &steps[end..]].concat();
                match still(&fewer) {
                    Some(difference) => {
                        steps = fewer;
                        found = difference;
                    }
                    None => at = end,
                }
            }
            chunk /= 2;
        }
        (steps, Some(found))
    }
}

/// Runs rounds until the count or the time is reached.
pub(crate) fn fuzz(options: &Options) -> Done {
    let dir = tempfile::tempdir().expect("a directory");
    let first = options.first_port;
    let port = |nth: u16| first.map_or_else(free_port, |first| first + nth);
    let ours = Server::start_on(
        port(0),
        &dir.path().join("tinykv"),
        &[
            "--appendfsync",
            "no",
            "--enable-debug-command",
            "yes",
            "--cluster-port",
            &port(1).to_string(),
        ],
    );
    let redis = Redis::start(port(2), dir.path());
    let grammar = Grammar::new();
    let watched = watched::differences(ours.port(), redis.port);
    let mut kinds: BTreeSet<String> = watched.expect("both answer").into_iter().collect();
    kinds.iter().for_each(|difference| println!("{difference}"));
    let (started, mut done, mut round) = (Instant::now(), 0, options.seed);
    while done < options.count && started.elapsed().as_secs() < options.seconds {
        let pair = Pair {
            ours: &ours,
            redis: &redis,
            protocol: if round % 2 == 0 { b"2" } else { b"3" },
        };
        let (ran, failed) = one_round(&pair, &grammar, options, round);
        done += ran.len();
        if let Some(difference) = failed
            && kinds.insert(difference.kind.clone())
        {
            report(&pair, round, ran, difference);
            if kinds.len() >= options.differences {
                break;
            }
        }
        round += 1;
    }
    println!(
        "{done} commands, seeds {} to {}, {:.0} s, {} differences",
        options.seed,
        round,
        started.elapsed().as_secs_f64(),
        kinds.len()
    );
    Done {
        commands: done,
        differences: kinds.len(),
    }
}

/// The steps of a round up to the first difference, and it.
fn one_round(
    pair: &Pair<'_>,
    grammar: &Grammar,
    options: &Options,
    seed: u64,
) -> (Vec<Step>, Option<Difference>) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut arguments = Arguments::default();
    let mut families = vec![0];
    families.extend((0..3).map(|_| {
        options
            .family
            .unwrap_or_else(|| random.random_range(1..grammar.len()))
    }));
    let mut clients = pair.connect().expect("both servers accept connections");
    let mut ran: Vec<Step> = Vec::new();
    for _ in 0..PIPELINES {
        let commands: Vec<Command> = (0..PIPELINE)
            .map(|_| {
                grammar.command(
                    families[random.random_range(0..families.len())],
                    &mut arguments,
                    &mut random,
                )
            })
            .collect();
        let steps = arrange(commands, &mut random);
        match pair.compare(&mut clients, &steps) {
            Ok(replies) => {
                for (step, reply) in steps.iter().zip(replies) {
                    let dumps = step.command[0].eq_ignore_ascii_case(b"DUMP");
                    if let (true, Frame::Bulk(payload)) = (dumps, reply) {
                        arguments.keep_payload(&payload);
                    }
                }
                ran.extend(steps);
            }
            Err(mut difference) => {
                ran.extend(steps.into_iter().take(difference.after));
                difference.after = ran.len();
                return (ran, Some(difference));
            }
        }
    }
    let failed = pair.compare_state(&mut clients, ran.len()).err();
    (ran, failed)
}

fn report(pair: &Pair<'_>, seed: u64, ran: Vec<Step>, difference: Difference) {
    let protocol = String::from_utf8_lossy(pair.protocol).into_owned();
    let (steps, again) = pair.minimise(ran, &difference.kind);
    println!("\nseed {seed}, RESP{protocol}: {}", difference.text);
    match again {
        Some(again) => println!(
            "  the shortest sequence found, {} commands: {}",
            steps.len(),
            again.text
        ),
        None => {
            println!("  which does not happen again from an empty data set; the last commands:")
        }
    }
    for step in &steps[steps.len().saturating_sub(30)..] {
        let by = match step.by {
            By::Client => "",
            By::Other => "another client: ",
        };
        println!("    {by}{}", text(&step.command));
    }
}
