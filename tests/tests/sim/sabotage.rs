//! The proof that the checkers notice a broken rule: builds that break one on purpose, each of which a named check must catch.
//!
//! Most are caught by the swarm within a few seeds. For the unlikely ones there is a directed scenario, which must pass without the
//! broken rule. A panic counts only if it has the message of the check that guards the rule.

use std::cell::Cell;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use storage::proto::command::RequestHeader;
use storage::proto::store::RegionEpoch;
use tests::sim::{Client, Options, Outcome, Sabotage, Topology, World, swarm};

use super::transactions::swap_behind;

/// Seeds among which a broken rule must be noticed.
const SEEDS: u64 = 200;

/// Longer than any election.
const LONG_MS: u64 = 3_000;

/// How much of an unexpected message is shown.
const QUOTED_CHARS: usize = 300;

/// The checker of histories.
pub(super) const NOT_LINEARIZABLE: &str = "is not linearizable";

/// The checker of the one committed log.
pub(super) const COMMITTED_TWICE: &str = "and, with another entry, in term";

/// The invariant, checked at a start, that the log begins no later than the checkpoint ends.
const TRUNCATED_TOO_FAR: &str = "is above checkpoint's applied index";

/// The scenarios that forward one increment.
const EXECUTED_TWICE: &str = "the increment is not executed exactly once";

thread_local! {
    /// Whether panics of this thread are expected, and not printed.
    static EXPECTED: Cell<bool> = const { Cell::new(false) };
}

/// The message with which `run` panics, if it does; it is not printed. Other tests, which run meanwhile, are heard.
fn complaint(run: impl FnOnce()) -> Option<String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if !EXPECTED.get() {
                report(panic);
            }
        }));
    });
    EXPECTED.set(true);
    let panic = catch_unwind(AssertUnwindSafe(run)).err();
    EXPECTED.set(false);
    let text = panic?.downcast::<String>().map(|text| *text);
    Some(text.unwrap_or_else(|other| other.downcast_ref::<&str>().unwrap_or(&"").to_string()))
}

/// One of the `cases` must fail with a message that contains `expected`. Others may trip over the broken rule elsewhere first.
pub(super) fn assert_noticed_in(cases: Range<u64>, expected: &str, run: impl Fn(u64)) {
    let mut others = Vec::new();
    for case in cases {
        match complaint(|| run(case)) {
            Some(text) if text.contains(expected) => return,
            Some(text) => others.push(text.chars().take(QUOTED_CHARS).collect::<String>()),
            None => {}
        }
    }
    panic!("no check says {expected:?}; other failures: {others:#?}");
}

/// `scenario` must pass as it is, and fail with `expected` when the rule is broken.
pub(super) fn assert_noticed(scenario: fn(Sabotage), sabotage: Sabotage, expected: &str) {
    scenario(Sabotage::None);
    assert_noticed_in(0..1, expected, |_| scenario(sabotage));
}

/// [`assert_noticed`] for a scenario in which the broken rule matters only with some timings.
pub(super) fn assert_noticed_at_some_seed(
    scenario: fn(u64, Sabotage),
    sabotage: Sabotage,
    expected: &str,
) {
    (1..8).for_each(|seed| scenario(seed, Sabotage::None));
    assert_noticed_in(1..8, expected, |seed| scenario(seed, sabotage));
}

fn assert_swarm_notices(sabotage: Sabotage, expected: &str) {
    assert_noticed_in(0..SEEDS, expected, |seed| {
        swarm::run(Topology::Plain, Options::new(seed).with(sabotage));
    });
}

#[test]
#[should_panic(expected = "no check says")]
fn another_panic_does_not_count() {
    assert_noticed_in(0..1, NOT_LINEARIZABLE, |_| panic!("a mistake in the test"));
}

fn world(seed: u64, sabotage: Sabotage) -> World {
    World::new(Options {
        sabotage,
        ..Options::new(seed)
    })
}

