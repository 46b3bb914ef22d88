//! What a command costs the script that calls it, in Lua's steps. A step stands for 10 ns on a small server.
//!
//! A script in an entry is ended when its steps are used up, so every replica must count the same. A cost follows only from the arguments
//! and from what a client could find out about the data. It never depends on what is in memory, as [`super::work`] does. The figures are
//! part of [`storage::level::SCRIPT_WORK`]: other figures need a new level.
//!
//! | part | who counts it |
//! |---|---|
//! | the call, and the bytes and elements of its reply | the crate `lua` |
//! | the arguments | [`of_arguments`] |
//! | the search through a flat collection | [`DataCommand::estimate`], for every command on a collection |
//! | elements that are visited, and not answered | the same, by the row's [`Cost`] |
//! | a result that is stored | [`DataCommand::steps_taken`] |
//!
//! Removing elements costs nothing more: a script can only remove what was there, or what it has paid for.

mod candidates;
mod size;
mod visits;

use storage::dataset::View;
use storage::types::Limits;

use super::args::Args;
use super::error::{CommandError, CommandResult};
use super::sort;
use super::spec::{DataCommand, Flags, Group};
use super::work::{CountFn, Work};

pub(super) use size::string_bytes;
pub(super) use visits::{
    BYTES_COMBINED, bitcount, bitop, bitpos, compared_digest, copy, digest, dump, element_scan,
    key_scan, keys, lcs, linsert, lpos, lrem, xautoclaim, xpending,
};

/// Steps of a command with these arguments, the name first. An error reply means that the command fails, and costs nothing more.
pub type CostFn = fn(&View<'_>, &[&[u8]]) -> CommandResult<u64>;

/// What a command costs besides its arguments, its reply and what it stores.
#[derive(Clone, Copy, Debug)]
pub enum Cost {
    /// These steps.
    Fixed(u64),
    /// These steps for each argument.
    EachArgument(u64),
    /// It combines sets or sorted sets, and goes through these sources.
    Combines(Work),
    /// It searches for places, and looks at this many.
    Places(CountFn),
    /// It sorts this many elements.
    Sorts(CountFn),
    /// It may make a string much longer.
    Grows,
    /// As the function says.
    Of(CostFn),
}

/// Finding an entry in a node of a stream.
pub(super) const STEPS_OF_SEARCH: u64 = 800;

/// The same, as the cost of a command.
pub(super) const STREAM_SEARCH: Cost = Cost::Fixed(STEPS_OF_SEARCH);

/// The same for each argument, most of which are ids.
pub(super) const STREAM_SEARCHES: Cost = Cost::EachArgument(400);

/// Going through the registers of a HyperLogLog for each key.
pub(super) const STEPS_OF_REGISTERS: u64 = 6_000;

/// The same, as the cost of a command.
pub(super) const REGISTERS: Cost = Cost::EachArgument(STEPS_OF_REGISTERS);

/// The same twice, to write them back.
pub(super) const MERGED_REGISTERS: Cost = Cost::EachArgument(12_000);

/// Looking at a few windows of the keys.
pub(super) const RANDOM_KEY: Cost = Cost::Fixed(500);

/// Going through what watches the keys of two databases.
pub(super) const SWAP: Cost = Cost::Fixed(1_000);

/// Making the tables of a database anew.
pub(super) const FLUSH: Cost = Cost::Fixed(100_000);

/// Steps of an argument that is looked up, and of one that is written.
const ARGUMENT_READ: u64 = 10;
const ARGUMENT_WRITTEN: u64 = 50;

/// Bytes for one step: those that are hashed or compared, and those that are written, to the disk too.
const BYTES_READ: u64 = 128;
const BYTES_WRITTEN: u64 = 16;

/// The steps for the arguments of any command.
pub fn of_arguments(args: &[&[u8]], writes: bool) -> u64 {
    let (each, bytes_per_step) = match writes {
        true => (ARGUMENT_WRITTEN, BYTES_WRITTEN),
        false => (ARGUMENT_READ, BYTES_READ),
    };
    let args = args.iter().skip(1);
    args.map(|arg| each + arg.len() as u64 / bytes_per_step)
        .sum()
}

/// What is known of a command's cost before it runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Estimate {
    /// All but the steps for what it stores.
    pub steps: u64,
    /// Of the string that may grow.
    string_bytes: u64,
}

/// What follows for arguments, the name first. The lookups are no uses of keys, and count as neither hits nor misses.
impl DataCommand {
    /// Its cost on the data that it is about to meet.
    pub fn estimate(&self, mut view: View<'_>, args: &[&[u8]]) -> storage::Result<Estimate> {
        let mut estimate = Estimate {
            steps: of_arguments(args, self.spec.flags.has(Flags::WRITE)),
            string_bytes: 0,
        };
        let first = self.sources(args).next().filter(|at| *at < args.len());
        if let Some(at) = first
            && self.searches_collection()
        {
            // Each field, member or element that it names is searched for. Most come with a value or a score.
            let searches = ((args.len() - at) as u64 / 2).max(1);
            estimate.steps += searches * size::flat_search(&view, args[at])?;
        }
        let visited = match (self.traits.cost, first) {
            (Cost::Fixed(steps), _) => Ok(steps),
            (Cost::EachArgument(steps), _) => Ok(steps * (args.len() as u64 - 1)),
            (Cost::Of(cost), _) => cost(&view, args),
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
                visits::places(&view, args[at], count, Args::behind(args, at))
            }
            (Cost::Sorts(count), Some(at)) => {
                let lookups = sort::key_lookups(args);
                visits::sorting(&view, args[at], count, Args::behind(args, at), lookups)
            }
            (Cost::Grows | Cost::Places(_) | Cost::Sorts(_), None) => Ok(0),
        };
        view.forget_lookups();
        match visited {
            Ok(steps) => estimate.steps = estimate.steps.saturating_add(steps),
            Err(CommandError::Reply(_)) => {}
            Err(CommandError::Storage(error)) => return Err(error),
        }
        Ok(estimate)
    }

    /// All its steps, now that it has given `reply`.
    pub fn steps_taken(
        &self,
        estimate: Estimate,
        view: &View<'_>,
        args: &[&[u8]],
        reply: &[u8],
    ) -> storage::Result<u64> {
        let stored = match (self.traits.cost, self.stores_at(args)) {
            _ if reply.starts_with(b"-") => 0,
            (Cost::Grows, _) => {
                let bytes = size::string_bytes(view, args[1])?;
                bytes.saturating_sub(estimate.string_bytes) / BYTES_READ
            }
            (_, Some(at)) => visits::storing(view, args[at])?,
            (_, None) => 0,
        };
        view.forget_lookups();
        Ok(estimate.steps.saturating_add(stored))
    }

    fn searches_collection(&self) -> bool {
        match self.spec.group {
            Group::Hash | Group::List | Group::Set | Group::SortedSet | Group::Geo => true,
            Group::String | Group::Bitmap | Group::HyperLogLog | Group::Stream | Group::Generic => {
                false
            }
            Group::Json | Group::Bloom => false,
            Group::Scripting | Group::Server | Group::Connection => false,
            Group::Cluster | Group::Transactions | Group::PubSub => false,
        }
    }

    /// The position of the key at which it builds a whole value.
    fn stores_at(&self, args: &[&[u8]]) -> Option<usize> {
        let at = match (self.traits.payload, self.traits.work) {
            (Some(_), _) => self.sources(args).next(),
            (None, Some(_)) => self.overwritten(args),
            (None, None) => None,
        };
        at.filter(|at| *at < args.len())
    }
}
