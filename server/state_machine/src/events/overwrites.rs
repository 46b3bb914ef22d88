//! The keyspace events `overwritten` and `type_changed`.
//!
//! They need the type that a key had before a command. So a node that publishes them looks up the command's keys first, and adds the two
//! events to the command's own events afterwards. This changes no data, so other replicas need not do it.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base::config::key_events::{OVERWRITTEN, TYPE_CHANGED};
use keyspace::dataset::{KeyEvent, Txn};
use keyspace::types::Kind;
use storage::ids::{DB_COUNT, DbIndex};
use storage::level::REDIS_8;

use crate::call::Call;

/// How an event has replaced the whole value of its key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Overwrite {
    /// The key stays. Redis sends `overwritten` before the event.
    InPlace,
    /// The key is deleted and created again. Redis sends `overwritten` after the event.
    Anew,
}

impl Overwrite {
    fn of(event: &str) -> Option<Self> {
        match event {
            "rename_to" | "copy_to" | "restore" => Some(Self::Anew),
            _ if event == "set" || event.ends_with("store") => Some(Self::InPlace),
            _ => None,
        }
    }
}

/// What is noted before a command runs, to find the keys that it overwrites.
pub(crate) struct Overwrites<'a> {
    /// The types of the keys that exist.
    kinds: BTreeMap<(DbIndex, Cow<'a, [u8]>), Kind>,
    /// The position of the command's first event among those of the [`Txn`].
    first_event: usize,
}

impl<'a> Overwrites<'a> {
    /// Looks up the keys, also in the databases that the command names.
    #[cold]
    pub(crate) fn before(call: &Call<'a>, txn: &mut Txn<'_>) -> storage::Result<Self> {
        let named = (call.command.spec.databases.named)(call.args).into_iter();
        let named = named.filter_map(|(_, db)| u8::try_from(db).ok().filter(|db| *db < DB_COUNT));
        let mut kinds = BTreeMap::new();
        for db in named.map(DbIndex).chain([txn.db()]) {
            for key in call.keys() {
                kinds.extend(kind(txn, db, key)?.map(|kind| ((db, key.into()), kind)));
            }
        }
        let first_event = txn.observers().events().map_or(0, |events| events.len());
        Ok(Self { kinds, first_event })
    }

    /// Adds the events, once the command has run.
    #[cold]
    pub(crate) fn notify(mut self, txn: &mut Txn<'_>) -> storage::Result<()> {
        let all = txn.observers().events();
        let own = all.map(|all| all.split_off(self.first_event));
        let mut events: Vec<KeyEvent> = Vec::new();
        for event in own.into_iter().flatten() {
            let Some(replacement) = Overwrite::of(event.kind) else {
                events.push(event);
                continue;
            };
            // MSET may name a key again. A key that has expired at once has no type.
            let place = (event.db, event.key.to_vec().into());
            let new = kind(txn, event.db, &event.key)?;
            let old = match new {
                Some(new) => self.kinds.insert(place, new),
                None => self.kinds.remove(&place),
            };
            let Some(old) = old else {
                events.push(event);
                continue;
            };
            let is_changed = new.is_some_and(|new| new != old);
            let kinds = [OVERWRITTEN]
                .into_iter()
                .chain(is_changed.then_some(TYPE_CHANGED));
            let added = kinds.map(|kind| KeyEvent {
                kind,
                ..event.clone()
            });
            match replacement {
                Overwrite::Anew => events.extend([event.clone()].into_iter().chain(added)),
                Overwrite::InPlace => {
                    // Drop the `new` event: a command that stores a collection deletes the key first, but the key is not new.
                    events.pop_if(|last| {
                        last.kind == "new" && last.key == event.key && txn.level() >= REDIS_8
                    });
                    // MSETEX sends `expire` before `set`. The added events go before both.
                    let expire =
                        events.pop_if(|last| last.kind == "expire" && last.key == event.key);
                    events.extend(added.chain(expire).chain([event.clone()]));
                }
            }
        }
        if let Some(all) = txn.observers().events() {
            all.append(&mut events);
        }
        Ok(())
    }
}

/// The type of a key. The lookup counts neither as a hit nor as a miss.
fn kind(txn: &Txn<'_>, db: DbIndex, key: &[u8]) -> storage::Result<Option<Kind>> {
    let view = txn.view_of(db);
    let kind = view.head(key)?.map(|object| object.kind());
    view.forget_lookups();
    Ok(kind)
}
