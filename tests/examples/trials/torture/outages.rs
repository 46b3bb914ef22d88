//! One node after the other fails for a few seconds, so every Region always has a healthy majority.
//!
//! Clients of the other nodes write to all Regions, publish, and change a user. None of them may wait for longer than a failover takes,
//! whatever has happened before.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::torture::crew::Crew;
use crate::torture::faults::{CUT, isolate};
use crate::torture::network::Network;
use crate::torture::nodes::{FreePorts, Nodes};
use crate::torture::stage::Stage;
use crate::torture::{cycles, shards};

/// Between two commands of a client.
const PAUSE: Duration = Duration::from_millis(50);

/// From a repair to the next outage. TCP sends again, and links are dialed again, within this time.
const RECOVERY: Duration = Duration::from_millis(2_500);

/// Enough to meet every Region.
const KEYS: usize = 40;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The number of outages.
    #[arg(long, default_value_t = 20)]
    count: usize,
    /// The longest wait that passes. An election takes up to a second, a split vote another one, and the lease on users a half.
    #[arg(long, default_value_t = 3_000)]
    limit_ms: u64,
    /// Of the plan of outages.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Five nodes with three copies of each Region, instead of three unsharded nodes.
    #[arg(long)]
    placed: bool,
    /// Network namespaces instead of proxies. Run it under `unshare --net --mount` as root.
    #[arg(long)]
    namespaces: bool,
}

#[derive(Clone, Copy, Debug)]
enum Outage {
    /// Nothing that it sends arrives.
    Unheard,
    CutOff,
    Frozen,
    Killed,
}

impl Outage {
    const ALL: [Self; 4] = [Self::Unheard, Self::CutOff, Self::Frozen, Self::Killed];

    fn strike(self, place: usize, nodes: &mut Nodes, network: &Network) {
        match self {
            Self::Unheard => (0..nodes.count())
                .filter(|to| *to != place)
                .for_each(|to| network.set(place, to, CUT)),
            Self::CutOff => isolate(&[place], nodes.count(), network),
            Self::Frozen => nodes.pause(place),
            Self::Killed => nodes.kill(place),
        }
    }
}

/// A client that repeats one kind of command.
struct Probe {
    name: &'static str,
    place: usize,
    successes: Arc<Mutex<Vec<Instant>>>,
}

impl Probe {
    /// `command` gets the number of successes so far.
    fn start(
        crew: &mut Crew,
        place: usize,
        name: &'static str,
        command: fn(usize) -> String,
    ) -> Self {
        let successes = Arc::<Mutex<Vec<Instant>>>::default();
        let own = Arc::clone(&successes);
        crew.at(place, move |line| {
            loop {
                let count = own.lock().len();
                line.demand(&command(count))?;
                own.lock().push(Instant::now());
                line.rest(PAUSE)?;
            }
        });
        Self {
            name,
            place,
            successes,
        }
    }

    /// The longest time without a success from `start` until now.
    fn longest_wait(&self, start: Instant) -> Duration {
        let mut times = vec![start];
        times.extend(self.successes.lock().iter().filter(|it| **it > start));
        times.push(Instant::now());
        times
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .max()
            .unwrap_or_default()
    }
}

fn write_all_regions(count: usize) -> String {
    (0..KEYS).fold("MSET".to_owned(), |command, key| {
        format!("{command} key:{key} {count}")
    })
}

/// Starts the clients of all nodes but `victim`, and waits until each has succeeded.
fn start_probes(stage: &Stage, crew: &mut Crew, victim: usize) -> Result<Vec<Probe>, String> {
    let places = stage.setting.places;
    let change_user = |count| format!("ACL SETUSER probe resetkeys ~{count}");
    let mut probes = vec![Probe::start(
        crew,
        (victim + 1) % places,
        "ACL SETUSER",
        change_user,
    )];
    for place in (0..places).filter(|place| *place != victim) {
        probes.push(Probe::start(crew, place, "MSET", write_all_regions));
        probes.push(Probe::start(crew, place, "PUBLISH", |count| {
            format!("PUBLISH news {count}")
        }));
    }
    stage.wait(
        || match probes.iter().find(|it| it.successes.lock().is_empty()) {
            Some(probe) => Err(format!("{} hangs at node {}", probe.name, probe.place + 1)),
            None => Ok(()),
        },
    )?;
    Ok(probes)
}

pub(crate) fn run(options: &Options, dir: &Path) -> Result<(), String> {
    let network = Arc::new(Network::new(options.namespaces));
    let (count, directives) = match options.placed {
        true => (5, "--regions-per-node 1 --shard-replicas 3"),
        false => (3, ""),
    };
    let directives = directives.split_whitespace().map(str::to_owned).collect();
    let mut nodes = Nodes::start(count, dir, &network, FreePorts { next: None }, directives);
    if options.placed {
        shards::turn_on(&nodes.addresses());
    }
    let stage = cycles::stage(&nodes, 0, options.placed);
    let mut random = ChaCha8Rng::seed_from_u64(options.seed);
    let limit = Duration::from_millis(options.limit_ms);
    let mut all = BTreeMap::<_, Vec<Duration>>::new();
    for outage in Outage::ALL.into_iter().cycle().take(options.count) {
        let (any, hits_leader) = (random.random_range(0..count), random.random_bool(0.5));
        let victim = nodes.leader().filter(|_| hits_leader).unwrap_or(any);
        let mut crew = Crew::new(&stage);
        let probes = start_probes(&stage, &mut crew, victim)?;
        outage.strike(victim, &mut nodes, &network);
        let start = Instant::now();
        // Links survive the shorter outages, and then deliver all that has waited.
        sleep(Duration::from_millis(random.random_range(1_200..4_500)));
        // The repair must not come to the help of a client that waits.
        let due = Instant::now();
        while due.elapsed() < limit
            && probes
                .iter()
                .any(|it| it.successes.lock().last() < Some(&due))
        {
            sleep(PAUSE);
        }
        network.heal();
        nodes.revive();
        sleep(RECOVERY);
        let mut waits = BTreeMap::<_, Duration>::new();
        for probe in &probes {
            let longest = waits.entry(probe.name).or_default();
            *longest = probe.longest_wait(start).max(*longest);
        }
        println!("node {} {outage:?}: longest waits {waits:.2?}", victim + 1);
        for (name, wait) in waits {
            all.entry(name).or_default().push(wait);
        }
    }
    for (name, waits) in &mut all {
        waits.sort_unstable();
        println!(
            "{name}: median {:.2?}, longest {:.2?}",
            waits[waits.len() / 2],
            waits[waits.len() - 1]
        );
    }
    match all.iter().find(|(_, waits)| waits.last() > Some(&limit)) {
        Some((name, _)) => Err(format!(
            "{name} has waited for more than {limit:?} beside a healthy majority"
        )),
        None => Ok(()),
    }
}
