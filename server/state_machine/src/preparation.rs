//! Executes long writes speculatively, before their entries and without the lock. Large sources or a RESTORE payload make a write long.
//!
//! The leader does so before it proposes the request, so that only the sender waits. Other replicas do so just before they execute the
//! entry, so that their readers go on. Speculative results are optional: an entry has the same effect without them.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use commands::context::{ReadContext, WriteContext};
use commands::error::CommandError;
use commands::spec::DataHandler;
use commands::work;
use keyspace::dataset::{Dataset, SpeculativeResult, Txn, View};
use keyspace::skew::ClockSkew;
use keyspace::types::Limits;
use resp::{Protocol, Writer};
use storage::proto::command::{RaftCmdRequest, Request};

use crate::call::Call;
use crate::request::framing;
use crate::{Machine, began_ms, database, protocol};

/// Smaller payloads are decoded under the lock, in some milliseconds.
const LARGE_PAYLOAD_BYTES: usize = 128 << 10;

/// The most results held at once, each as large as a collection. Further long writes run in their entry. The steps of one command are
/// executed speculatively all or not at all. Payloads have no such limit: the size of the entry bounds them.
const MOST_SPECULATED: usize = 4;

/// Speculative results for the commands of some requests. Dropping them withdraws them, and may take long.
#[derive(Default)]
pub struct Prepared(Vec<Arc<SpeculativeResult>>);

impl Prepared {
    /// Whether all sources are unchanged since the speculative execution.
    pub fn is_current(&self, dataset: &Dataset) -> bool {
        self.0.iter().all(|it| dataset.is_current(it))
    }

    /// Whether the entry must have the seed that was given to [`Machine::prepare`].
    pub fn needs_seed(&self) -> bool {
        self.0.iter().any(|it| it.needs_seed())
    }
}

/// The keys that long writes read.
#[derive(Default)]
pub struct Sources(Vec<Box<[u8]>>);

impl Sources {
    /// True if there is no long write.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `key` is a source.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.0.iter().any(|it| **it == *key)
    }
}

/// Whether a request has a large payload.
pub fn has_large_payload(request: &Request) -> bool {
    request.commands.len() >= LARGE_PAYLOAD_BYTES
        && Call::any(request, |call| call.large_payload().is_some())
}

impl Machine {
    /// Whether [`Self::prepare`] may have anything to do. Takes no lock.
    #[inline]
    pub fn may_prepare(&self, request: &Request) -> bool {
        request.takes_long
            && request.primary.is_none()
            && (has_large_payload(request)
                || self.large_slots.is_any()
                    && Call::any(request, |call| call.may_be_long_write(self)))
    }

    /// The keys that the long writes of a request read.
    pub fn sources_of_long_writes(&self, request: &Request) -> storage::Result<Sources> {
        let dataset = self.dataset.read();
        let view = dataset.view(database(request.db)?, dataset.now_ms());
        let mut sources = Sources::default();
        for args in framing::iter(&request.commands) {
            let args = args?;
            let whole = Call::of(&args)?;
            for args in &whole.long_steps(&view) {
                let step = Call { args, ..whole };
                sources.0.extend(step.sources().map(Box::from));
            }
        }
        Ok(sources)
    }

    /// Adds the results for a request, as an entry with these limits and this seed would compute them now.
    pub fn prepare(
        &self,
        request: &Request,
        (limits, seed): (Limits, u64),
        prepared: &mut Prepared,
    ) -> storage::Result<()> {
        for args in framing::iter(&request.commands) {
            let args = args?;
            let call = Call::of(&args)?;
            if call.large_payload().is_some()
                || prepared.0.len() < MOST_SPECULATED && call.may_be_long_write(self)
            {
                let steps = {
                    let dataset = self.dataset.read();
                    call.long_steps(&dataset.view(database(request.db)?, dataset.now_ms()))
                };
                for args in &steps {
                    let speculative_result =
                        self.speculate(Call { args, ..call }, request, limits, seed)?;
                    prepared.0.extend(speculative_result);
                }
            }
        }
        Ok(())
    }

    /// Computes the results for the next entry.
    pub fn prepare_entry(&self, entry: &RaftCmdRequest) -> storage::Result<Prepared> {
        let mut prepared = Prepared::default();
        let header = entry.header.clone().unwrap_or_default();
        for request in entry.requests.iter().filter(|it| self.may_prepare(it)) {
            self.prepare(request, (Limits::of(&header), header.seed), &mut prepared)?;
        }
        Ok(prepared)
    }