#[test]
fn a_log_that_is_not_synced_is_noticed() {
    assert_swarm_notices(Sabotage::SkipFsync, COMMITTED_TWICE);
}

#[test]
fn acknowledgements_before_the_fsync_are_noticed() {
    assert_swarm_notices(Sabotage::AcknowledgeBeforeFsync, COMMITTED_TWICE);
}

/// A write needs a follower whose disk hangs. Then that follower and the leader crash, and the other two nodes go on.
fn crash_during_a_late_write(sabotage: Sabotage) {
    let world = World::new(Options {
        sabotage,
        longest_write_ms: 20,
        ..Options::new(1)
    });
    let leader = world.elect();
    let (slow, absent) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    world.write(leader, 1, 1);
    world.run_ms(100);
    world.isolate(absent);
    world.hang_disk(slow, 300);
    world.invoke(leader, 1, Client::Write(2));
    world.run_ms(100);
    world.crash(slow);
    world.crash(leader);
    world.restart(slow);
    world.heal();
    world.run_ms(LONG_MS);
    world.write(world.elect(), 1, 3);
    world.converge();
}

#[test]
fn acknowledgements_before_the_end_of_a_late_write_are_noticed() {
    let sabotage = Sabotage::AcknowledgeBeforeWrite;
    assert_noticed(crash_during_a_late_write, sabotage, COMMITTED_TWICE);
}

#[test]
fn a_log_compacted_beyond_the_durable_checkpoint_is_noticed() {
    assert_swarm_notices(Sabotage::CompactBeyondCheckpoint, TRUNCATED_TOO_FAR);
}

#[test]
fn replicas_that_execute_at_random_are_noticed() {
    assert_swarm_notices(Sabotage::ApplyAtRandom, "replicas differ");
}

#[test]
fn reads_without_a_lease_are_noticed() {
    assert_swarm_notices(Sabotage::IgnoreLease, NOT_LINEARIZABLE);
}

#[test]
fn reads_without_read_index_are_noticed() {
    assert_swarm_notices(Sabotage::SkipReadIndex, NOT_LINEARIZABLE);
}

/// A leader and one follower of five are frozen with their clocks, and miss an election and a write. Then that follower reads.
fn read_in_a_deposed_minority(sabotage: Sabotage) {
    let world = World::new(Options {
        stores: 5,
        sabotage,
        pauses_stop_clocks: true,
        read_leases: false,
        ..Options::new(1)
    });
    let old = world.elect();
    let minority = [old, old % 5 + 1];
    world.write(old, 1, 1);
    world.run_ms(100);
    for frozen in minority {
        world.pause(frozen, 1_600);
        for other in (1..=5).filter(|other| !minority.contains(other)) {
            world.cut(frozen, other);
            world.cut(other, frozen);
        }
    }
    world.run_until(1_500, "another leader", |world| world.leader() != Some(old));
    let new = world.elect();
    world.write(new, 1, 2);
    world.run_ms(1);
    world.ask(minority[1], 1, Client::Read);
    world.run_ms(LONG_MS);
    world.assert_linearizable();
}

#[test]
fn a_read_index_without_a_lease_is_noticed() {
    let sabotage = Sabotage::ReadIndexWithoutLease;
    assert_noticed(read_in_a_deposed_minority, sabotage, NOT_LINEARIZABLE);
}

#[test]
fn a_follower_that_reads_too_early_is_noticed() {
    assert_swarm_notices(Sabotage::ReadBeforeReadIndex, NOT_LINEARIZABLE);
}

/// A deposed leader hears of its successor and reads, before its own last entries are replaced.
fn read_with_a_stale_tail(sabotage: Sabotage) {
    let world = world(1, sabotage);
    let old = world.elect();
    world.write(old, 1, 1);
    world.isolate(old);
    for value in [100, 101] {
        world.invoke(old, 1, Client::Write(value));
        world.run_ms(1);
    }
    world.run_until(LONG_MS, "another leader", |world| {
        world.leader().is_some_and(|leader| leader != old)
    });
    let new = world.elect();
    world.write(new, 1, 2);
    world.heal();
    world.hold(new, old);
    while world.term(old) < world.term(new) {
        world.run_ms(1);
        world.release_one();
    }
    let read = world.ask(old, 1, Client::Read);
    world.run_ms(100);
    assert_eq!(world.outcome(read), Some(Outcome::Value(Some(2))));
    world.converge();
}

