//! Vector sets against a model, the quality of their graph, and damaged payloads.

use std::collections::BTreeMap;

use keyspace::rdb;
use resp::Frame;
use storage::random;

use super::cluster::{Cluster, Mode};

/// A cluster, which compares its replicas after every entry, and a seed.
struct World(Cluster, u64);

impl World {
    fn say(&mut self, command: &str) -> Frame {
        let reply = self
            .0
            .run(&Vec::from_iter(command.split(' ').map(str::as_bytes)));
        assert!(!reply.is_error(), "{command}: {reply:?}");
        reply
    }

    fn list(&mut self, command: &str) -> Vec<String> {
        let reply = self.say(command);
        reply
            .as_slice()
            .unwrap()
            .iter()
            .map(|it| it.as_bytes().unwrap().escape_ascii().to_string())
            .collect()
    }

    fn below(&mut self, end: usize) -> usize {
        random::next(&mut self.1) as usize % end
    }

    fn numbers(&mut self, count: usize, choices: &[&str]) -> String {
        Vec::from_iter((0..count).map(|_| choices[self.below(choices.len())])).join(" ")
    }

    fn restore(&mut self, payload: &[u8]) -> bool {
        !self
            .0
            .run(&[b"RESTORE", b"copy", b"0", payload, b"REPLACE"])
            .is_error()
    }

    /// RESTORE checks all links.
    fn assert_sound(&mut self, key: &str) {
        let payload = self.say(&format!("DUMP {key}"));
        assert!(payload.as_bytes().is_none_or(|it| self.restore(it)));
    }
}

#[test]
fn elements_keep_their_vectors_and_attributes_while_others_come_and_go() {
    let dir = tempfile::tempdir().unwrap();
    let (mut world, mut model) = (
        World(Cluster::new(Mode::Direct, dir.path()), 1),
        BTreeMap::new(),
    );
    for step in 0..400 {
        // Long names share a page, and many vectors are equal.
        let name = "n".repeat([0, 999, 1000][world.below(3)]) + &world.below(14).to_string();
        let (reply, expected) = if world.below(400) < step {
            (
                world.say(&format!("VREM s {name}")),
                model.remove(&name).is_some(),
            )
        } else {
            let vector = world.numbers(3, &["1", "-1"]);
            let reply = world.say(&format!(
                "VADD s VALUES 3 {vector} {name} BIN M 4 SETATTR {step}"
            ));
            (
                reply,
                model
                    .insert(name.clone(), (vector, step.to_string()))
                    .is_none(),
            )
        };
        assert_eq!(reply, Frame::Integer(expected.into()));
        assert!(
            world
                .list(&format!("VRANGE s [{name} +"))
                .iter()
                .eq(model.range(name..).map(|it| it.0))
        );
        if step % 20 == 0 {
            for (name, (vector, attributes)) in &model {
                assert_eq!(world.list(&format!("VEMB s {name}")).join(" "), *vector);
                assert_eq!(
                    world.say(&format!("VGETATTR s {name}")).as_str(),
                    Some(&**attributes)
                );
            }
            let mut drawn = world.list("VRANDMEMBER s 99");
            drawn.sort();
            assert!(drawn.iter().eq(model.keys()));
            world.assert_sound("s");
        }
    }
}

#[test]
fn the_graph_finds_the_nearest_after_most_of_it_is_removed() {
    const NUMBERS: &[&str] = &["-9", "-5", "-2", "-1", "0", "1", "3", "4", "7", "8"];
    let dir = tempfile::tempdir().unwrap();
    let mut world = World(Cluster::new(Mode::Direct, dir.path()), 2);
    for name in 0..300 {
        let vector = world.numbers(5, NUMBERS);
        world.say(&format!("VADD s VALUES 5 {vector} {name} M 4 EF 16"));
    }
    for removed in [0, 200] {
        (0..removed).for_each(|name| drop(world.say(&format!("VREM s {name}"))));
        let mut hits = 0;
        for _ in 0..40 {
            let query = format!(
                "VSIM s VALUES 5 {} COUNT 5 EF 10",
                world.numbers(5, NUMBERS)
            );
            let truth = world.list(&format!("{query} TRUTH"));
            hits += world
                .list(&query)
                .iter()
                .filter(|it| truth.contains(it))
                .count();
        }
        assert!(hits >= 190, "{hits} of 200 after {removed} removals");
    }
}

#[test]
fn a_damaged_payload_is_refused_or_works() {
    let dir = tempfile::tempdir().unwrap();
    let (mut world, mut accepted) = (World(Cluster::new(Mode::Direct, dir.path()), 3), 0);
    for kind in ["Q8", "BIN", "NOQUANT"] {
        for n in 0..5 {
            world.say(&format!(r#"VADD {kind} REDUCE 2 VALUES 3 1 {n} 2 {n} {kind} M 4 SETATTR {{"a":["\u00e9",{n}]}}"#));
        }
        let whole = world
            .say(&format!("DUMP {kind}"))
            .as_bytes()
            .unwrap()
            .to_vec();
        for _ in 0..200 {
            let mut payload = whole[..whole.len() - 10].to_vec();
            let at = 10 + world.below(payload.len() - 10);
            payload[at] = [0, 1, 2, 3, b'1', b'"', b'\\', 0x7f, 0x81, 0xff][world.below(10)];
            rdb::finish(&mut payload, 10);
            if world.restore(&payload) {
                accepted += 1;
                let scores = world.list("VSIM copy VALUES 2 1 1 WITHSCORES FILTER !(9in.a)");
                assert!(!scores.iter().any(|it| it.contains("nan")));
                world.say("VREM copy 1");
                world.assert_sound("copy");
            }
        }
    }
    assert!((50..400).contains(&accepted), "{accepted}");
}
