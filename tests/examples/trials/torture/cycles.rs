//! Nodes in processes, a network between them that breaks, clients that remember: is anything acknowledged ever lost, or any
//! history not linearizable?
//!
//! In every cycle a few faults strike, drawn from the seed: kill -9, SIGSTOP, partitions of all kinds, delays, connections that break and
//! lose what was under way (or, between namespaces, packets that are lost), transfers, restarts, nodes that are replaced by empty ones, that join, and that leave again. Cycles go on until there were as many as asked
//! for, and as many acknowledged operations. Meanwhile clients work through all nodes; then everything is repaired, writes must
//! succeed again, and what the clients saw is checked. At the end all nodes must have the same data. Faults meet the processes at
//! other moments in every run, so a seed repeats the plan, not the run; a failing run leaves the nodes' logs.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tests::process::{Client, Load, TIMEOUT, until};

use crate::torture::faults::Fault;
use crate::torture::load::{Clients, Habits, Seen};
use crate::torture::network::Network;
use crate::torture::nodes::{FreePorts, Nodes};
use crate::torture::stage::{Health, Setting, Stage, Terms};
use crate::torture::workloads::{Phase, Workload, collections, locks, messages, queues};
use crate::torture::{check, reported, shards, transactions};

/// Clients whose histories are judged, and writers of many keys beside them.
const CLIENTS: u64 = 6;
const WRITERS: u64 = 3;

/// Cycles between two comparisons of the nodes' data.
const DIGEST_EVERY: u64 = 10;
/// The same when sharded. A cycle waits for moves, and meanwhile the writers add to what the next one has to move.
const SHARDED_DIGEST_EVERY: u64 = 2;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The least number of cycles in which faults strike.
    #[arg(long, default_value_t = 20)]
    cycles: u64,
    /// It goes on until this many operations are acknowledged.
    #[arg(long, default_value_t = 0)]
    operations: u64,
    /// It ends after this time.
    #[arg(long, default_value_t = u64::MAX)]
    seconds: u64,
    /// Nodes of the cluster.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Of the plan of faults.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes listen from here on, instead of at any free ports.
    #[arg(long)]
    first_port: Option<u16>,
    /// Clients watch nothing, as if the server ignored WATCH: the checks must fail.
    #[arg(long)]
    ignore_watch: bool,
    /// Clients allow stale reads, as if followers did not wait for the leader's read index: the checks must fail.
    #[arg(long)]
    stale_reads: bool,
    /// Each node in a network namespace of its own, between which packets are lost, instead of proxies between the nodes. Run it under
    /// `unshare --net --mount` as root.
    #[arg(long)]
    namespaces: bool,
    /// The cluster is sharded. In most cycles, slots move while the faults strike.
    #[arg(long)]
    sharded: bool,
    /// Each Region is on three of the nodes, and a node that is away for a second is replaced. Give it more than three nodes.
    #[arg(long, requires = "sharded")]
    placed: bool,
    /// Only this many nodes of a placed cluster vote in the Root.
    #[arg(long, requires = "placed")]
    root_voters: Option<u32>,
    /// The nodes run with `memory-only yes`. One node is killed in a cycle at most, and others stop cleanly instead. A client also
    /// changes large collections.
    #[arg(long)]
    memory_only: bool,
    /// Leaves out the large collections. They make slot moves slow in an unoptimised server.
    #[arg(long, requires = "memory_only")]
    no_collections: bool,
}

impl Options {
    fn want_more(&self, totals: &Totals) -> bool {
        totals.cycles < self.cycles || totals.acknowledged < self.operations
    }
}

/// What all cycles came to.
#[derive(Default)]
struct Totals {
    cycles: u64,
    faults: BTreeMap<Fault, u64>,
    acknowledged: u64,
    latencies_us: Vec<u32>,
    /// The longest window in which no client was acknowledged anything, of each cycle, with what was done in it.
    silences: Vec<(Duration, Vec<Fault>)>,
    errors: BTreeMap<String, u64>,
    /// Transactions whose watched keys had not changed, and those that were not executed.
    held: u64,
    off: u64,
    scripts: u64,
    /// Acknowledged transactions that have written to two logs.
    transactions: u64,
    /// What the checkers of queues, messages, locks and large collections have counted.
    counts: BTreeMap<&'static str, usize>,
}