#[test]
fn a_follower_that_commits_another_entry_at_the_read_index_is_noticed() {
    let sabotage = Sabotage::CommitInAnyTerm;
    assert_noticed(read_with_a_stale_tail, sabotage, COMMITTED_TWICE);
}

#[test]
fn a_watch_that_is_ignored_is_noticed() {
    assert_swarm_notices(Sabotage::IgnoreWatch, NOT_LINEARIZABLE);
}

#[test]
fn a_watch_that_is_judged_before_the_log_executes_is_noticed() {
    let scenario = |sabotage| {
        let options = Options {
            sabotage,
            ..Options::new(1)
        };
        swap_behind(options, |_, _, _| {});
    };
    assert_noticed(
        scenario,
        Sabotage::JudgeAtArrival,
        "EXEC has missed the change",
    );
}

/// A follower gets a snapshot, and its power fails with the `nth` write to its disk from then on.
fn cut_power_while_installing(nth: u64, sabotage: Sabotage) {
    let world = World::new(Options {
        sabotage,
        log_retention_bytes: 0,
        ..Options::new(4)
    });
    let leader = world.elect();
    let follower = leader % 3 + 1;
    for value in 0..10 {
        world.write(leader, value as u8, value);
    }
    world.checkpoint(follower);
    world.crash(follower);
    for value in 10..50 {
        world.write(leader, (value % 5) as u8, value);
    }
    world.checkpoint(leader);
    world.restart(follower);
    world.cut_power_at(follower, nth);
    world.run_ms(LONG_MS);
    world.converge();
}

#[test]
fn an_installation_without_its_mark_is_noticed() {
    let writes = || 1..30;
    for nth in writes() {
        cut_power_while_installing(nth, Sabotage::None);
    }
    assert_noticed_in(writes(), TRUNCATED_TOO_FAR, |nth| {
        cut_power_while_installing(nth, Sabotage::InstallWithoutMark)
    });
}

/// A leader does not hear that the others have its entry, and is deposed; they commit it.
fn commit_what_the_leader_lost(sabotage: Sabotage) {
    let world = world(1, sabotage);
    let leader = world.elect();
    world.write(leader, 1, 1);
    for other in (1..=3).filter(|other| *other != leader) {
        world.cut(other, leader);
    }
    world.invoke(leader, 1, Client::Write(2));
    // Longer than it waits for the outcome.
    world.run_ms(10 * LONG_MS);
    world.converge();
    let new = world.elect();
    assert_eq!(world.read(new, 1), Some(Some(2)));
    world.assert_linearizable();
}

#[test]
fn an_unknown_outcome_that_is_called_a_refusal_is_noticed() {
    assert_noticed(
        commit_what_the_leader_lost,
        Sabotage::RefuseTheUnknown,
        NOT_LINEARIZABLE,
    );
}

/// A deposed leader's tail is longer than what replaces it, and it restarts.
fn replace_a_longer_tail(seed: u64, sabotage: Sabotage) {
    let world = world(seed, sabotage);
    let old = world.elect();
    world.write(old, 1, 1);
    world.isolate(old);
    // Two entries; what comes later waits for them.
    world.invoke(old, 1, Client::Write(100));
    world.run_ms(1);
    world.invoke(old, 1, Client::Write(101));
    world.run_until(LONG_MS, "another leader", |world| {
        world.leader().is_some_and(|leader| leader != old)
    });
    // One entry, which opens its term.
    let new = world.elect();
    world.heal();
    world.run_until(LONG_MS, "the old leader has it", |world| {
        world.applied(old) == world.applied(new)
    });
    world.crash(old);
    world.restart(old);
    world.converge();
    world.assert_linearizable();
}

