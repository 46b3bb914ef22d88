//! Reads the records that the next entry needs from disk, under the shared lock: see [`keyspace::dataset::EarlyReads`].

use bytes::Bytes;
use keyspace::dataset::{Dataset, EarlyReads};
use keyspace::types::Limits;
use prost::Message;
use storage::ids::DbIndex;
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
        let early = entry.filter(|_| self.may_be_cold()).map(|entry| {
            let dataset = self.dataset.read();
            let early = dataset.early_reads();
            KeyReader::new(&dataset, &early).read_entry(entry);
            early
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

/// Reads the cold keys that commands name, and the parts of their collections that the commands need.
///
/// It ignores errors. A command meets the same error if it needs that record, and in read-ahead an error is only a cache miss.
pub struct KeyReader<'a> {
    dataset: &'a Dataset,
    cache: &'a EarlyReads,
    limits: Limits,
}

impl<'a> KeyReader<'a> {
    pub(super) fn new(dataset: &'a Dataset, cache: &'a EarlyReads) -> Self {
        Self {
            dataset,
            cache,
            limits: Limits::default(),
        }
    }

    /// Reads for everything in an entry.
    pub fn read_entry(&mut self, entry: &RaftCmdRequest) {
        self.limits = entry.header.as_ref().map(Limits::of).unwrap_or_default();
        for expired in entry.delete_expired.iter().flat_map(|all| &all.keys) {
            self.read_key(expired.db, &expired.key);
        }
        for request in &entry.requests {
            for evicted in &request.evicted {
                self.read_key(evicted.db, &evicted.key);
            }
            self.read_request(request);
        }
    }

    /// Reads for the commands of a request.
    pub fn read_request(&self, request: &Request) {
        let Ok(db) = database(request.db) else {
            return;
        };
        for args in framing::iter(&request.commands).map_while(Result::ok) {
            // A primary also sends SELECT and PUBLISH.
            if let Some(call) = Call::find(&args) {
                self.read_call(db, call);
            }
        }
    }

    /// Reads for one command.
    pub fn read_call(&self, db: DbIndex, call: Call<'_>) {
        // Most keys are in memory or small, and no part of them is read.
        let mut needs = None;
        for key in call.keys() {
            let need = || {
                let needs =
                    needs.get_or_insert_with(|| call.command.needs(call.args, &self.limits));
                let mut needs = needs.iter().flatten();
                needs.find(|need| need.key == key).cloned()
            };
            let _ = (self.dataset).read_early(self.cache, (db, key), need, &self.limits);
        }
    }

    fn read_key(&self, db: u32, key: &[u8]) {
        if let Ok(db) = database(db) {
            let _ = (self.dataset).read_early(self.cache, (db, key), || None, &self.limits);
        }
    }
}

#[cfg(test)]
mod tests;
