//! The fuel that a command costs the Lua script that calls it. A unit of fuel stands for 10 ns on a small server.
//!
//! A script in an entry is stopped when its fuel is used up, so every replica must count the same. A cost depends only on the arguments and
//! on facts about the data that a client could find out. Unlike [`super::work`], it never depends on which keys are in memory. The figures
//! are part of [`storage::level::SCRIPT_WORK`]: changing one needs a new level.
//!
//! | part | who counts it |
//! |---|---|
//! | the call, and the bytes and elements of its reply | the crate `lua` |
//! | the arguments | [`of_arguments`] |
//! | the search through a flat collection | [`DataCommand::estimate`], for every command on a collection |
//! | elements that are visited but not returned | [`DataCommand::estimate`], by the row's [`Cost`] |
//! | a result that is stored | [`DataCommand::fuel_used`] |
//!
//! Removing elements costs nothing extra: a script can only remove elements that already existed, or that it has paid for.

mod candidates;
mod size;
mod visits;

use keyspace::dataset::{Txn, View};
use keyspace::types::Limits;

use super::args::Args;
use super::error::{CommandError, CommandResult};
use super::sort;
use super::spec::{DataCommand, Flags, Group};
use super::work::{CountFn, Work};

pub(super) use size::string_bytes;
pub(super) use visits::{
    BYTES_COMBINED, bitcount, bitop, bitpos, blessed_scan, compared_digest, copy, digest, dump,
    element_scan, key_scan, keys, lcs, linsert, lpos, lrem, xautoclaim, xpending,
};

/// Returns the fuel for these arguments, the name first. An error reply means that the command fails, and costs nothing more.
pub type CostFn = fn(&View<'_>, &[&[u8]]) -> CommandResult<u64>;

/// The cost of a command besides its arguments, its reply and the value that it stores.
#[derive(Clone, Copy, Debug)]
pub enum Cost {
    /// This much fuel.
    Fixed(u64),
    /// This much fuel for each argument.
    EachArgument(u64),
    /// It combines sets or sorted sets, and visits these sources.
    Combines(Work),
    /// It is a geo search. The function counts the places that it checks.
    Places(CountFn),
    /// It sorts. The function counts the elements.
    Sorts(CountFn),
    /// It may make a string much longer.
    Grows,
    /// The function computes the cost.
    Of(CostFn),
    /// It decodes compressed data, so its reply can be many times larger than its values.
    Decodes {
        /// Computes the cost.
        fuel: CostFn,
        /// Estimates the memory of the reply, which a long read reserves. No entry depends on it.
        reply_bytes: CostFn,
    },
}

/// Fuel for finding an entry in a node of a stream.
pub(super) const FUEL_OF_SEARCH: u64 = 800;

/// The cost of a command that finds one stream entry.
pub(super) const STREAM_SEARCH: Cost = Cost::Fixed(FUEL_OF_SEARCH);

/// The cost of a command that finds a stream entry for each argument. Most of its arguments are ids.
pub(super) const STREAM_SEARCHES: Cost = Cost::EachArgument(400);

/// Fuel for reading all registers of one HyperLogLog.
pub(super) const FUEL_OF_REGISTERS: u64 = 6_000;

/// The cost of a command that reads the registers of each key.
pub(super) const REGISTERS: Cost = Cost::EachArgument(FUEL_OF_REGISTERS);

/// Twice that cost, for a command that also writes the registers back.
pub(super) const MERGED_REGISTERS: Cost = Cost::EachArgument(12_000);

/// The cost of checking a few windows of the keyspace.
pub(super) const RANDOM_KEY: Cost = Cost::Fixed(500);

/// The cost of visiting the watchers of two databases' keys.
pub(super) const SWAP: Cost = Cost::Fixed(1_000);

/// The cost of recreating the tables of a database.
pub(super) const FLUSH: Cost = Cost::Fixed(100_000);

/// Fuel for an argument that is looked up, and for one that is written.
const ARGUMENT_READ: u64 = 10;
const ARGUMENT_WRITTEN: u64 = 50;

/// Bytes per unit of fuel: when hashed or compared, and when written, which includes the disk.
const BYTES_READ: u64 = 128;
const BYTES_WRITTEN: u64 = 16;

/// The fuel for the arguments of any command.
pub fn of_arguments(args: &[&[u8]], writes: bool) -> u64 {
    let (each, bytes_per_fuel) = match writes {
        true => (ARGUMENT_WRITTEN, BYTES_WRITTEN),
        false => (ARGUMENT_READ, BYTES_READ),
    };
    let args = args.iter().skip(1);
    args.map(|arg| each + arg.len() as u64 / bytes_per_fuel)
        .sum()
}

/// The part of a command's cost that is known before it runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Estimate {
    /// All fuel except that for the stored value.
    pub fuel: u64,
    /// The length of the string that may grow.
    string_bytes: u64,
}

