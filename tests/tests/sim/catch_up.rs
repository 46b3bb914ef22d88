//! A new node catches up under writes, through elections, and a dead one holds nobody up.

use storage::proto::command::MemberAction::{AddLearner, Remove};
use tests::sim::{Client, Options, World};

const RETENTION_BYTES: u64 = 10_000;

/// The log's limit, and what is written between two checkpoints: 20 writes of up to 2 KB.
const MOST_LOG_BYTES: u64 = 12 * RETENTION_BYTES;

/// A world in which a snapshot has just begun.
struct Joining {
    world: World,
    /// The node that led when it began.
    sender: u64,
    new: u64,
    writes: u64,
}

impl Joining {
    fn begin(seed: u64, snapshot_ms: u64) -> Self {
        let world = World::new(Options {
            log_retention_bytes: RETENTION_BYTES,
            ..Options::new(seed)
        });
        let sender = world.elect();
        world.time_snapshots(snapshot_ms);
        let new = world.spawn();
        world.change_until(sender, &[(AddLearner, new)], |world| {
            world.snapshots_sent() > 0
        });
        Self {
            world,
            sender,
            new,
            writes: 0,
        }
    }

    /// One client writes as fast as it is answered until `done`, and all nodes make checkpoints.
    fn write_until(&mut self, what: &str, done: impl Fn(&World) -> bool) {
        let world = &mut self.world;
        for _ in 0..5_000 {
            if done(world) {
                return;
            }
            let leader = world.elect();
            self.writes += 1;
            world.perform(leader, 4, Client::Write(self.writes));
            world.run_ms(5);
            let stores = world.stores().into_iter().filter(|it| world.is_up(*it));
            for store in stores.collect::<Vec<_>>() {
                if self.writes.is_multiple_of(20) {
                    world.checkpoint(store);
                }
                let bytes = world.log_bytes(store);
                assert!(bytes <= MOST_LOG_BYTES, "{bytes} bytes of log at {store}");
            }
        }
        panic!("in vain: {what}\n{}", world.describe());
    }

    fn write_until_it_votes(&mut self) {
        let new = self.new;
        self.write_until("it votes", |world| world.voters(new).contains(&new));
    }

    fn write_until_slowed(&mut self) {
        let leader = self.sender;
        self.write_until("writes are slowed", |it| it.slowed_to(leader).is_some());
    }

    /// Lets the next initial member lead.
    fn hand_over(&mut self) {
        let from = self.world.elect();
        let to = from % 3 + 1;
        self.world.transfer(from, to);
        self.world
            .run_until(5_000, "another one leads", |it| it.leader() == Some(to));
    }
}

#[test]
fn writers_are_slowed_so_that_one_snapshot_is_enough() {
    let mut joining = Joining::begin(1, 30_000);
    joining.write_until_slowed();
    joining.write_until_it_votes();
    assert_eq!(joining.world.snapshots_sent(), 1);
    joining.world.converge();
    joining.world.run_ms(100);
    assert_eq!(joining.world.slowed_to(joining.sender), None);
}

#[test]
fn many_writers_are_slowed_as_much_as_one() {
    let mut joining = Joining::begin(7, 30_000);
    joining.write_until_slowed();
    let (world, leader) = (&mut joining.world, joining.sender);
    // Their writes together are several seconds' worth of the rate that fits.
    let mut writers = [None; 5];
    for round in 0..2_000 {
        if world.voters(leader).contains(&joining.new) {
            return;
        }
        for writer in &mut writers {
            if writer.is_none_or(|id| world.outcome(id).is_some()) {
                joining.writes += 1;
                *writer = Some(world.invoke(leader, 4, Client::Write(joining.writes)));
            }
        }
        world.run_ms(20);
        if round % 25 == 0 {
            world.checkpoint(leader);
        }
        assert_eq!(world.snapshots_sent(), 1, "after {round} rounds");
    }
    panic!("it does not vote:\n{}", world.describe());
}

#[test]
fn a_change_of_members_does_not_wait_behind_slowed_writers() {
    let mut joining = Joining::begin(8, 600_000);
    joining.write_until_slowed();
    let (world, leader) = (&mut joining.world, joining.sender);
    let writes = Vec::from_iter((0..20).map(|value| world.invoke(leader, 4, Client::Write(value))));
    world.run_ms(200);
    assert_eq!(world.outcome(writes[19]), None);
    world.change(leader, &[(Remove, joining.new)]);
    world.run_until(500, "nobody sends", |it| it.snapshot_senders().is_empty());
}

