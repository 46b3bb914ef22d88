//! `memory-only`: what each kind of failure costs, and a sabotage for each invariant of docs/design/memory-only.md.

use state_machine::KeyState;
use storage::proto::command::MemberAction;
use tests::sim::{Client, Options, Outcome, Sabotage, Summary, Topology, World, swarm};

use super::sabotage::{
    COMMITTED_TWICE, NOT_LINEARIZABLE, assert_noticed, assert_noticed_at_some_seed,
    assert_noticed_in,
};

const SEEDS: u64 = 56;

/// The value of register 1 in a new [`cache`].
const VALUE: u64 = 20;

const NEEDLESS_RESET: &str = "the cluster has gone on empty";

/// A cluster whose writes are only in memory, with its leader and its followers.
fn cache(sabotage: Sabotage) -> (World, [u64; 3]) {
    cache_with(Options {
        sabotage,
        ..Options::memory_only(1)
    })
}

pub(super) fn cache_with(options: Options) -> (World, [u64; 3]) {
    let world = World::new(options);
    let leader = world.elect();
    world.wait_for_stubs();
    (0..=VALUE).for_each(|value| world.write(leader, 1, value));
    world.run_ms(100);
    (world, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

pub(super) fn kill_and_restart(world: &World, stores: &[u64]) {
    stores.iter().for_each(|it| world.kill(*it));
    stores.iter().for_each(|it| world.restart(*it));
}

#[test]
fn witnesses_get_their_keys_although_one_of_them_has_an_uncommitted_entry() {
    let (world, [leader, ..]) = cache_with(Options {
        stores: 5,
        ..Options::memory_only(1)
    });
    let followers = Vec::from_iter((1..=5).filter(|it| *it != leader));
    followers[1..].iter().for_each(|it| world.kill(*it));
    world.invoke(leader, 2, Client::Write(1));
    world.run_ms(30);
    world.kill(followers[0]);
    let term = world.term(leader);
    followers.iter().for_each(|it| world.restart(*it));
    world.wait_for_keys();
    assert_eq!(world.term(leader), term, "a new term would commit it");
    assert_eq!(read_and_check(&world), Some(VALUE));
}

#[test]
fn a_voter_stays_while_the_other_follower_waits_for_its_keys() {
    let (world, [leader, witness, other]) = cache(Sabotage::None);
    world.time_snapshots(3_000);
    kill_and_restart(&world, &[witness]);
    for _ in 0..20 {
        world.run_ms(100);
        world.change(leader, &[(MemberAction::Remove, other)]);
    }
    assert_eq!(world.voters(leader).len(), 3);
    world.write(leader, 1, VALUE + 1);
    world.wait_for_keys();
    world.run_ms(200);
    world.change(leader, &[(MemberAction::Remove, other)]);
    world.run_until(1_000, "the removal", |world| {
        world.voters(leader).len() == 2
    });
}

fn stop_and_restart(world: &World, stores: &[u64]) {
    stores.iter().for_each(|it| world.stop(*it));
    world.run_until(5_000, "they have stopped", |world| {
        !stores.iter().any(|it| world.is_up(*it))
    });
    stores.iter().for_each(|it| world.restart(*it));
}

/// Reads register 1 and runs the checkers.
fn read_and_check(world: &World) -> Option<u64> {
    let leader = world.elect();
    let value = world.read(leader, 1).expect("the leader answers");
    world.assert_linearizable();
    world.converge();
    value
}

pub(super) fn assert_whole(world: &World) {
    assert_eq!(
        (read_and_check(world), world.resets()),
        (Some(VALUE), 0),
        "{NEEDLESS_RESET}"
    );
}

fn assert_empty(world: &World) {
    assert_eq!((read_and_check(world), world.resets()), (None, 1));
}

#[test]
fn no_seed_breaks_a_promise() {
    let runs: Vec<_> = (0..SEEDS)
        .map(|seed| swarm::run(Topology::Plain, Options::memory_only(seed)))
        .collect();
    let sum = |of: fn(&Summary) -> u64| runs.iter().map(of).sum::<u64>();
    assert!(
        sum(|it| it.acknowledged) > SEEDS * 30
            && sum(|it| it.resets) > SEEDS / 8
            && sum(|it| it.member_changes) > SEEDS / 4,
        "{runs:?}"
    );
}

#[test]
fn nothing_is_lost_while_a_node_with_keys_can_win() {
    for killed in [&[0][..], &[1], &[1, 2], &[0, 1]] {
        let (world, nodes) = cache(Sabotage::None);
        let killed: Vec<u64> = killed.iter().map(|at| nodes[*at]).collect();
        kill_and_restart(&world, &killed);
        assert_eq!(world.keys(killed[0]), Some(KeyState::Lost));
        world.wait_for_keys();
        assert_whole(&world);
        world.wait_for_stubs();
    }
}

#[test]
fn a_write_waits_until_a_majority_has_keys() {
    let (world, [leader, one, other]) = cache(Sabotage::None);
    world.time_snapshots(3_000);
    kill_and_restart(&world, &[one, other]);
    let write = world.invoke(leader, 2, Client::Write(1));
    world.run_ms(2_500);
    assert_eq!(world.outcome(write), None);
    world.run_ms(2_500);
    assert_eq!(world.outcome(write), Some(Outcome::Written));
    assert_eq!(world.snapshots_sent(), 2);
}

#[test]
fn a_clean_stop_of_all_nodes_keeps_the_keys_without_a_snapshot() {
    let (world, nodes) = cache(Sabotage::None);
    stop_and_restart(&world, &nodes);
    assert_whole(&world);
    assert_eq!(world.snapshots_sent(), 0);
}

#[test]
fn a_follower_that_stalls_needs_no_snapshot() {
    let (world, [leader, slow, _]) = cache(Sabotage::None);
    world.isolate(slow);
    (0..200).for_each(|value| world.write(leader, 2, value));
    assert_whole(&world);
    assert_eq!(world.snapshots_sent(), 0);
}

#[test]
fn two_witnesses_go_on_empty_without_the_third_node() {
    let (world, [leader, one, away]) = cache(Sabotage::None);
    world.isolate(away);
    kill_and_restart(&world, &[leader, one]);
    world.run_ms(4_500);
    assert_eq!(world.leader(), None);
    world.run_until(5_000, "a Reset", |world| world.resets() == 1);
    assert_empty(&world);
}

#[test]
fn the_survivor_of_two_power_cuts_leads() {
    let (world, [leader, one, _]) = cache(Sabotage::None);
    for store in [leader, one] {
        world.lose_unsynced(store);
        world.restart(store);
    }
    assert_whole(&world);
}

#[test]
fn leadership_passes_a_witness_over() {
    let (world, [leader, witness, _]) = cache(Sabotage::None);
    world.time_snapshots(10_000);
    kill_and_restart(&world, &[witness]);
    world.prefer(witness, 2);
    for _ in 0..9 {
        world.transfer(leader, witness);
        world.run_ms(1_000);
        assert_eq!(world.leader(), Some(leader));
    }
    world.run_until(30_000, "it leads once it has the keys", |world| {
        world.leader() == Some(witness)
    });
    assert_whole(&world);
}

#[test]
fn the_mode_is_on_only_while_all_members_ask_for_it() {
    let (world, nodes) = cache(Sabotage::None);
    world.set_memory_only(nodes[1], false);
    stop_and_restart(&world, &[nodes[1]]);
    world.run_ms(2_000);
    kill_and_restart(&world, &nodes);
    assert_whole(&world);
    world.set_memory_only(nodes[1], true);
    stop_and_restart(&world, &[nodes[1]]);
    world.wait_for_stubs();
}

fn read_at_a_witness(sabotage: Sabotage) {
    let (world, [_, witness, _]) = cache(sabotage);
    world.time_snapshots(1_000);
    kill_and_restart(&world, &[witness]);
    world.run_ms(200);
    world.read(witness, 1);
    assert_whole(&world);
}

#[test]
fn a_read_at_a_witness_is_noticed() {
    assert_noticed(read_at_a_witness, Sabotage::ReadAtWitness, NOT_LINEARIZABLE);
}

/// All nodes are killed right after a change of members and one of settings.
fn kill_all(sabotage: Sabotage) {
    let (world, [leader, ..]) = cache(sabotage);
    let new = world.spawn();
    world.change_until(leader, &[(MemberAction::AddLearner, new)], |world| {
        world.voters(leader).len() == 4
    });
    world.wait_for_stubs();
    world.write(leader, 1, 1);
    world.change_setting(leader, "7");
    kill_and_restart(&world, &[1, 2, 3, new]);
    world.run_until(2_000, "a leader, without a wait for keys", |world| {
        world.leader().is_some()
    });
    assert_empty(&world);
    for store in world.stores() {
        assert_eq!(
            world.setting(store).as_deref(),
            Some("7"),
            "a setting has gone back"
        );
        assert_eq!(world.voters(store).len(), 4);
    }
}

#[test]
fn a_missing_reset_is_noticed() {
    assert_noticed(kill_all, Sabotage::SkipReset, NOT_LINEARIZABLE);
}

#[test]
fn state_that_outlives_a_reset_is_noticed() {
    assert_noticed(kill_all, Sabotage::KeepTimeAtReset, "replicas differ");
}

#[test]
fn a_setting_that_is_stored_as_a_stub_is_noticed() {
    assert_noticed(kill_all, Sabotage::StubSettings, "a setting has gone back");
}

/// All nodes are killed when some definitions are in a checkpoint, and the others only in the log.
fn kill_all_after_definitions(sabotage: Sabotage) {
    let (world, nodes @ [leader, ..]) = cache(sabotage);
    for (number, name) in [(1, "first"), (2, "second")] {
        nodes.iter().for_each(|it| world.checkpoint(*it));
        world.load_library(leader, number);
        world.define(leader, &["FT.CREATE", name, "SCHEMA", "field", "TAG"]);
        world.run_until(100, "they are executed", |world| {
            world.definitions(leader) == (number as usize, number as usize)
        });
    }
    for resets in 1..=2 {
        kill_and_restart(&world, &nodes);
        assert_eq!((read_and_check(&world), world.resets()), (None, resets));
        assert_eq!(
            nodes.map(|it| world.definitions(it)),
            [(2, 2); 3],
            "a definition is lost"
        );
        world.wait_for_stubs();
        let leader = world.elect();
        world.write(leader, 1, VALUE);
        world.run_ms(100);
    }
}

#[test]
fn a_definition_that_is_stored_as_a_stub_is_noticed() {
    assert_noticed(
        kill_all_after_definitions,
        Sabotage::StubSettings,
        "a definition is lost",
    );
}

#[test]
fn a_stub_that_passes_for_an_empty_entry_is_noticed() {
    assert_noticed(kill_all, Sabotage::StoreStubsUnmarked, COMMITTED_TWICE);
}

/// The leader and one follower have a write. That follower becomes a witness.
fn with_lagging_follower(sabotage: Sabotage) -> (World, [u64; 3]) {
    let (world, [leader, witness, behind]) = cache(sabotage);
    world.isolate(behind);
    world.write(leader, 1, 1);
    world.write(leader, 1, VALUE);
    world.heal();
    world.isolate(leader);
    kill_and_restart(&world, &[witness]);
    (world, [leader, witness, behind])
}

fn cut_off_the_only_complete_node(sabotage: Sabotage) {
    let (world, _) = with_lagging_follower(sabotage);
    world.run_ms(50_000);
    world.heal();
    assert_whole(&world);
}

#[test]
fn a_voter_with_keys_that_elects_a_witness_is_noticed() {
    assert_noticed(
        cut_off_the_only_complete_node,
        Sabotage::ElectWitness,
        NEEDLESS_RESET,
    );
}

fn lose_the_only_complete_node(sabotage: Sabotage) {
    let (world, [leader, ..]) = with_lagging_follower(sabotage);
    world.kill(leader);
    assert_empty(&world);
}

#[test]
fn a_witness_that_votes_for_an_older_log_is_noticed() {
    assert_noticed(
        lose_the_only_complete_node,
        Sabotage::DropStubs,
        COMMITTED_TWICE,
    );
}

/// A follower becomes a witness while its log ends with an entry that the leader cannot commit without it.
fn restart_beyond_the_commit(seed: u64, sabotage: Sabotage) {
    let (world, [leader, first, second]) = cache_with(Options::memory_only(seed).with(sabotage));
    world.isolate(first);
    world.cut(second, leader);
    world.invoke(leader, 2, Client::Write(1));
    world.run_ms(20);
    kill_and_restart(&world, &[second]);
    world.heal();
    world.isolate(first);
    world.run_until(
        3_000,
        "a snapshot that reaches the end of the log",
        |world| world.has_keys(second),
    );
    world.kill(leader);
    world.heal();
    assert_whole(&world);
    assert_eq!(world.peek(first, 2), Some(1));
}

#[test]
fn a_snapshot_that_is_older_than_the_log_is_noticed() {
    assert_noticed_at_some_seed(
        restart_beyond_the_commit,
        Sabotage::IgnoreEndOfWitness,
        "a snapshot that reaches",
    );
}

/// All nodes are killed after this many ticks of a fill.
fn kill_while_saving(ticks: u64, sabotage: Sabotage) -> Option<u64> {
    let (world, nodes) = cache(sabotage);
    for store in nodes {
        world.checkpoint(store);
        world.stop(store);
    }
    world.run_ms(ticks * 25);
    kill_and_restart(&world, &nodes);
    read_and_check(&world)
}

#[test]
fn a_partial_checkpoint_that_passes_for_a_full_one_is_noticed() {
    let mut values: Vec<_> = (0..16)
        .map(|ticks| kill_while_saving(ticks, Sabotage::None))
        .collect();
    values.dedup();
    assert_eq!(values, [None, Some(VALUE)]);
    assert_noticed_in(0..1, NOT_LINEARIZABLE, |ticks| {
        _ = kill_while_saving(ticks, Sabotage::CallPartialFull)
    });
}

#[test]
fn an_old_record_in_a_full_checkpoint_is_noticed() {
    assert_noticed_in(0..SEEDS, "a full checkpoint differs", |seed| {
        _ = swarm::run(
            Topology::Plain,
            Options::memory_only(seed).with(Sabotage::KeepOldRecords),
        )
    });
}

/// A witness forwards an increment, and gets only the stub of its entry.
fn forward_into_a_stub(sabotage: Sabotage) {
    let (world, [leader, witness, other]) = cache(sabotage);
    kill_and_restart(&world, &[witness]);
    // It learns who leads, but the leader does not learn that it needs a snapshot.
    world.hold(witness, leader);
    world.run_ms(150);
    world.cut(leader, witness);
    let increment = world.ask(witness, 2, Client::Increment);
    world.run_ms(10);
    assert_eq!(world.read(leader, 2), Some(Some(1)));
    kill_and_restart(&world, &[leader, other]);
    world.heal();
    world.run_until(5_000, "an answer", |world| !world.is_waiting(increment));
    let leader = world.elect();
    assert_eq!(world.read(leader, 2), Some(None), "it is executed again");
}

#[test]
fn a_forwarded_write_that_is_sent_again_after_a_stub_is_noticed() {
    assert_noticed(
        forward_into_a_stub,
        Sabotage::IgnoreStubs,
        "it is executed again",
    );
}
