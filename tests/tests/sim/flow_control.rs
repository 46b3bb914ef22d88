//! Throughput and queues on networks with latency and limited bandwidth.

use tests::sim::{Client, Options, Outcome, World};

use super::leadership::settled;

const MB: u64 = 1 << 20;

/// A follower's window, and the append that may exceed it.
const MOST_QUEUED_BYTES: u64 = 9 * MB + MB / 4;

/// Three nodes at this round trip, whose leader has measured it. Returns the leader and its followers.
fn zones(round_trip_ms: u64, memory_only: bool) -> (World, [u64; 3]) {
    let options = Options {
        log_retention_bytes: 256 * MB,
        memory_only,
        ..Options::new(round_trip_ms)
    };
    settled(options, round_trip_ms)
}

/// Starts one write of `bytes` every `interval_ms`. Returns for how long each has waited, in milliseconds.
fn write_steadily(
    world: &World,
    leader: u64,
    count: u64,
    bytes: u64,
    interval_ms: u64,
) -> Vec<u64> {
    let (mut open, mut waits_ms) = (Vec::new(), Vec::new());
    for ms in 0..count * interval_ms + 20_000 {
        if ms % interval_ms == 0 && ms / interval_ms < count {
            let write = Client::WriteLarge(ms, bytes as usize);
            open.push((
                world.invoke(leader, (ms / interval_ms % 200) as u8, write),
                ms,
            ));
        }
        world.run_ms(1);
        for (id, since_ms) in open.extract_if(.., |(id, _)| world.outcome(*id).is_some()) {
            assert_eq!(world.outcome(id), Some(Outcome::Written));
            waits_ms.push(ms + 1 - since_ms);
        }
        if waits_ms.len() as u64 == count {
            return waits_ms;
        }
    }
    panic!(
        "{} writes are not acknowledged\n{}",
        open.len(),
        world.describe()
    );
}

fn longest(waits_ms: &[u64]) -> u64 {
    waits_ms.iter().copied().max().expect("a write")
}

#[test]
fn steady_writes_take_little_more_than_one_round_trip() {
    let (world, [leader, followers @ ..]) = zones(50, false);
    for follower in followers {
        world.limit_bandwidth(leader, follower, 100 * MB);
    }
    let waits_ms = write_steadily(&world, leader, 1_000, 100, 1);
    let mean_ms = waits_ms.iter().sum::<u64>() / 1_000;
    assert!(
        mean_ms <= 60 && longest(&waits_ms) <= 70,
        "{mean_ms} ms, at most {}",
        longest(&waits_ms)
    );
}

#[test]
fn writes_use_the_bandwidth_at_any_round_trip() {
    for (round_trip_ms, memory_only) in [(1, false), (50, false), (50, true)] {
        let (world, [leader, followers @ ..]) = zones(round_trip_ms, memory_only);
        for follower in followers {
            world.limit_bandwidth(leader, follower, 100 * MB);
        }
        // 80 % of the bandwidth.
        let waits_ms = write_steadily(&world, leader, 300, 80 << 10, 1);
        assert!(
            longest(&waits_ms) <= round_trip_ms + 40,
            "{} ms at {round_trip_ms}",
            longest(&waits_ms)
        );
        for follower in followers {
            assert!(
                world.traffic(leader, follower).sent_bytes < 24 * MB,
                "entries are sent once"
            );
        }
    }
}

#[test]
fn a_follower_behind_a_slow_link_gets_each_entry_once_and_delays_no_write() {
    for round_trip_ms in [1, 50] {
        let (world, [leader, fast, slow]) = zones(round_trip_ms, false);
        let term = world.term(leader);
        world.limit_bandwidth(leader, fast, 100 * MB);
        world.limit_bandwidth(leader, slow, 5 * MB);
        let waits_ms = write_steadily(&world, leader, 300, 100 << 10, 2);
        assert!(
            longest(&waits_ms) <= round_trip_ms + 15,
            "{} ms",
            longest(&waits_ms)
        );
        world.run_until(7_000, "the follower catches up", |it| {
            it.applied(slow) == it.applied(leader)
        });
        let traffic = world.traffic(leader, slow);
        assert!(traffic.sent_bytes < 30 * MB, "{traffic:?}");
        assert!(
            (4 * MB..MOST_QUEUED_BYTES).contains(&traffic.most_queued_bytes),
            "{traffic:?}"
        );
        assert_eq!(world.term(leader), term);
    }
}

#[test]
fn an_entry_that_fills_the_links_for_seconds_causes_no_election() {
    for (round_trip_ms, bytes) in [(1, 3 * MB), (50, 7 * MB), (50, 12 * MB)] {
        let (world, [leader, followers @ ..]) = zones(round_trip_ms, false);
        let term = world.term(leader);
        for follower in followers {
            world.limit_bandwidth(leader, follower, MB);
        }
        write_steadily(&world, leader, 1, bytes, 1);
        assert_eq!(world.term(leader), term);
        assert!(world.traffic(leader, followers[0]).sent_bytes < bytes + MB / 4);
    }
}

#[test]
fn a_lost_append_is_sent_again_although_nothing_follows_it() {
    let (world, [leader, follower, _]) = zones(1, false);
    world.cut(leader, follower);
    world.write(leader, 1, 7);
    world.heal();
    world.run_until(300, "the follower has the write", |it| {
        it.peek(follower, 1) == Some(7)
    });
}
