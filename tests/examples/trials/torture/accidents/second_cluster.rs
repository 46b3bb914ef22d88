//! A majority is told to bootstrap a second cluster while the other nodes are down. When those return, neither cluster may change the
//! other's data, and only one may serve. At last the lost directories are found again, and the caller checks that the first cluster has
//! everything.

use std::fs;

use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use tests::process::{Client, until};

use super::site::{Site, ask};
use super::{files, supervise};

/// Keys in different slots, so that every Region gets some.
const KEYS: usize = 16;

pub(super) fn run(site: &mut Site, random: &mut ChaCha8Rng) {
    let mut places: Vec<usize> = (0..site.count()).collect();
    places.shuffle(random);
    let (lost, survivors) = places.split_at(site.count() / 2 + 1);
    site.stop_all();
    for &place in lost {
        let node = site.node(place);
        fs::rename(node.dir(), node.dir().with_extension("lost")).expect("it is moved");
        node.start_again();
    }
    site.node(lost[0]).init();
    let addresses = site.addresses();
    until("the second cluster serves", || {
        let all_serve = lost
            .iter()
            .all(|place| writes(site, *place, "second") == KEYS);
        all_serve.then_some(())
    });
    for &place in survivors {
        site.restart_repeatedly(place, random);
        site.node(place).wait_until_it_answers();
    }
    until("only one cluster serves", || {
        lost.iter().for_each(|place| supervise(site.node(*place)));
        ask(addresses[lost[0]], "FLUSHALL");
        let serves = |side: &[usize], name| side.iter().any(|it| writes(site, *it, name) > 0);
        (!(serves(lost, "second") && serves(survivors, "first"))).then_some(())
    });
    lost.iter().for_each(|place| site.node(*place).kill());
    for &place in lost {
        let node = site.node(place);
        files::replace(node.dir(), &node.dir().with_extension("lost"));
        node.start_again();
    }
    site.wait_until_whole();
    for key in (0..KEYS).map(|number| format!("second:{number}")) {
        let value = until("a reply", || ask(addresses[0], &format!("GET {key}")));
        assert_eq!(
            value, "",
            "{key} of the second cluster has reached the first"
        );
    }
}

/// Writes [`KEYS`] keys through a node, each on a connection of its own. Returns how many were acknowledged.
fn writes(site: &Site, place: usize, name: &str) -> usize {
    let address = site.addresses()[place];
    let write = move |key: String| {
        let reply = Client::connect_to(address).and_then(|mut it| it.call(&["SET", &key, "value"]));
        reply.is_ok_and(|reply| !reply.is_error())
    };
    let keys = (0..KEYS).map(|number| format!("{name}:{number}"));
    let writers: Vec<_> = keys
        .map(|key| std::thread::spawn(move || write(key)))
        .collect();
    let results = writers
        .into_iter()
        .map(|it| it.join().expect("the writer ends"));
    results.filter(|is_acknowledged| *is_acknowledged).count()
}