pub(crate) fn run(options: &Options, dir: &Path) -> Result<(), String> {
    let network = Arc::new(Network::new(options.namespaces));
    let free = FreePorts {
        next: options.first_port,
    };
    let voters = options
        .root_voters
        .map(|it| ["--root-voters".to_owned(), it.to_string()]);
    let directives = shards::options(options.sharded, options.placed)
        .chain(
            ["--memory-only", "yes"]
                .into_iter()
                .filter(|_| options.memory_only),
        )
        .map(str::to_owned)
        .chain(voters.into_iter().flatten());
    let mut nodes = Nodes::start(options.nodes, dir, &network, free, directives.collect());
    if options.sharded {
        shards::turn_on(&nodes.addresses());
    }
    let mut random = ChaCha8Rng::seed_from_u64(options.seed);
    let mut totals = Totals::default();
    let started = Instant::now();
    let habits = Habits {
        epoch: started,
        watch: !options.ignore_watch,
        stale_reads: options.stale_reads,
        sharded: options.sharded,
        collections: options.memory_only && !options.no_collections,
    };
    let digest_every = match options.sharded {
        true => SHARDED_DIGEST_EVERY,
        false => DIGEST_EVERY,
    };
    let mut result = Ok(());
    while result.is_ok()
        && options.want_more(&totals)
        && started.elapsed().as_secs() < options.seconds
    {
        result = reported(|| {
            cycle(&mut nodes, &network, &mut random, &mut totals, habits)?;
            if totals.cycles.is_multiple_of(digest_every) {
                nodes.wait_for_equal_digests();
                // All of it was asked for; with more and more data a comparison would take longer and longer.
                let mut client = until("a node serves", || serving(&nodes));
                client.call(&["FLUSHALL"]).expect("it answers");
            }
            Ok(())
        });
    }
    let result = result.and_then(|()| {
        reported(|| {
            nodes.wait_for_equal_digests();
            Ok(())
        })
    });
    totals.report(started.elapsed());
    if options.sharded {
        let [done, given_up, replica_moves] = shards::logged_moves(dir);
        println!(
            "moves: {done} done, {given_up} given up; {replica_moves} of a Region to another node"
        );
    }
    let (cycle, seed) = (totals.cycles, options.seed);
    result.map_err(|what| format!("in cycle {cycle} of seed {seed}: {what}"))
}

fn cycle(
    nodes: &mut Nodes,
    network: &Network,
    random: &mut ChaCha8Rng,
    totals: &mut Totals,
    habits: Habits,
) -> Result<(), String> {
    nodes.wait_for_memory_only();
    totals.cycles += 1;
    let number = totals.cycles;
    let addresses = nodes.addresses();
    let seed = random.random();
    let load = Load::start_at(WRITERS, &addresses, number);
    let clients = Clients::start(CLIENTS, &addresses, number, seed, habits);
    let stage = stage(nodes, number, habits.sharded);
    let workloads = [
        queues::start_reliable(&stage)?,
        messages::start_plain(&stage),
        locks::start(&stage)?,
    ];
    let collections = habits.collections.then(|| collections::start(&stage));
    let collections = collections.transpose()?;
    wait_for(&clients, 100, "operations before the faults");
    let mut faults = Fault::draw(random, network);
    faults.splice(..0, Fault::beside(number).filter(|_| habits.sharded));
    for fault in &faults {
        fault.strike(nodes, network, random);
        let ms = random.random_range(20..500);
        std::thread::sleep(Duration::from_millis(ms));
    }
    let ms = random.random_range(0..800);
    std::thread::sleep(Duration::from_millis(ms));
    network.heal();
    nodes.revive();
    nodes.settle();
    nodes.finish_moves();
    if faults.contains(&Fault::Unshard) {
        shards::wait_until_off(&nodes.addresses());
        shards::turn_on(&nodes.addresses());
    } else if habits.sharded {
        shards::wait_until_balanced(&nodes.addresses());
    }
    wait_for(&clients, 100, "operations after the faults");
    let history = Arc::clone(&clients.history);
    let seen = clients.stop();
    let verdict = load.stop(number);
    let mut client = until("a node serves", || serving(nodes));
    check::check(number, habits, &seen, &mut client)?;
    transactions::check(&history.lock(), &mut client)?;
    totals.transactions += history.lock().acknowledged();
    for gone in nodes.count()..addresses.len() {
        stage.set_health(gone, Health::Down);
    }
    for workload in workloads {
        totals.judge(workload)?;
    }
    if let Some(collections) = collections {
        // A node that still lacks its keys would let the leader answer.
        nodes.wait_for_memory_only();
        totals.judge(collections)?;
    }
    verdict.check(&mut client);
    totals.add(faults, seen, verdict.acknowledged());
    Ok(())
}

/// For the workers and subscribers of a cycle. Faults come at any time, so its clients always hurry.
pub(crate) fn stage(nodes: &Nodes, cycle: u64, sharded: bool) -> Arc<Stage> {
    let setting = Setting {
        run: cycle,
        dir: nodes.dir().to_owned(),
        places: nodes.count(),
        writers_at: [0, nodes.count().min(2) - 1],
        spare_port: nodes.spare_port(),
        terms: Terms {
            patience: TIMEOUT.as_secs(),
            busy: true,
            sharded,
            placed: nodes.is_placed(),
            nodes: nodes.count(),
        },
    };
    let stage = Stage::new(setting, &nodes.addresses());
    stage.hurry(TIMEOUT);
    Arc::new(stage)
}

