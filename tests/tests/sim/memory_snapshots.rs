//! Snapshots from memory, under writes, with a failure in each of their phases.

use state_machine::KeyState;
use storage::proto::command::MemberAction;
use tests::sim::{Client, Options, World};

use super::memory_only::{assert_whole, cache_with, kill_and_restart};

const TRANSFER_MS: u64 = 300;

/// The steps from a follower's restart until well after it has its keys again.
const STEPS: u64 = 36;
const STEP_MS: u64 = 25;

/// The leader, the receiver of the snapshot, and the other follower.
type Roles = [u64; 3];

/// A cluster with so many keys that a snapshot has several batches.
fn filled_cache(options: Options) -> (World, Roles) {
    let (world, roles) = cache_with(options);
    (2..100).for_each(|key| world.write(roles[0], key, key.into()));
    world.time_snapshots(TRANSFER_MS);
    (world, roles)
}

/// Runs for some steps. Each changes a key, and some collections.
fn run_with_writes(world: &World, steps: std::ops::Range<u64>) {
    for step in steps {
        if let Some(leader) = world.leader() {
            world.invoke(leader, 2 + step as u8, Client::Write(1_000 + step));
        }
        world.run_ms(STEP_MS);
    }
}

/// Restarts a follower, injects `fault` after some steps, and checks that all replicas end up with all keys.
fn resync_with_fault(after_steps: u64, fault: impl Fn(&World, Roles)) {
    let (world, roles) = filled_cache(Options::memory_only(after_steps));
    kill_and_restart(&world, &[roles[1]]);
    run_with_writes(&world, 0..after_steps);
    fault(&world, roles);
    run_with_writes(&world, after_steps..STEPS + 20);
    world.converge();
    assert_whole(&world);
}

fn in_each_phase(fault: impl Fn(&World, Roles)) {
    (0..STEPS).for_each(|steps| resync_with_fault(steps, &fault));
}

#[test]
fn a_resync_writes_no_keys_to_any_disk() {
    let (world, roles @ [leader, receiver, _]) = filled_cache(Options::memory_only(1));
    kill_and_restart(&world, &[receiver]);
    let mut states = Vec::new();
    for step in 0..STEPS {
        run_with_writes(&world, step..step + 1);
        assert_eq!(world.keys(leader), Some(KeyState::Memory));
        states.extend(world.keys(receiver));
    }
    states.dedup();
    assert_eq!(
        states,
        [KeyState::Lost, KeyState::Memory],
        "the steps cover all phases"
    );
    assert_eq!(
        (world.snapshots_sent(), world.snapshots_from_memory()),
        (1, 1)
    );
    assert_whole(&world);
    kill_and_restart(&world, &roles);
    assert_eq!(roles.map(|it| world.keys(it)), [Some(KeyState::Lost); 3]);
}

#[test]
fn the_receiver_crashes() {
    in_each_phase(|world, [_, receiver, _]| kill_and_restart(world, &[receiver]));
}

#[test]
fn the_sender_crashes() {
    in_each_phase(|world, [leader, ..]| {
        // Otherwise the survivor may lack the last write, and the keys may be lost.
        world.run_ms(10);
        kill_and_restart(world, &[leader]);
    });
}

#[test]
fn the_other_follower_crashes() {
    in_each_phase(|world, [.., other]| kill_and_restart(world, &[other]));
}

#[test]
fn the_sender_hands_its_leadership_over() {
    in_each_phase(|world, [leader, _, other]| world.transfer(leader, other));
}

#[test]
fn the_sender_saves_its_keys_and_stops() {
    in_each_phase(|world, [leader, ..]| {
        world.stop(leader);
        world.run_until(5_000, "it has stopped", |world| !world.is_up(leader));
        world.restart(leader);
    });
}

#[test]
fn the_link_fails() {
    in_each_phase(|world, [leader, receiver, _]| world.cut(leader, receiver));
}

#[test]
fn the_power_fails_at_each_write_of_the_receiver() {
    let mut cuts = 0;
    for nth in 1..16 {
        let (world, [_, receiver, _]) = filled_cache(Options::memory_only(nth));
        kill_and_restart(&world, &[receiver]);
        world.cut_power_at(receiver, nth);
        run_with_writes(&world, 0..STEPS);
        cuts += u64::from(!world.is_up(receiver));
        assert_whole(&world);
    }
    assert_eq!(cuts, 15);
}

#[test]
fn a_follower_beyond_the_log_drops_its_keys_before_it_gets_new_ones() {
    let (world, [leader, behind, _]) = filled_cache(Options {
        log_retention_bytes: 1 << 10,
        ..Options::memory_only(1)
    });
    world.isolate(behind);
    run_with_writes(&world, 0..200);
    world.checkpoint(leader);
    world.run_until(20_000, "the log is compacted", |world| {
        world.first_log_index(leader) > world.last_log_index(behind).next()
    });
    world.heal();
    for state in [KeyState::Lost, KeyState::Memory] {
        world.run_until(5_000, state.name(), |world| {
            world.keys(behind) == Some(state)
        });
    }
    assert_eq!(
        (world.keys(leader), world.snapshots_from_memory()),
        (Some(KeyState::Memory), 1)
    );
    assert_whole(&world);
}

#[test]
fn a_new_member_gets_the_keys_from_memory() {
    let (world, [leader, ..]) = filled_cache(Options::memory_only(1));
    let new = world.spawn();
    world.change_until(leader, &[(MemberAction::AddLearner, new)], |world| {
        assert_eq!(world.keys(leader), Some(KeyState::Memory));
        world.voters(leader).len() == 4
    });
    assert_eq!(
        (world.peek(new, 99), world.snapshots_from_memory()),
        (Some(99), 1)
    );
    assert_whole(&world);
}
