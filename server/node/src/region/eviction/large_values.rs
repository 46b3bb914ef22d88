//! Refuses a write that would make one value too large for the cache: see [`Dataset::most_value_bytes`].
//!
//! The size is estimated from the arguments, before the write enters the log. So the leader's limit decides, as it does for eviction.

use std::collections::BTreeMap;

use commands::args::is_one_of;
use commands::number::parse_usize;
use commands::spec::{Flags, Group};
use keyspace::dataset::Dataset;
use keyspace::rdb;
use raftstore::{Error, Result};
use state_machine::{Call, Machine, transaction};
use storage::ids::DbIndex;
use storage::proto::command::{Lack, Request};

use crate::region::batch::BatchProperties;
use crate::region::replica::Replica;
use crate::store::unreadable;

/// The error for such a write.
pub(in crate::region) const TOO_LARGE_TO_CACHE: &str = "OOM command not allowed because one key would take more than 7/8 of the cache. Split the value, or raise 'maxmemory' ('maxdisk' if that is set)";

/// About what an argument takes in a collection, besides its text.
const ELEMENT_BYTES: u64 = 8;

/// A longer request is examined on another thread.
const QUICK_BYTES: usize = 64 << 10;

/// Whether a request has to pass [`admit`]. Takes no lock.
#[inline]
pub(crate) fn may_outgrow(
    machine: &Machine,
    properties: BatchProperties,
    request: &Request,
) -> bool {
    exceeds_room(machine, request) && (properties.needs_memory || properties.runs_script)
}

#[inline]
fn exceeds_room(machine: &Machine, request: &Request) -> bool {
    let uploaded_bytes = request.upload.as_ref().map_or(0, |it| it.offset);
    let most_bytes = uploaded_bytes + (request.commands.len() * rdb::MOST_COMPRESSION) as u64;
    most_bytes > machine.pressure().room_of_any_value()
}

/// Whether a cross-Region transaction would make a value too large. The keys of other Regions count as empty.
pub(crate) fn is_too_large(machine: &Machine, request: &Request) -> bool {
    exceeds_room(machine, request) && outgrows(machine, request).unwrap_or_else(unreadable)
}

/// Refuses a request that would make a value too large. A single script may also only read or delete, so it gets the returned lack instead.
pub(crate) async fn admit(
    replica: &impl Replica,
    properties: BatchProperties,
    request: &Request,
) -> Result<Option<Lack>> {
    let outgrows = match request.commands.len() <= QUICK_BYTES {
        true => outgrows(replica.machine(), request),
        false => {
            let request = request.clone();
            let outgrows = replica.on_thread(move |it| outgrows(it.machine(), &request));
            outgrows.await.ok_or(Error::Stopped)?
        }
    };
    match outgrows.unwrap_or_else(unreadable) {
        false => Ok(None),
        true if properties.commands == 1 && properties.runs_script => Ok(Some(Lack::Memory)),
        true => Err(Error::Refused {
            reason: TOO_LARGE_TO_CACHE.to_owned(),
        }),
    }
}

/// What the commands of a request do to the size of one key.
#[derive(Default)]
struct Growth<'a> {
    /// The present value is gone.
    is_replaced: bool,
    added_bytes: u64,
    /// If the only writes are SETRANGE, the end of the last byte that they write. Up to the present length they add nothing.
    end: Option<u64>,
    /// The fields of a hash that lose their present values.
    fields: Vec<&'a [u8]>,
}

