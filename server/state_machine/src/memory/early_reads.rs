//! Reads the records that the next entry needs from disk, under the shared lock: see [`keyspace::dataset::EarlyReads`].

use bytes::Bytes;
use keyspace::dataset::{Dataset, EarlyReads};
use keyspace::types::Limits;
use prost::Message;
use storage::proto::command::{RaftCmdRequest, Request};

use crate::call::Call;
use crate::request::framing;
use crate::{Machine, database};

impl Machine {
    /// Reads the records that `entry` needs, then runs `execute` under the exclusive lock.
    pub fn change_for_entry<R>(
        &self,
        entry: Option<&RaftCmdRequest>,
        execute: impl FnOnce(&mut Dataset) -> R,
    ) -> R {
        let early = entry.filter(|_| self.may_be_cold()).and_then(|entry| {
            let dataset = self.dataset.read();
            let early = dataset.early_reads();
            // Errors are ignored: the entry meets the same error if it needs that record.
            read_entry(&dataset, &early, entry).is_ok().then_some(early)
        });
        self.change().with_early_reads(early, execute)
    }

    /// False if all keys that the entry in `data` names are in memory. Does not wait for the lock.
    pub fn may_name_cold_key(&self, data: &Bytes) -> bool {
        let entry = RaftCmdRequest::decode(data.clone());
        let (Ok(entry), Some(dataset)) = (entry, self.dataset.try_read()) else {
            return true;
        };
        let names_cold_key = |request: &Request| {
            let Ok(db) = database(request.db) else {
                return true;
            };
            let is_cold = |key: &[u8]| dataset.is_cold(db, key);
            !request.evicted.is_empty() || Call::any(request, |call| call.keys().any(is_cold))
        };
        entry.delete_expired.is_some() || entry.requests.iter().any(names_cold_key)
    }
}

fn read_entry(
    dataset: &Dataset,
    early: &EarlyReads,
    entry: &RaftCmdRequest,
) -> storage::Result<()> {
    let limits = entry.header.as_ref().map(Limits::of).unwrap_or_default();
    for expired in entry.delete_expired.iter().flat_map(|all| &all.keys) {
        let key = (database(expired.db)?, &expired.key[..]);
        dataset.read_early(early, key, || None, &limits)?;
    }
    for request in &entry.requests {
        for evicted in &request.evicted {
            let key = (database(evicted.db)?, &evicted.key[..]);
            dataset.read_early(early, key, || None, &limits)?;
        }
        let db = database(request.db)?;
        for args in framing::iter(&request.commands) {
            let args = args?;
            // A primary also sends SELECT and PUBLISH.
            let Some(call) = Call::find(&args) else {
                continue;
            };
            // Most keys are in memory or small, and no part of them is read.
            let mut needs = None;
            for key in call.keys() {
                let need = || {
                    let needs = needs.get_or_insert_with(|| call.command.needs(&args, &limits));
                    let mut needs = needs.iter().flatten();
                    needs.find(|need| need.key == key).cloned()
                };
                dataset.read_early(early, (db, key), need, &limits)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
