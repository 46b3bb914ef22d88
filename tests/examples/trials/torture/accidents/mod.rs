//! Disks are lost, rolled back, cloned and damaged, and secrets and addresses change, under load.
//!
//! Each cycle has one accident, which affects one data directory at a time, or which the nodes can detect. Repeated restarts follow, and then
//! the steps that the manual asks of an operator. No acknowledged write may be lost, and all replicas must be equal in the end.

mod files;
mod second_cluster;
mod site;

use std::path::Path;
use std::time::Instant;

use clap::ValueEnum as _;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tests::process::{Load, Server, free_port, until};

use crate::torture::reported;
use site::Site;

const WRITERS: u64 = 3;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The number of cycles. The accidents take turns, in a random order.
    #[arg(long, default_value_t = Accident::value_variants().len() as u64)]
    cycles: u64,
    /// Of all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Only these accidents happen.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Accident>,
    /// The cluster is sharded.
    #[arg(long)]
    sharded: bool,
    /// The cluster has five nodes, and each Region is on three of them.
    #[arg(long, requires = "sharded")]
    placed: bool,
    /// The nodes run with `memory-only yes`.
    #[arg(long, conflicts_with = "sharded")]
    memory_only: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Accident {
    /// A node restarts with an empty directory, and the operator removes its former id.
    Wipe,
    /// A node restarts with an earlier copy of its directory.
    RollBack,
    /// A copy of a running node starts at another address.
    Clone,
    /// A file is truncated. No operator helps.
    Truncate,
    /// A file is deleted. No operator helps.
    Delete,
    /// All nodes get a new secret.
    RotateSecret,
    /// One node gets a new address.
    MoveOne,
    /// All nodes get new addresses.
    MoveAll,
    /// A majority starts on empty directories while the other nodes are down.
    SecondCluster,
}

pub(crate) fn run(options: &Options, dir: &Path) -> Result<(), String> {
    let mut random = ChaCha8Rng::seed_from_u64(options.seed);
    let mut site = Site::start(dir, options);
    let mut waiting = Vec::new();
    for number in 1..=options.cycles {
        if waiting.is_empty() {
            waiting = match options.only.is_empty() {
                true => Accident::value_variants().to_vec(),
                false => options.only.clone(),
            };
            waiting.shuffle(&mut random);
        }
        let accident = waiting.pop().expect("it was just filled");
        reported(|| {
            cycle(&mut site, accident, number, &mut random);
            Ok(())
        })
        .map_err(|what| {
            format!(
                "{accident:?} in cycle {number} of seed {}: {what}",
                options.seed
            )
        })?;
    }
    Ok(())
}

fn cycle(site: &mut Site, accident: Accident, number: u64, random: &mut ChaCha8Rng) {
    let (started, victim) = (Instant::now(), random.random_range(0..site.count()));
    let load = Load::start_at(WRITERS, &site.addresses(), number);
    load.wait_for(200);
    let verdict = if matches!(accident, Accident::SecondCluster) {
        // The second cluster would acknowledge writes, and is discarded.
        let verdict = load.stop(number);
        second_cluster::run(site, random);
        verdict
    } else {
        strike(site, accident, victim, &load, random);
        site.wait_until_whole();
        load.stop(number)
    };
    site.wait_until_whole();
    verdict.check(&mut site.node(victim).client());
    site.wait_for_equal_replicas();
    site.clean_up();
    println!(
        "cycle {number}: {accident:?}; {} acknowledged, {:.1?}",
        verdict.acknowledged(),
        started.elapsed()
    );
}

fn strike(
    site: &mut Site,
    accident: Accident,
    victim: usize,
    load: &Load,
    random: &mut ChaCha8Rng,
) {
    let dir = site.node(victim).dir().to_owned();
    match accident {
        Accident::Wipe => {
            let id = site.id(victim);
            site.node(victim).lose_disk();
            site.restart_repeatedly(victim, random);
            site.remove(&id, victim);
        }
        Accident::RollBack => {
            let copy = site.copy_of(victim);
            load.wait_for(200);
            site.node(victim).kill();
            // The rollback is detectable only if the other nodes have every write.
            site.wait_until_others_have_everything(victim);
            files::replace(&dir, &copy);
            site.restart_repeatedly(victim, random);
        }
        Accident::Clone => {
            let (copy, port) = (site.copy_of(victim), free_port());
            let mut clone = site.launch_elsewhere(victim, port, &copy);
            for _ in 0..2 {
                until("the clone exits", || clone.has_ended().then_some(()));
                assert!(!clone.wait().success());
                clone.start_again();
            }
            clone.kill();
            assert!(
                !site.node(victim).has_ended(),
                "the clone has stopped its original"
            );
            files::remove(&copy);
        }
        Accident::Truncate | Accident::Delete => {
            site.node(victim).kill();
            let file = files::pick(&dir, random);
            match accident {
                Accident::Delete => files::remove(&file),
                _ => files::truncate(&file, random),
            }
            println!("{accident:?}: {}", file.display());
            site.restart_repeatedly(victim, random);
        }
        Accident::RotateSecret => {
            site.stop_all();
            site.change_secret(random.random());
            site.start_all(victim, random);
        }
        Accident::MoveOne => {
            site.stop(victim);
            site.move_nodes(victim..victim + 1);
            site.restart_repeatedly(victim, random);
        }
        Accident::MoveAll => {
            site.stop_all();
            site.move_nodes(0..site.count());
            site.start_all(victim, random);
        }
        Accident::SecondCluster => unreachable!("it runs without load"),
    }
}

/// Starts a server again if it has ended, as systemd does.
fn supervise(server: &mut Server) {
    if server.has_ended() {
        server.wait();
        server.start_again();
    }
}