/// A connection to a node that answers a write.
fn serving(nodes: &Nodes) -> Option<Client> {
    let place = nodes.alive().into_iter().next()?;
    let mut client = Client::connect_to(nodes.address(place)).ok()?;
    let reply = client.call(&["SET", "serving", "yes"]).ok()?;
    (!reply.is_error()).then_some(client)
}

fn wait_for(clients: &Clients, more: u64, what: &str) {
    let goal = clients.acknowledged() + more;
    until(what, || (clients.acknowledged() >= goal).then_some(()));
}

impl Totals {
    fn judge(&mut self, mut workload: Box<dyn Workload>) -> Result<(), String> {
        workload.get_on(Phase::After)?;
        let verdict = workload.finish()?;
        for (what, count) in verdict.counts {
            *self.counts.entry(what).or_default() += count;
        }
        verdict.faults.into_iter().next().map_or(Ok(()), Err)
    }

    fn add(&mut self, faults: Vec<Fault>, seen: Vec<Seen>, written: u64) {
        let mut acknowledged: Vec<u64> = Vec::new();
        for seen in seen {
            acknowledged.extend(&seen.acknowledged_ns);
            self.latencies_us.extend(&seen.latencies_us);
            self.held += seen.held;
            self.off += seen.off;
            self.scripts += seen.scripts;
            for (word, count) in seen.errors {
                *self.errors.entry(word).or_default() += count;
            }
        }
        acknowledged.sort_unstable();
        let silence = acknowledged.windows(2).map(|pair| pair[1] - pair[0]).max();
        let silence = Duration::from_nanos(silence.unwrap_or(0));
        self.acknowledged += acknowledged.len() as u64 + written;
        let names: Vec<String> = faults.iter().map(|fault| format!("{fault:?}")).collect();
        println!(
            "cycle {}: {}; {} acknowledged, longest silence {silence:.0?}",
            self.cycles,
            names.join(", "),
            acknowledged.len() as u64 + written
        );
        for fault in &faults {
            *self.faults.entry(*fault).or_default() += 1;
        }
        self.silences.push((silence, faults));
    }

    fn report(&mut self, time: Duration) {
        let faults: Vec<String> = self
            .faults
            .iter()
            .map(|(fault, count)| format!("{fault:?} {count}"))
            .collect();
        println!(
            "\n{} cycles in {:.0} s, {} acknowledged operations\nfaults: {}",
            self.cycles,
            time.as_secs_f64(),
            self.acknowledged,
            faults.join(", ")
        );
        self.latencies_us.sort_unstable();
        let latency = |permille: usize| {
            let at = (self.latencies_us.len().max(1) - 1) * permille / 1000;
            let us = self.latencies_us.get(at).copied().unwrap_or(0);
            f64::from(us) / 1_000.0
        };
        println!(
            "latency of single operations through any node, faults included: p50 {:.1} ms, p99 {:.1} ms, p99.9 {:.1} ms",
            latency(500),
            latency(990),
            latency(999)
        );
        let all = |_: &[Fault]| true;
        self.silence("all cycles", all);
        self.silence("the leader killed, nothing else", |faults| {
            faults == [Fault::KillLeader]
        });
        self.silence("transfer or restart only", |faults| {
            let gentle = [Fault::Transfer, Fault::Restart];
            faults.iter().all(|fault| gentle.contains(fault))
        });
        println!(
            "transactions with WATCH: {} executed, {} not, because a key had changed",
            self.held, self.off
        );
        println!("scripts: {}", self.scripts);
        println!(
            "transactions that wrote to two slots, in serializable histories: {}",
            self.transactions
        );
        println!("other workloads: {:?}", self.counts);
        println!("errors that clients saw: {:?}", self.errors);
    }

    /// Windows without any acknowledgement, of the cycles that `which` chooses.
    fn silence(&self, what: &str, which: impl Fn(&[Fault]) -> bool) {
        let chosen = self.silences.iter().filter(|(_, faults)| which(faults));
        let mut times: Vec<Duration> = chosen.map(|(silence, _)| *silence).collect();
        times.sort_unstable();
        let Some(longest) = times.last() else { return };
        println!(
            "longest silence, {what} ({}): p50 {:.0?}, p99 {:.0?}, longest {longest:.0?}",
            times.len(),
            times[(times.len() - 1) / 2],
            times[(times.len() - 1) * 99 / 100]
        );
    }
}
