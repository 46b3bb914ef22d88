//! Transactions with WATCH: every replica decides the same, whatever it has been through.

use tests::sim::{Client, Options, Outcome, World};

/// Longer than any answer takes.
const LONG_MS: u64 = 3_000;

const REGISTER: u8 = 1;

/// Asks for an operation and waits for its outcome.
fn ask(world: &World, store: u64, action: Client) -> (u64, Outcome) {
    let id = world.ask(store, REGISTER, action);
    world.run_until(LONG_MS, "an answer", |world| !world.is_waiting(id));
    (id, world.outcome(id).expect("it was answered"))
}

/// A client watches a register at a follower. Then the follower hears nothing, another client changes the register, `between` runs, and
/// the first client's EXEC arrives. To the follower, nothing has changed.
pub(super) fn swap_behind(options: Options, between: impl FnOnce(&World, u64, u64)) {
    let world = World::new(options);
    let leader = world.elect();
    let follower = leader % options.stores + 1;
    let other = follower % options.stores + 1;
    world.write(leader, REGISTER, 1);
    world.run_ms(200);
    let (watch, watched) = ask(&world, follower, Client::Watch);
    assert!(matches!(watched, Outcome::Watched), "{watched:?}");
    let (_, read) = ask(&world, follower, Client::Read);
    assert_eq!(read, Outcome::Value(Some(1)));
    world.hold(leader, follower);
    world.write(leader, REGISTER, 2);
    between(&world, leader, other);
    assert_eq!(world.peek(follower, REGISTER), Some(1));
    let swap = Client::Swap {
        watch,
        seen: Some(1),
        new: 3,
    };
    let exec = world.ask(follower, REGISTER, swap);
    // The log decides now, but the follower answers null only once it has seen the change itself.
    world.run_ms(50);
    world.converge();
    world.run_until(LONG_MS, "an answer", |world| !world.is_waiting(exec));
    let outcome = world.outcome(exec);
    assert_eq!(
        outcome,
        Some(Outcome::Changed),
        "EXEC has missed the change"
    );
    world.assert_linearizable();
    assert_eq!(world.peek(follower, REGISTER), Some(2));
}

#[test]
fn a_change_unknown_to_the_node_of_the_client_aborts_its_transaction() {
    swap_behind(Options::new(1), |_, _, _| {});
}

#[test]
fn a_node_that_has_just_restarted_decides_as_the_others() {
    for has_checkpoint in [false, true] {
        swap_behind(Options::new(2), |world, _, other| {
            world.run_ms(20);
            if has_checkpoint {
                world.checkpoint(other);
            }
            world.crash(other);
            world.restart(other);
        });
    }
}

#[test]
fn a_node_that_has_just_got_a_snapshot_decides_as_the_others() {
    let options = Options {
        stores: 5,
        log_retention_bytes: 0,
        ..Options::new(3)
    };
    swap_behind(options, |world, leader, other| {
        world.crash(other);
        world.write(leader, 2, 1);
        // The log is kept for the followers that wait for their batch.
        world.run_ms(20);
        world.checkpoint(leader);
        world.restart(other);
        world.run_until(200, "the snapshot is installed", |world| {
            world.applied(other) == world.applied(leader)
        });
        assert_eq!(world.snapshots_sent(), 1);
    });
}

#[test]
fn a_snapshot_takes_the_place_of_what_was_watched() {
    let options = Options {
        log_retention_bytes: 0,
        ..Options::new(4)
    };
    let world = World::new(options);
    let leader = world.elect();
    let follower = leader % 3 + 1;
    world.run_ms(200);
    let (watch, _) = ask(&world, follower, Client::Watch);
    world.isolate(follower);
    world.write(leader, REGISTER, 1);
    world.checkpoint(leader);
    world.heal();
    world.run_until(LONG_MS, "the snapshot is installed", |world| {
        world.applied(follower) == world.applied(leader)
    });
    assert!(world.snapshots_sent() > 0);
    let swap = Client::Swap {
        watch,
        seen: None,
        new: 2,
    };
    assert_eq!(ask(&world, follower, swap).1, Outcome::Changed);
    world.converge();
    world.assert_linearizable();
}