/// The costs of a request. `args` begins with the name. The lookups count neither as accesses of keys nor as hits or misses.
impl DataCommand {
    /// Estimates the command's cost on the current data, before it runs.
    pub fn estimate(&self, mut view: View<'_>, args: &[&[u8]]) -> storage::Result<Estimate> {
        let mut estimate = Estimate {
            fuel: of_arguments(args, self.spec.flags.has(Flags::WRITE)),
            string_bytes: 0,
        };
        let first = self.sources(args).next().filter(|at| *at < args.len());
        if let Some(at) = first
            && self.searches_collection()
        {
            // Each field, member or element that it names is searched for. Most come with a value or a score.
            let searches = ((args.len() - at) as u64 / 2).max(1);
            estimate.fuel += searches * size::flat_search(&view, args[at])?;
        }
        let visited = match (self.traits.cost, first) {
            (Cost::Fixed(fuel), _) => Ok(fuel),
            (Cost::EachArgument(fuel), _) => Ok(fuel * (args.len() as u64 - 1)),
            (Cost::Of(cost) | Cost::Decodes { fuel: cost, .. }, _) => cost(&view, args),
            (Cost::Combines(work), _) => {
                let keys = self.sources(args).filter_map(|at| args.get(at).copied());
                visits::combination(&view, work, keys)
            }
            (Cost::Grows, Some(at)) => {
                estimate.string_bytes = size::string_bytes(&view, args[at])?;
                Ok(0)
            }
            (Cost::Places(count), Some(at)) => {
                if !view.is_complete()
                    && let Some(needs) = self.needs(args, &Limits::default())
                {
                    view.focus(needs.into_iter().map(candidates::of), 0);
                }
                visits::places(&view, args[at], count, Args::after(args, at))
            }
            (Cost::Sorts(count), Some(at)) => {
                let lookups = sort::key_lookups(args);
                visits::sorting(&view, args[at], count, Args::after(args, at), lookups)
            }
            (Cost::Grows | Cost::Places(_) | Cost::Sorts(_), None) => Ok(0),
        };
        view.forget_lookups();
        match visited {
            Ok(fuel) => estimate.fuel = estimate.fuel.saturating_add(fuel),
            Err(CommandError::Reply(_)) => {}
            Err(CommandError::Storage(error)) => return Err(error),
        }
        Ok(estimate)
    }

    /// The command's total fuel, after it has returned `reply`.
    pub fn fuel_used(
        &self,
        estimate: Estimate,
        txn: &Txn<'_>,
        args: &[&[u8]],
        reply: &[u8],
    ) -> storage::Result<u64> {
        let (grows, stores_at) = (
            matches!(self.traits.cost, Cost::Grows),
            self.stores_at(args),
        );
        if reply.starts_with(b"-") || !(grows || stores_at.is_some()) {
            return Ok(estimate.fuel);
        }
        let view = &txn.view_of(txn.db());
        let stored = match stores_at.filter(|_| !grows) {
            Some(at) => visits::storing(view, args[at])?,
            None => {
                size::string_bytes(view, args[1])?.saturating_sub(estimate.string_bytes)
                    / BYTES_READ
            }
        };
        view.forget_lookups();
        Ok(estimate.fuel.saturating_add(stored))
    }

    fn searches_collection(&self) -> bool {
        match self.spec.group {
            Group::Hash | Group::List | Group::Set | Group::SortedSet | Group::Geo => true,
            Group::String | Group::Bitmap | Group::HyperLogLog | Group::Stream | Group::Generic => {
                false
            }
            Group::Json | Group::Bloom | Group::Search | Group::Suggestions | Group::Paged(_) => {
                false
            }
            Group::Scripting | Group::Server | Group::Connection => false,
            Group::Cluster | Group::Transactions | Group::PubSub => false,
        }
    }

    /// The position of the key at which the command stores a whole new value.
    fn stores_at(&self, args: &[&[u8]]) -> Option<usize> {
        let at = match (self.traits.payload, self.traits.work) {
            (Some(_), _) => self.sources(args).next(),
            (None, Some(_)) => self.overwritten(args),
            (None, None) => None,
        };
        at.filter(|at| *at < args.len())
    }
}
