//! Wall clocks that are wrong, in the simulated world: what becomes of the time by which keys expire.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tests::sim::{Options, World};

const HOUR: i64 = 3_600_000;

/// What an entry takes to be executed, and how well clocks are known.
const CLOSE_MS: i64 = 200;

/// A world whose nodes' clocks are wrong by `wrong_by_ms`.
fn world(wrong_by_ms: &[i64]) -> World {
    let world = World::new(Options {
        stores: wrong_by_ms.len() as u64,
        ..Options::new(7)
    });
    for (store, &wrong_by_ms) in (1..).zip(wrong_by_ms) {
        world.set_clock(store, wrong_by_ms);
    }
    world
}

/// Lets each node lead in turn and write. Returns how far each entry's time was ahead of the true time.
fn ahead_under_each(world: &World) -> Vec<i64> {
    let stores = world.stores();
    let under = |next: u64| {
        let leader = world.elect();
        if leader != next {
            world.transfer(leader, next);
        }
        world.run_until(5_000, "it leads", |world| world.leader() == Some(next));
        world.write(next, 1, next);
        world.time_ahead_ms(next)
    };
    stores.into_iter().map(under).collect()
}

fn assert_close(ahead_ms: &[i64], to_ms: i64) {
    for ahead_ms in ahead_ms {
        assert!(
            (ahead_ms - to_ms).abs() < CLOSE_MS,
            "{ahead_ms} ms ahead, not {to_ms}"
        );
    }
}

#[test]
fn one_wrong_clock_of_three_changes_nothing_whoever_leads() {
    for wrong_by_ms in [HOUR, -HOUR, 3_000] {
        for store in 0..3 {
            let mut wrong = [0; 3];
            wrong[store] = wrong_by_ms;
            let world = world(&wrong);
            assert_close(&ahead_under_each(&world), 0);
            // Long enough for a jump to be followed.
            world.run_ms(15_000);
            assert_close(&ahead_under_each(&world), 0);
            world.converge();
        }
    }
}

#[test]
fn corrected_clocks_of_a_majority_are_followed() {
    let world = world(&[-HOUR; 3]);
    assert_close(&ahead_under_each(&world), -HOUR);
    for store in 1..=3 {
        world.set_clock(store, 0);
    }
    world.run_ms(1_000);
    assert_close(&ahead_under_each(&world), -HOUR);
    world.run_ms(20_000);
    assert_close(&ahead_under_each(&world), 0);
}

#[test]
fn of_two_voters_the_earlier_clock_counts_whoever_leads() {
    for wrong_by_ms in [[0, HOUR], [HOUR, 0]] {
        assert_close(&ahead_under_each(&world(&wrong_by_ms)), 0);
    }
}

#[test]
fn every_node_sees_which_clock_is_skewed() {
    let world = world(&[0, 0, HOUR]);
    world.elect();
    world.run_ms(5_000);
    for store in 1..=3 {
        let mut seen = world.clocks(store);
        seen.sort_by_key(|clock| clock.peer);
        let own_ms = if store == 3 { HOUR } else { 0 };
        let others = (1..=3).filter(|&other| other != store);
        assert_eq!(seen.len(), 2);
        for (clock, other) in seen.iter().zip(others) {
            let ahead_ms = if other == 3 { HOUR } else { 0 } - own_ms;
            assert_eq!(clock.peer.get(), other);
            assert!(clock.error_ms < 100);
            assert!(clock.ahead_ms.abs_diff(ahead_ms) <= clock.error_ms);
        }
    }
}

#[test]
fn a_lock_lasts_its_time_while_threads_stall_and_leaders_change() {
    const LOCK_MS: u64 = 2_000;
    // Times are whole milliseconds, and so are the estimates of other clocks.
    const ROUNDING_MS: u64 = 2;
    for (seed, stores) in (0..12).zip([1, 3, 5].into_iter().cycle()) {
        let world = World::new(Options {
            stores,
            ..Options::new(seed)
        });
        for store in 1..=stores {
            world.kill(store);
            world.set_clock(store, 0);
            world.restart(store);
        }
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let (mut owners, mut taken_ms) = (0, 0);
        while owners < 8 {
            let store = random.random_range(1..=stores);
            match random.random_range(0..60) {
                0 => {
                    world.crash(store);
                    world.restart(store);
                }
                1 => world.stall_store_thread(store, 1_500),
                2..20 => world.stall_store_thread(store, random.random_range(1..150)),
                _ => {}
            }
            world.run_ms(random.random_range(1..40));
            let (leader, sent_ms) = (world.elect(), world.true_ms());
            if world.try_lock(leader, LOCK_MS) {
                let lasted_ms = world.true_ms() - taken_ms;
                assert!(
                    lasted_ms + ROUNDING_MS >= LOCK_MS,
                    "seed {seed}: a second owner after {lasted_ms} ms"
                );
                (owners, taken_ms) = (owners + 1, sent_ms);
            }
            let ahead_ms = world.time_ahead_ms(leader);
            assert!(
                ahead_ms <= ROUNDING_MS as i64,
                "seed {seed}: {ahead_ms} ms ahead"
            );
            assert!(
                owners == 0 || sent_ms < taken_ms + 10 * LOCK_MS,
                "seed {seed}: the lock never ends"
            );
        }
    }
}
