//! Which commands of this node's clients a sharded cluster would refuse or change.
//!
//! A survey sees what a monitor sees, so it costs nothing while none is taken. It ends by itself, and keeps no keys or values.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use base::notify::monitor::{CommandOrigin, Observer};
use machine::{Call, Reach};
use parking_lot::Mutex;
use storage::dataset::slot_of;
use storage::ids::Slot;
use storage::proto::insight::affected::Effect;
use storage::proto::insight::{Affected, Survey};

use crate::services::Shared;

/// The length of one survey. A longer observation takes several, because a link does not wait long for a response.
pub const DURATION: Duration = Duration::from_secs(1);

/// Beyond this many kinds of affected calls, further ones are counted without their sender.
const MAX_AFFECTED: usize = 1024;

/// Watches for [`DURATION`].
pub(super) async fn take(shared: &Shared) -> Survey {
    let recorder = Arc::new(SurveyRecorder::default());
    let observing = shared
        .store
        .called
        .monitors()
        .observe(Arc::clone(&recorder) as _);
    tokio::time::sleep(DURATION).await;
    drop(observing);
    let seen = std::mem::take(&mut *recorder.0.lock());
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
        .zip(shared.store.insight.counts.by_id(entries.len()))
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
#[derive(Debug, Default)]
struct SurveyedTransaction {
    is_queueing: bool,
    slot: Option<Slot>,
}

impl SurveyedTransaction {
    fn add(&mut self, reach: Reach) -> Option<Effect> {
        match reach.within(self.slot) {
            Ok(slot) => {
                self.slot = slot;
                None
            }
            Err(_) => Some(refusal(reach)),
        }
    }
}

/// Why a command cannot be part of an atomic unit.
fn refusal(reach: Reach) -> Effect {
    match reach {
        Reach::Everywhere(_) | Reach::Catalog => Effect::NotAtomic,
        Reach::Refused(text) if !text.starts_with("CROSSSLOT") => Effect::Refused,
        _ => Effect::CrossSlot,
    }
}

#[derive(Debug, Default)]
struct SurveyRecorder(Mutex<SurveyCounts>);

impl Observer for SurveyRecorder {
    fn see(&self, origin: CommandOrigin<'_>, name: &str, args: &[&[u8]]) {
        // The client may have used the name from `rename-command`.
        let own_name = name.split('|').take(1).map(str::as_bytes);
        let args: Vec<_> = own_name.chain(args.iter().skip(1).copied()).collect();
        let reach = Call::find(&args).map_or(Reach::Anywhere, Reach::of);
        let mut seen = self.0.lock();
        seen.commands += 1;
        match origin {
            CommandOrigin::Client(address) => seen.add_of_client(address, name, &args, reach),
            CommandOrigin::Script(script) => seen.add_of_script(script, name, reach),
        }
    }
}

impl SurveyCounts {
    fn add_of_client(&mut self, address: &str, name: &str, args: &[&[u8]], reach: Reach) {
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
            (_, Some(transaction), _) => transaction.add(reach),
            ("multi" | "watch", ..) => {
                let transaction = self.transactions.entry(address.to_owned()).or_default();
                transaction.is_queueing = name == "multi";
                args[1..]
                    .iter()
                    .find_map(|key| transaction.add(Reach::Slot(slot_of(key))))
            }
            ("scan" | "randomkey", ..)
            | (.., Reach::Anywhere | Reach::Slot(_) | Reach::Catalog) => None,
            (.., Reach::Divided(_) | Reach::Everywhere(_)) => Some(Effect::Divided),
            (.., Reach::Refused(_)) => Some(refusal(reach)),
        };
        if let Some(effect) = effect {
            self.note(
                effect,
                shown(name) + place,
                CommandSource::Client(address.to_owned()),
            );
        }
    }

    fn add_of_script(&mut self, script: &[&[u8]], name: &str, reach: Reach) {
        let Some(call) = Call::find(script) else {
            return;
        };
        let effect = match reach.within(None) {
            Ok(Some(slot)) if call.keys().all(|key| slot_of(key) != slot) => Effect::UndeclaredKey,
            Ok(_) => return,
            Err(_) => refusal(reach),
        };
        let script = match call.command.spec.name {
            "eval" | "eval_ro" => format!(
                "script {}",
                commands::script::digest(script[1])
                    .map(|byte| format!("{byte:02x}"))
                    .concat()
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
