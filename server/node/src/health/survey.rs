//! Which commands of this node's clients a sharded cluster would refuse or change.
//!
//! A survey sees what a monitor sees, so it costs nothing while none is taken. It ends by itself, and keeps no keys or values.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base::notify::monitor::{CommandOrigin, Observer};
use parking_lot::Mutex;
use state_machine::{Call, Reach};
use storage::shard::slot_of;

use storage::proto::stats::affected::Effect;
use storage::proto::stats::{Affected, Survey};

use crate::route::Regions;
use crate::route::sender::NodeView;
use crate::services::Shared;

/// The length of one survey. A longer observation takes several, because a link does not wait long for a response.
pub const DURATION: Duration = Duration::from_secs(1);

/// Beyond this many kinds of affected calls, further ones are counted without their sender.
const MAX_AFFECTED: usize = 1024;

/// Watches for [`DURATION`].
pub(super) async fn take(shared: &Shared) -> Survey {
    let recorder = Arc::new(SurveyRecorder {
        regions: shared.regions.clone(),
        counts: Mutex::default(),
    });
    let observing = shared
        .store
        .called
        .monitors()
        .observe(Arc::clone(&recorder) as _);
    tokio::time::sleep(DURATION).await;
    drop(observing);
    let seen = std::mem::take(&mut *recorder.counts.lock());
    let clients = shared.clients.all();
    let program = |sender| match sender {
        CommandSource::Client(address) => match clients
            .iter()
            .find(|client| client.address.remote == address)
        {
            Some(client) => {
                let names = client.names.read();
                format!(
                    "user={} name={} host={}",
                    names.user.escape_ascii(),
                    names.name,
                    client.address.host()
                )
            }
            None => format!(
                "host={}",
                address
                    .rsplit_once(':')
                    .map_or(address.as_str(), |(host, _)| host)
            ),
        },
        CommandSource::Script(name) => name,
        CommandSource::Others => "other programs".to_owned(),
    };
    let affected = seen
        .affected
        .into_iter()
        .map(|((effect, command, sender), calls)| Affected {
            effect: effect.into(),
            command,
            program: program(sender),
            calls,
        });
    let entries = shared.registry.entries();
    let calls = entries
        .iter()
        .zip(shared.store.stats.counts.by_id(entries.len()))
        .filter(|(_, times)| times.calls > 0);
    Survey {
        commands: seen.commands,
        affected: affected.collect(),
        calls: calls
            .map(|(entry, times)| (entry.spec.name.to_owned(), times.calls))
            .collect(),
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CommandSource {
    Client(String),
    Script(String),
    Others,
}

#[derive(Debug, Default)]
struct SurveyCounts {
    commands: u64,
    affected: BTreeMap<(Effect, String, CommandSource), u64>,
    /// The open transactions, by their client's address.
    transactions: HashMap<String, SurveyedTransaction>,
}

/// A transaction, from WATCH or MULTI on.
#[derive(Debug)]
struct SurveyedTransaction {
    is_queueing: bool,
    reach: Reach,
}

impl SurveyedTransaction {
    /// Adds a command. It is named if it is refused, or is the first that needs another slot.
    fn add(&mut self, reach: Reach, may_cross: bool) -> Option<Effect> {
        let together = self.reach.with(reach);
        let is_new =
            !may_cross || !matches!((self.reach, together), (Reach::Across(_), Reach::Across(_)));
        let effect = effect_of(reach, together, may_cross);
        if effect.is_none_or(|it| it == Effect::CrossesRegions) {
            self.reach = together;
        }
        effect.filter(|_| is_new)
    }
}

/// What becomes of a command of this `reach`, in an atomic unit that has the reach `together` with it.
fn effect_of(reach: Reach, together: Reach, may_cross: bool) -> Option<Effect> {
    Some(match (reach, together) {
        (_, Reach::Across(_)) if may_cross => Effect::CrossesRegions,
        (Reach::Everywhere(_) | Reach::Catalog, _) => Effect::NotAtomic,
        (_, Reach::Refused(_)) => Effect::Refused,
        (_, Reach::Across(_)) => Effect::CrossSlot,
        _ => return None,
    })
}

struct SurveyRecorder {
    regions: Regions,
    counts: Mutex<SurveyCounts>,
}

impl fmt::Debug for SurveyRecorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SurveyRecorder").finish_non_exhaustive()
    }
}

