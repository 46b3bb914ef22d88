//! Slots that are much larger or busier than the others.

use storage::shard::slot_of;
use tests::process::until;

use super::super::say;
use super::{Placed, Region, status};

const EVERY_SECOND: [&str; 4] = [
    "--shard-weigh-interval",
    "1",
    "--enable-debug-command",
    "yes",
];

/// The number of slots in the Region of a key, at rest.
fn slots_around(cluster: &Placed, key: &str) -> usize {
    let slot = slot_of(key.as_bytes()).get();
    let has_it = |region: &Region| region.slots.iter().any(|range| range.contains(&slot));
    let region = cluster
        .until_balanced()
        .into_iter()
        .find(has_it)
        .expect("an owner");
    region.slots.iter().map(ExactSizeIterator::len).sum()
}

#[test]
fn a_large_value_among_small_ones_gets_room_until_it_is_deleted() {
    let cluster = Placed::start(4, &EVERY_SECOND);
    let mut client = cluster.client(1);
    assert_eq!(say(&mut client, "DEBUG POPULATE 5000 {large}"), "OK");
    assert_eq!(client.text(&["SET", "large", &"x".repeat(40 << 20)]), "OK");
    let named = format!("Slot {} is large", slot_of(b"large").get());
    until("the slot is weighed", || {
        status(&mut client).contains(&named).then_some(())
    });
    assert_eq!(slots_around(&cluster, "large"), 1);
    assert_eq!(say(&mut client, "DEL large"), "1");
    until("it is an ordinary one again", || {
        (!status(&mut client).contains(&named)).then_some(())
    });
    assert_eq!(slots_around(&cluster, "large"), 4096);
    assert_eq!(say(&mut client, "DBSIZE"), "5000");
}

#[test]
fn a_hot_key_is_named_and_gets_room() {
    const PIPELINE: usize = 10_000;
    let cluster = Placed::start(4, &EVERY_SECOND);
    let mut client = cluster.client(1);
    let slot = slot_of(b"popular").get();
    let named = [
        format!("Slot {slot} is hot"),
        format!("Key \"popular\" in slot {slot} is hot"),
    ];
    until("the slot is weighed", || {
        client
            .send(&b"GET popular\r\n".repeat(PIPELINE))
            .expect("it is sent");
        (0..PIPELINE).for_each(|_| assert!(client.reply().expect("a reply").is_null()));
        let status = status(&mut client);
        named.iter().all(|line| status.contains(line)).then_some(())
    });
    assert_eq!(slots_around(&cluster, "popular"), 1);
    assert_eq!(
        say(&mut client, "RAFT.CLUSTER SET shard-weigh-interval 0"),
        "OK"
    );
    until("the weights are forgotten", || {
        (!status(&mut client).contains(&named[0])).then_some(())
    });
    assert_eq!(slots_around(&cluster, "popular"), 4096);
}