impl<'a> Growth<'a> {
    /// Adds a command. `values` are the arguments between this key and the next one.
    fn add(&mut self, call: Call<'_>, values: &[&'a [u8]]) {
        let is = |names: &[&str]| is_one_of(call.args[0], names);
        let mut bytes: u64 = values
            .iter()
            .map(|it| ELEMENT_BYTES + it.len() as u64)
            .sum();
        let mut end = None;
        let replaces = match (call.command.traits.payload, values) {
            (Some(at), _) => {
                bytes = call
                    .args
                    .get(at)
                    .map_or(0, |it| rdb::size(it, 0).bytes as u64);
                true
            }
            (_, [offset, _]) if is(&["SETRANGE"]) => {
                let before = self.end.or((self.added_bytes == 0).then_some(0));
                let own = parse_usize(offset).map(|it| (it as u64).saturating_add(bytes));
                end = before.zip(own).map(|(before, own)| before.max(own));
                false
            }
            _ if is(&["HSET", "HMSET"]) => {
                self.fields.extend(values.iter().step_by(2));
                false
            }
            (_, [path, ..]) if is(&["JSON.SET", "JSON.MSET"]) => is_one_of(path, &["$", "."]),
            _ => {
                is(&["DEL", "UNLINK"])
                    || call.command.spec.group == Group::String && !is(&["APPEND"])
            }
        };
        if replaces {
            *self = Self {
                is_replaced: true,
                ..Self::default()
            };
        }
        (self.added_bytes, self.end) = (self.added_bytes + bytes, end);
    }

    /// The size of the key afterwards.
    fn bytes(&self, dataset: &Dataset, db: DbIndex, key: &[u8]) -> storage::Result<u64> {
        if self.is_replaced {
            return Ok(self.added_bytes);
        }
        let (before, view) = (
            dataset.value_bytes(db, key)?,
            dataset.view(db, dataset.now_ms()),
        );
        let object = dataset.resident(db, key);
        let hash = object.as_ref().and_then(|it| it.hash());
        let value_of = |name: &&[u8]| hash?.get(name, |it| view.element_hash(it));
        let replaced: usize = self
            .fields
            .iter()
            .filter_map(value_of)
            .map(|it| it.len())
            .sum();
        let after = before.saturating_sub(replaced as u64) + self.added_bytes;
        Ok(self.end.map_or(after, |end| after.min(before.max(end))))
    }
}

/// Whether a request would take a value above the limit.
fn outgrows(machine: &Machine, request: &Request) -> storage::Result<bool> {
    let (none, mut growths) = (Box::default(), BTreeMap::<_, Growth<'_>>::new());
    for command in transaction::commands(request, request.transaction.as_ref().unwrap_or(&none)) {
        let (db, args) = command?;
        let (Ok(db), Some(call)) = (state_machine::database(db), Call::find(&args)) else {
            continue;
        };
        // The refusal of a transaction would also hit scripts that free memory.
        let is_script = call.runs_script() && request.transaction.is_none();
        let adds = call.command.spec.flags.has(Flags::DENYOOM) && !call.runs_script();
        if !(adds || is_script || is_one_of(args[0], &["DEL", "UNLINK"])) {
            continue;
        }
        let positions = call.command.spec.keys.positions(&args);
        let mut positions = positions.filter(|at| *at < args.len()).peekable();
        while let Some(at) = positions.next() {
            let end = positions.peek().copied().unwrap_or(args.len());
            let values = args.get(at + 1..end).unwrap_or_default();
            let growth = growths.entry((db, args[at])).or_default();
            if is_script {
                // It may store an argument in place of the present value, so that adds nothing.
                let longest = args.iter().map(|it| it.len() as u64).max().unwrap_or(0);
                (growth.added_bytes, growth.end) = (longest, Some(longest));
            } else if let Some(upload) = &request.upload {
                // All parts together replace the value.
                growth.add(call, values);
                (growth.is_replaced, growth.added_bytes) =
                    (true, upload.offset + growth.added_bytes);
            } else {
                growth.add(call, values);
            }
        }
    }
    let dataset = machine.dataset().read();
    let (Some(most_bytes), large_keys) = (dataset.most_value_bytes(), dataset.large_keys()) else {
        return Ok(false);
    };
    for ((db, key), growth) in growths.iter().filter(|(_, it)| it.added_bytes > 0) {
        let is_large = (large_keys.iter()).any(|it| it.victim.db == *db && *it.victim.key == **key);
        if (is_large || growth.added_bytes > most_bytes / 2)
            && growth.bytes(&dataset, *db, key)? > most_bytes
        {
            return Ok(true);
        }
    }
    Ok(false)
}