impl Observer for SurveyRecorder {
    fn see(&self, origin: CommandOrigin<'_>, name: &str, args: &[&[u8]]) {
        // The client may have used the name from `rename-command`.
        let own_name = name.split('|').take(1).map(str::as_bytes);
        let args: Vec<_> = own_name.chain(args.iter().skip(1).copied()).collect();
        let (call, may_cross) = (Call::find(&args), self.regions.may_cross_regions());
        let reach = match call {
            Some(call) if call.runs_script() && self.regions.may_stray(call) => {
                Reach::STRAYING_SCRIPT
            }
            call => call.map_or(Reach::Anywhere, Reach::of),
        };
        let mut seen = self.counts.lock();
        seen.commands += 1;
        match origin {
            CommandOrigin::Client(address) => {
                seen.add_of_client(address, name, &args, reach, may_cross)
            }
            CommandOrigin::Script(script) => seen.add_of_script(script, name, reach, may_cross),
        }
    }
}

impl SurveyCounts {
    fn add_of_client(
        &mut self,
        address: &str,
        name: &str,
        args: &[&[u8]],
        reach: Reach,
        may_cross: bool,
    ) {
        let queueing = self
            .transactions
            .get_mut(address)
            .filter(|it| it.is_queueing);
        let place = if queueing.is_some() { " in MULTI" } else { "" };
        let effect = match (name, queueing, reach) {
            ("exec" | "discard" | "reset", ..) | ("unwatch", None, _) => {
                self.transactions.remove(address);
                None
            }
            (_, Some(transaction), _) => transaction.add(reach, may_cross),
            ("multi" | "watch", ..) => {
                let transaction =
                    self.transactions
                        .entry(address.to_owned())
                        .or_insert(SurveyedTransaction {
                            is_queueing: false,
                            reach: Reach::Anywhere,
                        });
                transaction.is_queueing = name == "multi";
                args[1..]
                    .iter()
                    .find_map(|key| transaction.add(Reach::Slot(slot_of(key)), may_cross))
            }
            ("scan" | "randomkey", ..)
            | (.., Reach::Anywhere | Reach::Slot(_) | Reach::Catalog) => None,
            (.., Reach::Divided(_) | Reach::Everywhere(_)) => Some(Effect::Divided),
            (.., Reach::Across(_) | Reach::Refused(_)) => effect_of(reach, reach, may_cross),
        };
        if let Some(effect) = effect {
            self.note(
                effect,
                shown(name) + place,
                CommandSource::Client(address.to_owned()),
            );
        }
    }

    /// With `may_cross`, a script that leaves its hash tag runs again at the coordinator.
    fn add_of_script(&mut self, script: &[&[u8]], name: &str, reach: Reach, may_cross: bool) {
        let Some(call) = Call::find(script) else {
            return;
        };
        // A script that crosses Regions is named as its client's command.
        let crosses = may_cross && !state_machine::have_one_hash_tag(call.keys());
        let effect = match reach.atomic() {
            Reach::Slot(slot) if !crosses && call.keys().all(|key| slot_of(key) != slot) => {
                Some(if may_cross {
                    Effect::CrossesRegions
                } else {
                    Effect::UndeclaredKey
                })
            }
            Reach::Across(_) if crosses => None,
            atomic => effect_of(reach, atomic, may_cross),
        };
        let Some(effect) = effect else {
            return;
        };
        let script = match call.command.spec.name {
            "eval" | "eval_ro" => format!(
                "script {}",
                hex::encode(commands::script::digest(script[1]))
            ),
            "fcall" | "fcall_ro" => format!("function {}", script[1].escape_ascii()),
            _ => format!("script {}", script[1].escape_ascii()),
        };
        self.note(effect, shown(name), CommandSource::Script(script));
    }

    fn note(&mut self, effect: Effect, command: String, sender: CommandSource) {
        let mut key = (effect, command, sender);
        if self.affected.len() >= MAX_AFFECTED && !self.affected.contains_key(&key) {
            key.2 = CommandSource::Others;
        }
        *self.affected.entry(key).or_default() += 1;
    }
}

fn shown(name: &str) -> String {
    name.replace('|', " ").to_uppercase()
}