#[test]
fn a_snapshot_survives_elections() {
    for seed in 0..4 {
        let mut joining = Joining::begin(seed, 20_000);
        // By then the followers would have compacted their logs, if they kept nothing for the new node.
        let first = joining.sender;
        joining.write_until("the log is long", |it| {
            it.log_bytes(first) > 2 * RETENTION_BYTES
        });
        // With three, the sender leads again.
        for _ in 0..=seed {
            joining.hand_over();
        }
        assert_eq!(joining.world.snapshot_senders(), [first]);
        joining.write_until_it_votes();
        assert_eq!(joining.world.snapshots_sent(), 1, "seed {seed}");
        joining.world.converge();
    }
}

#[test]
fn the_next_leader_sends_its_own_snapshot_when_the_sender_has_died() {
    let mut joining = Joining::begin(2, 600_000);
    joining.world.time_snapshots(1_000);
    joining.world.crash(joining.sender);
    joining.write_until_it_votes();
    assert_eq!(joining.world.snapshots_sent(), 2);
}

#[test]
fn a_former_leader_stops_its_snapshot_when_the_next_one_sends_its_own() {
    let Joining {
        world, sender, new, ..
    } = Joining::begin(3, 600_000);
    let next = sender % 3 + 1;
    world.cut(sender, new);
    world.transfer(sender, next);
    // If the new leader has heard of that snapshot, it first waits three seconds for the link to come back.
    world.run_until(5_000, "only the new leader sends", |world| {
        world.snapshot_senders() == [next]
    });
}

#[test]
fn a_late_snapshot_does_not_replace_the_file_of_an_accepted_one() {
    let Joining {
        world, sender, new, ..
    } = Joining::begin(9, 600_000);
    let term = world.term(sender);
    world.write(sender, 4, 1);
    world.checkpoint(sender);
    world.misreport_snapshot(sender, new);
    world.run_until(5_000, "a second snapshot is sent", |it| {
        it.snapshots_sent() == 2
    });
    // Raft would not see a snapshot of an earlier term, and one of the same index has the same file.
    let indexes = world.snapshot_indexes();
    assert!(indexes[0] < indexes[1] && world.term(sender) == term);
    world.deliver_snapshots_at_once();
    world.run_until(5_000, "it votes", |it| it.voters(new).contains(&new));
    assert_eq!((world.peek(new, 4), world.snapshots_sent()), (Some(1), 2));
}

#[test]
fn the_snapshot_of_a_removed_store_is_stopped() {
    let Joining {
        world, sender, new, ..
    } = Joining::begin(4, 600_000);
    world.change(sender, &[(Remove, new)]);
    world.run_until(500, "nobody sends", |it| it.snapshot_senders().is_empty());
}

#[test]
fn a_store_that_dies_slows_nobody_and_loses_its_log() {
    let mut joining = Joining::begin(5, 600_000);
    let (leader, new) = (joining.sender, joining.new);
    joining.write_until_slowed();
    joining.world.crash(new);
    joining.world.run_ms(5_100);
    joining.write_until("the snapshot is given up", |world| {
        assert_eq!(world.slowed_to(leader), None);
        world.snapshot_senders().is_empty()
    });
    joining.write_until("all logs are short", |world| {
        (1..=3).all(|store| world.log_bytes(store) < 2 * RETENTION_BYTES)
    });
    joining.world.time_snapshots(100);
    joining.world.restart(new);
    joining.write_until_it_votes();
}

#[test]
fn a_silent_store_is_given_up_without_any_writes() {
    let Joining { world, new, .. } = Joining::begin(6, 600_000);
    world.run_ms(1_000);
    world.isolate(new);
    world.run_until(62_000, "nobody sends", |it| {
        it.snapshot_senders().is_empty()
    });
}

#[test]
fn a_follower_takes_the_log_no_faster_than_it_executes_it() {
    let world = World::new(Options {
        log_retention_bytes: 16 << 20,
        ..Options::new(1)
    });
    let leader = world.elect();
    let slow = leader % 3 + 1;
    world.run_ms(100);
    world.stall_apply(slow, 20_000);
    (0..1_000).for_each(|value| world.write(leader, 1, value));
    // Its cache may take 512 KB.
    assert!(
        world.last_log_index(slow) < world.last_log_index(leader)
            && world.log_bytes(slow) < 600 << 10,
        "{}",
        world.describe()
    );
    world.run_ms(20_000);
    world.converge();
    assert_eq!((world.leader(), world.snapshots_sent()), (Some(leader), 0));
}