#[test]
fn a_stale_tail_that_stays_is_noticed() {
    assert_noticed_at_some_seed(
        replace_a_longer_tail,
        Sabotage::KeepStaleTail,
        "the term decreases at entry",
    );
}

/// A voter elects a leader, restarts, and is asked by another candidate of the same term, which has not heard of that leader.
fn vote_twice(sabotage: Sabotage) {
    let world = world(1, sabotage);
    let late = world.elect();
    world.write(late, 1, 1);
    world.run_ms(LONG_MS);
    world.crash(late);
    world.run_until(LONG_MS, "a leader of the next term", |world| {
        world.leader().is_some()
    });
    let elected = world.leader().expect("just elected");
    let voter = 6 - late - elected;
    // What the new leader sends reaches nobody.
    world.crash(voter);
    world.isolate(elected);
    world.invoke(elected, 1, Client::Write(2));
    world.run_ms(200);
    world.restart(late);
    world.restart(voter);
    world.run_until(LONG_MS, "a leader of the other two", |world| {
        world.has_lease(late) || world.has_lease(voter)
    });
    let other = if world.has_lease(late) { late } else { voter };
    world.write(other, 1, 3);
    world.converge();
    world.assert_linearizable();
}

#[test]
fn a_forgotten_vote_is_noticed() {
    assert_noticed(vote_twice, Sabotage::ForgetVote, COMMITTED_TWICE);
}

