//! Findings about slots that transactions across Regions hold for long. The participants know the slots, and the coordinator for whom.

use std::time::Duration;

use commands::script::{self, NamedBy};
use commands::spec::DataHandler;
use raftstore::clock::monotonic_ns;
use state_machine::{Call, framing};
use storage::ids::RegionId;
use storage::proto::command::Request;
use storage::proto::stats::Finding;
use storage::shard::Slots;
use storage::shard::commit::COORDINATOR_SLOT;

use super::finding;
use crate::health::report::Reports;
use crate::services::Shared;

/// A batch usually takes milliseconds.
const LONG: Duration = Duration::from_secs(1);

/// Further ranges of slots, and further bytes of a name, are left out.
const MOST_RANGES: usize = 8;
const MOST_NAME_BYTES: usize = 64;

const OF_SLOTS: &str = "Other commands for these slots wait. If no long transaction is named, check the nodes of the coordinator.";
const OF_BATCH: &str =
    "Make it shorter, or give its keys one hash tag. script-max-work-ms ends a script.";

/// The findings of all nodes about long holds.
pub fn reported_holds(reports: &Reports) -> impl Iterator<Item = Finding> {
    let all = reports.answered.iter().flat_map(|it| &it.findings);
    all.filter(|it| [OF_SLOTS, OF_BATCH].contains(&it.advice.as_str()))
        .cloned()
}

pub(super) fn of_holds(shared: &Shared) -> Vec<Finding> {
    of_slots(shared)
        .into_iter()
        .chain(of_batch(shared))
        .collect()
}

fn of_slots(shared: &Shared) -> Option<Finding> {
    let (regions, mut ranges, mut longest) = (&shared.regions, Vec::new(), Duration::ZERO);
    // A follower may only lag.
    for region in regions
        .each()
        .iter()
        .filter(|it| it.leads() || it.leader().is_none())
    {
        if let Some((held, time)) = region.machine().long_hold(LONG) {
            ranges.extend(held.slots.ranges());
            longest = longest.max(time);
        }
    }
    let slots = Slots::of(ranges.chunks(MOST_RANGES).next()?);
    let more = if ranges.len() > MOST_RANGES {
        " and more"
    } else {
        ""
    };
    let coordinator = RegionId(regions.owners().of(COORDINATOR_SLOT).region);
    let leader = regions.target(coordinator).and_then(|it| it.leader());
    let leader = leader.map_or("has no leader".to_owned(), |it| format!("node {it} leads"));
    let problem = format!(
        "Slots {slots}{more} have been held for {} s, for a transaction across Regions. Its coordinator is Region {coordinator}, which {leader}.",
        longest.as_secs()
    );
    Some(finding(problem, OF_SLOTS))
}

fn of_batch(shared: &Shared) -> Option<Finding> {
    let running = shared.regions.coordinator().running()?;
    let time = Duration::from_nanos(monotonic_ns() - running.began_ns);
    let request = running.requests.get(running.at).filter(|_| time > LONG)?;
    // Only a script brings its user along.
    let user = match &request.user[..] {
        [] if !Call::any(request, |it| it.runs_script()) => "a client".to_owned(),
        [] => "user default".to_owned(),
        name => format!("user {}", shown(name)),
    };
    let node = request
        .origin
        .as_ref()
        .map_or(shared.store.id.get(), |it| it.store_id);
    let problem = format!(
        "A transaction across Regions has held its slots for {} s: {}, from {user} on node {node}.",
        time.as_secs(),
        describe(request).unwrap_or_else(|| "EXEC".to_owned())
    );
    Some(finding(problem, OF_BATCH))
}

/// The first script of a request, or else its first command, with its first key. Other arguments may be secret.
fn describe(request: &Request) -> Option<String> {
    let commands = || framing::iter(&request.commands).flatten();
    let script = commands().find(|args| Call::find(args).is_some_and(|it| it.runs_script()));
    let args = script.or_else(|| commands().next())?;
    let call = Call::find(&args)?;
    let name = match call.command.handler {
        DataHandler::Program(program) => match program.named_by {
            NamedBy::Function => format!("function {}", shown(args[1])),
            NamedBy::Digest => format!("script {}", shown(args[1])),
            NamedBy::Source => format!("script {}", hex::encode(script::digest(args[1]))),
        },
        _ => call.command.spec.name.to_uppercase(),
    };
    let key = call
        .keys()
        .next()
        .map(|it| format!(" with key {}", shown(it)));
    Some(name + &key.unwrap_or_default())
}

fn shown(name: &[u8]) -> String {
    name[..name.len().min(MOST_NAME_BYTES)]
        .escape_ascii()
        .to_string()
}