    fn speculate(
        &self,
        call: Call<'_>,
        request: &Request,
        limits: Limits,
        seed: u64,
    ) -> storage::Result<Option<Arc<SpeculativeResult>>> {
        if call.command.traits.delivers && began_ms(request).is_none() {
            return Ok(None);
        }
        let db = database(request.db)?;
        let (Some(target), DataHandler::Write(handler)) = (
            call.command.target(call.args),
            call.command.handler.of(call.args),
        ) else {
            return Ok(None);
        };
        let sources: Vec<_> = call.sources().collect();
        let Some(speculation) = self.change().speculation(db, &sources, target)? else {
            return Ok(None);
        };
        let protocol = protocol(request.protocol);
        let delivery_ms = call.command.traits.delivers.then_some(request.began_ms);
        let preamble = work::preamble(protocol, delivery_ms);
        // A payload is too large to copy. Short words may come from a step, not from the request.
        let keep = |word: &[u8]| match word.len() >= LARGE_PAYLOAD_BYTES {
            true => request.commands.slice_ref(word),
            false => Bytes::copy_from_slice(word),
        };
        let mut words = vec![keep(&preamble)];
        words.extend(call.args.iter().copied().map(keep));
        speculation.run(words, limits, seed, |txn| {
            txn.set_delivery_ms(began_ms(request));
            let mut reply = BytesMut::new();
            let mut out = Writer::new(&mut reply, protocol);
            let mut context = WriteContext { txn, effects: None };
            match handler(&mut context, &mut call.cursor(), &mut out) {
                Ok(()) => Ok(Some(reply.freeze())),
                Err(CommandError::Reply(_)) => Ok(None),
                Err(CommandError::Storage(error)) => Err(error),
            }
        })
    }
}

impl<'a> Call<'a> {
    /// False if [`Self::is_long`] is certainly false. Takes no lock.
    #[inline]
    pub fn may_be_long(&self, machine: &Machine) -> bool {
        match self.writes() {
            true => self.may_be_long_write(machine),
            false => self.meets_large(machine),
        }
    }

    fn may_be_long_write(&self, machine: &Machine) -> bool {
        self.command.traits.work.is_some() && self.meets_large(machine)
    }

    fn meets_large(&self, machine: &Machine) -> bool {
        self.command.takes_long(self.args)
            && self.sources().any(|key| machine.large_slots.may_hold(key))
    }

    /// Whether the command, sent alone, would now run without the lock. The check counts as neither a use nor a lookup of keys.
    pub fn is_long(&self, view: View<'_>) -> bool {
        let DataHandler::Read(handler) = self.command.handler.of(self.args) else {
            return !self.long_steps(&view).is_empty();
        };
        let dataset = view.dataset();
        let values = self
            .keys()
            .filter_map(|key| dataset.resident(view.db(), key));
        if !dataset
            .work()
            .is_long(values.map(|value| value.all_work()).sum())
            || !self.command.stays_within_keys(self.args)
        {
            return false;
        }
        let view = view.without_touching().without_loading();
        let mut context = ReadContext::new(view, 0, ClockSkew::default());
        context.may_defer = true;
        let mut reply = BytesMut::new();
        let mut out = Writer::new(&mut reply, Protocol::Resp2);
        let has_run = handler(&context, &mut self.cursor(), &mut out).is_ok();
        context.view.forget_lookups();
        has_run && context.is_deferred()
    }

    /// The arguments of each long [step](commands::traits::Traits::steps) of a write that can be executed speculatively.
    fn long_steps(&self, view: &View<'_>) -> Vec<Vec<&'a [u8]>> {
        if let Some(payload) = self.large_payload() {
            return vec![work::restore_step(self.args[1], payload).to_vec()];
        }
        let is_long = |args: &[&[u8]]| self.command.is_long_write(view, args);
        let mut steps = self
            .command
            .traits
            .steps
            .map_or_else(Vec::new, |it| it(self.args));
        steps.retain(|args| is_long(args));
        steps.extend(is_long(self.args).then(|| self.args.to_vec()));
        steps
    }

    /// Installs the command's speculative result, and writes the reply. False if there is no such result.
    pub(crate) fn replay(&self, txn: &mut Txn<'_>, out: &mut Writer<'_>) -> storage::Result<bool> {
        let reply = work::replay(txn, self.args, out.protocol(), self.command.traits.delivers)?;
        if reply.is_some() {
            self.sources().for_each(|key| txn.count_use(key));
        }
        Ok(reply.map(|reply| out.raw(&reply)).is_some())
    }

    /// The keys that the speculative execution reads. The step that stores a payload reads no keys.
    fn sources(&self) -> impl Iterator<Item = &'a [u8]> {
        let (args, reads) = (self.args, self.command.traits.payload.is_none());
        let positions = self.command.sources(args).filter(move |_| reads);
        positions.filter_map(move |at| args.get(at).copied())
    }

    fn large_payload(&self) -> Option<&'a [u8]> {
        let payload = self.args.get(self.command.traits.payload?)?;
        (payload.len() >= LARGE_PAYLOAD_BYTES).then_some(payload)
    }
}

#[cfg(test)]
mod tests;
