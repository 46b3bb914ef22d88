//! A pop across Regions whose coordinator loses its majority.

use std::time::Duration;

use tests::process::{Proxies, Rule, until};

use super::{say, shard};
use crate::jobs::{start_behind, towards, until_in_queue};

#[test]
fn a_job_that_a_cut_off_coordinator_has_popped_is_put_back() {
    let proxies = Proxies::default();
    let cluster = start_behind(&proxies, &["--regions-per-node", "1"]);
    shard(&cluster.nodes, "ON");
    let runs = |at: usize| {
        cluster.nodes[at]
            .client()
            .info("stats", "cross_region_runs")
    };
    until("the commit of a pop is cut off", || {
        let before = [0, 1, 2].map(runs);
        let mut producer = cluster.nodes[0].client();
        let reply = producer.call(&[
            "EVAL",
            "redis.call('del', KEYS[1], KEYS[2]); return redis.call('rpush', KEYS[1], 'job')",
            "2",
            "a",
            "c",
        ]);
        reply.ok()?.as_integer()?;
        let coordinator = (0..3).find(|at| runs(*at) != before[*at])?;
        let (mut worker, before) = (cluster.nodes[coordinator].client(), runs(coordinator));
        // The commit follows the run at once. The delay leaves time to cut off its acknowledgements.
        let slow = Rule {
            delay: Duration::from_millis(60),
            ..Rule::default()
        };
        towards(&proxies, coordinator, slow);
        worker.send(b"BLPOP a c 1\r\n").expect("sent");
        let has_reply = || {
            let stream = worker.stream();
            stream.set_nonblocking(true).expect("a socket");
            let has_reply = stream.peek(&mut [0]).is_ok();
            stream.set_nonblocking(false).expect("a socket");
            has_reply
        };
        until("the pop runs", || {
            (runs(coordinator) != before || has_reply()).then_some(())
        });
        towards(
            &proxies,
            coordinator,
            Rule {
                cut: true,
                ..Rule::default()
            },
        );
        let reply = worker.reply().expect("a reply");
        proxies.heal();
        format!("{reply:?}").contains("UNCERTAIN").then_some(())
    });
    until_in_queue(&cluster.nodes[0], "LLEN a");
    assert_eq!(say(&mut cluster.nodes[0].client(), "LLEN c"), "0");
}