/// A voter on which the leader's lease rests restarts again and again, while another node, which does not hear the leader, asks for
/// its vote.
fn campaign_under_a_lease(seed: u64, sabotage: Sabotage) {
    let world = world(seed, sabotage);
    let leader = world.elect();
    let (voter, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    world.write(leader, 1, 1);
    world.cut(leader, other);
    world.cut(other, leader);
    for round in 0..100 {
        world.crash(voter);
        world.restart(voter);
        for _ in 0..10 {
            world.run_ms(7);
            if world.leader() == Some(other) {
                world.invoke(other, 1, Client::Write(round + 2));
            }
            if world.has_lease(leader) {
                world.invoke(leader, 1, Client::Read);
            }
        }
        if world.leader() == Some(other) {
            break;
        }
    }
    world.converge();
    world.assert_linearizable();
}

#[test]
fn loyalty_that_is_forgotten_in_a_restart_is_noticed() {
    for seed in 0..3 {
        campaign_under_a_lease(seed, Sabotage::None);
    }
    assert_noticed_in(0..SEEDS, NOT_LINEARIZABLE, |seed| {
        campaign_under_a_lease(seed, Sabotage::ForgetLoyalty)
    });
}

/// A request for another Region, epoch or term must be refused, and have no effect.
fn propose_the_outdated(sabotage: Sabotage) {
    let world = world(1, sabotage);
    let leader = world.elect();
    let current = RequestHeader {
        region_id: 1,
        epoch: Some(RegionEpoch {
            conf_ver: 1,
            version: 1,
        }),
        term: world.term(leader).get(),
        ..RequestHeader::default()
    };
    let written = world.write_made_for(leader, 1, 1, current.clone());
    assert_eq!(written, Outcome::Written);
    let outdated = [
        RequestHeader {
            region_id: 2,
            ..current.clone()
        },
        RequestHeader {
            epoch: Some(RegionEpoch {
                conf_ver: 1,
                version: 2,
            }),
            ..current.clone()
        },
        RequestHeader {
            epoch: Some(RegionEpoch {
                conf_ver: 2,
                version: 1,
            }),
            ..current.clone()
        },
        RequestHeader {
            term: current.term - 1,
            ..current.clone()
        },
    ];
    for header in outdated {
        let outcome = world.write_made_for(leader, 1, 2, header.clone());
        assert_eq!(outcome, Outcome::Refused, "not refused: {header:?}");
        assert_eq!(world.read(leader, 1), Some(Some(1)));
    }
    world.converge();
    world.assert_linearizable();
}

#[test]
fn an_epoch_that_nobody_checks_is_noticed() {
    assert_noticed(propose_the_outdated, Sabotage::IgnoreEpoch, "not refused");
}

/// A follower forwards an increment, and does not hear that it was executed.
fn forward_unheard(sabotage: Sabotage) {
    let world = world(1, sabotage);
    let leader = world.elect();
    let follower = leader % 3 + 1;
    world.run_ms(100);
    world.cut(leader, follower);
    let id = world.ask(follower, 1, Client::Increment);
    world.run_ms(1_500);
    world.heal();
    world.run_until(LONG_MS, "an answer", |world| !world.is_waiting(id));
    assert_eq!(
        world.outcome(id),
        Some(Outcome::Number(1)),
        "{EXECUTED_TWICE}"
    );
    world.converge();
    world.assert_linearizable();
}

#[test]
fn a_forwarded_write_that_is_sent_twice_is_noticed() {
    assert_noticed(forward_unheard, Sabotage::SendTwice, EXECUTED_TWICE);
}

/// A forwarded increment is under way for so long that its leader leads again, in a later term, when it comes.
fn forward_late(sabotage: Sabotage) {
    let world = world(1, sabotage);
    let leader = world.elect();
    let (follower, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    world.run_ms(100);
    // For longer than a connection may be silent: then the log is asked, and the request is sent again.
    world.set_latency(1_500);
    let id = world.ask(follower, 1, Client::Increment);
    world.set_latency(0);
    world.transfer(leader, other);
    world.run_until(LONG_MS, "the other one leads", |world| {
        world.leader() == Some(other)
    });
    assert_eq!(world.elect(), other);
    world.transfer(other, leader);
    world.run_until(LONG_MS, "it leads again", |world| {
        world.leader() == Some(leader)
    });
    world.run_until(LONG_MS, "an answer", |world| !world.is_waiting(id));
    assert_eq!(world.outcome(id), Some(Outcome::Number(1)));
    world.run_ms(LONG_MS);
    assert_eq!(world.elect(), leader);
    assert_eq!(world.read(leader, 1), Some(Some(1)), "{EXECUTED_TWICE}");
    world.converge();
    world.assert_linearizable();
}

#[test]
fn a_forwarded_write_that_is_bound_to_no_term_is_noticed() {
    assert_noticed(forward_late, Sabotage::UnbindForwarded, EXECUTED_TWICE);
}

/// A snapshot takes the place of the entry that a forwarded increment is in.
fn forward_behind_a_snapshot(sabotage: Sabotage) {
    let world = World::new(Options {
        sabotage,
        log_retention_bytes: 0,
        ..Options::new(1)
    });
    let leader = world.elect();
    let (follower, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    world.run_ms(100);
    world.cut(leader, follower);
    world.cut(other, follower);
    let id = world.ask(follower, 1, Client::Increment);
    world.run_ms(200);
    world.transfer(leader, other);
    world.run_until(LONG_MS, "the other one leads", |world| {
        world.leader() == Some(other)
    });
    assert_eq!(world.elect(), other);
    world.write(other, 2, 1);
    world.run_ms(100);
    world.checkpoint(leader);
    world.checkpoint(other);
    world.run_ms(900);
    world.heal();
    world.run_until(LONG_MS, "an answer", |world| !world.is_waiting(id));
    assert!(world.snapshots_sent() > 0);
    world.converge();
    world.assert_linearizable();
    let leader = world.elect();
    assert_eq!(world.read(leader, 1), Some(Some(1)));
}

#[test]
fn a_pending_request_that_outlives_a_snapshot_is_noticed() {
    assert_noticed(
        forward_behind_a_snapshot,
        Sabotage::KeepPendingRequests,
        NOT_LINEARIZABLE,
    );
}
