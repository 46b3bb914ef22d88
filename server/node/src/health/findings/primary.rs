//! Findings about the link of REPLICAOF. The leader of its Region reports them.

use storage::proto::stats::Finding;
use storage::proto::store::Primary;

use super::finding;
use crate::services::Shared;
use crate::services::link::{LinkSnapshot, advice_on_stop, cause_of_stop, how_to_unfence, name_of};

pub(super) fn of_primary(shared: &Shared) -> Vec<Finding> {
    let led = shared.regions.each().into_iter().filter(|it| it.leads());
    let seen = led.filter_map(|region| shared.link.seen(region.id()));
    let found = seen.flat_map(|seen| [of_switch(&seen), of_link(&seen.primary)]);
    found.flatten().collect()
}

fn of_switch(seen: &LinkSnapshot) -> Option<Finding> {
    let source = name_of(&seen.primary);
    seen.has_broken_switch().then(|| {
        if seen.primary.is_switching_back() {
            return finding(
                format!("RAFT.SWITCH BACK was interrupted, and this cluster is read-only until {source} confirms that it has all writes."),
                "The leader then makes it writable. If it is lost, or has lost its data, shut it down and send REPLICAOF NO ONE here.",
            );
        }
        finding(
            format!("RAFT.SWITCH was interrupted, and may have left {source} read-only."),
            &format!(
                "The leader makes it writable as soon as it reaches it. To do so by hand, {}.",
                how_to_unfence(&seen.primary)
            ),
        )
    })
}

fn of_link(primary: &Primary) -> Option<Finding> {
    if primary.is_stopped() {
        let cause = cause_of_stop(primary);
        return Some(finding(
            format!("The link of REPLICAOF is stopped: {cause}."),
            &format!("Do not switch over. {}.", advice_on_stop(primary)),
        ));
    }
    (!primary.error.is_empty()).then(|| {
        finding(
            format!("The link of REPLICAOF is down: {}.", primary.error),
            "The leader keeps reconnecting. Send REPLICAOF NO ONE to stop that.",
        )
    })
}
