//! The leading reads of a pipeline. They run on the leader, and their replies go straight into the connection's buffer.
//!
//! The first command that meets an [`Obstacle`] here is handed over as a batch.

use std::sync::Arc;

use base::notify::tracking::TrackingClient;
use base::session::ReplyMode;
use base::stats::BatchKind;
use keyspace::dataset::WARM_KEYS;
use resp::Writer;
use state_machine::{Caller, KeyReader, Ran, Reach};

use super::dispatch::{Passed, Row};
use super::runner::{FLUSH_BYTES, PipelineRunner};
use crate::region::obstacle::Obstacle;
use crate::region::replica::Replica;
use crate::region::{CommandReader, OnDisk, ReadProof, Region, prefetch};
use crate::store::unreadable;

/// Commands that run under one acquisition of the shared lock.
const READS_PER_LOCK: usize = 32;

/// From this pipeline length on, a write may get no *probe*: the check whether it would change anything.
const LONG_PIPELINE: usize = 8;

/// When the probes of a long pipeline have met a real write, this many long pipelines of the connection get none.
const UNPROBED_PIPELINES: u8 = 15;

/// The position and text of each error reply.
type Errors = Vec<(usize, Vec<u8>)>;

impl<'c> PipelineRunner<'c> {
    /// Runs `first`, which is at `at` and may only read, and the reads after it. The runner has begun at `from`. Returns the next position.
    #[inline]
    pub(super) async fn run_reads(
        &mut self,
        from: usize,
        mut at: usize,
        first: Passed<'c, 'c>,
    ) -> usize {
        let (shared, mut reads): (_, Row<'c, 'c>) = (self.shared, Row::from([first]));
        let Some(region) = shared.regions.of_call(reads[0].call()) else {
            return self.run_batch(at, &reads).await;
        };
        let region = &*region;
        if reads[0].counts_keys() {
            region.until_counts_are_exact().await;
        }
        let proof = match shared.store.read_leases.are_on() {
            true => ReadProof::Lease,
            false => Box::pin(self.proof_without_lease(region, &reads[0])).await,
        };
        if region.may_be_cold() && region.has_slow_disk() && proof.holds(region) {
            self.add_reads(&mut reads, at);
            let db = self.session.db;
            let name_keys = |keys: &mut KeyReader<'_>| {
                reads
                    .iter()
                    .for_each(|read| keys.read_call(db, read.call()));
            };
            let prefetched = Box::pin(prefetch::run(region, name_keys)).await;
            reads.truncate(1);
            if prefetched.is_err() {
                return self.run_batch(at, &reads).await;
            }
        }
        let is_long_probe = self.begins_long_probe(&reads[0], at);
        let (answered, obstacle) = self.read_at_once(region, proof, &mut reads, at);
        at += answered;
        match obstacle {
            None => at,
            Some(Obstacle::NoLease | Obstacle::Elsewhere | Obstacle::NeedsEntry) => {
                let is_script = reads[0].call().runs_script();
                if is_long_probe && (!is_script || matches!(obstacle, Some(Obstacle::NeedsEntry))) {
                    self.session.unprobed_pipelines = UNPROBED_PIPELINES;
                }
                self.run_batch(at, &reads[answered..]).await
            }
            Some(_) if at > from && self.flushes_first() => at,
            Some(_) => Box::pin(self.run_alone(at, &reads[answered])).await,
        }
    }

    /// Runs the blocking command `first`, which is at `at`, like any read if it only reads and its data is there. Returns the next position,
    /// which is `at` otherwise.
    pub(super) async fn run_ready_read(&mut self, at: usize, first: Passed<'c, 'c>) -> usize {
        let (shared, call) = (self.shared, first.call());
        if call.writes() || first.command.traits.cursor.is_some() {
            return at;
        }
        let Some(region) = shared.regions.of_call(call).filter(|it| !it.may_be_cold()) else {
            return at;
        };
        let proof = match shared.store.read_leases.are_on() {
            true => ReadProof::Lease,
            false => self.proof_without_lease(&region, &first).await,
        };
        at + self
            .read_at_once(&region, proof, &mut Row::from([first]), at)
            .0
    }

    /// Whether the request at `at` is a write with a probe, and begins a long pipeline. One real write among them needs an entry anyway.
    /// The run of a script as a read counts as its probe.
    #[inline]
    fn begins_long_probe(&self, first: &Passed<'_, '_>, at: usize) -> bool {
        let call = first.call();
        let is_known_script =
            || call.runs_script() && call.writes() && self.shared.known_scripts.has(first.args[1]);
        self.pipeline.len() - at >= LONG_PIPELINE && (call.probe().is_some() || is_known_script())
    }

    /// Whether a write goes to the log without its probe, because that has lately been in vain, or would block this thread with the disk.
    #[inline]
    pub(super) fn skips_probe(&mut self, first: &Passed<'_, '_>, at: usize) -> bool {
        if !self.begins_long_probe(first, at) {
            return false;
        }
        if self.session.unprobed_pipelines > 0 {
            self.session.unprobed_pipelines -= 1;
            return true;
        }
        let (regions, call) = (&self.shared.regions, first.call());
        let is_cold = |key| {
            regions
                .of_call(call)
                .is_some_and(|region| region.memory().is_cold(self.session.db, key))
        };
        regions.any(Region::may_be_cold) && !call.runs_script() && call.keys().any(is_cold)
    }

    /// The proof for [`Self::run_reads`] with `read-leases no`. [`ReadProof::Lease`] then fails, unless this node is the only voter.
    async fn proof_without_lease(&self, region: &Region, first: &Passed<'_, '_>) -> ReadProof {
        if region.has_lease() || !region.has_leader_duties() {
            return ReadProof::Lease;
        }
        // The check of users has usually passed a barrier. In a sharded cluster, a pipeline's earlier commands may have run elsewhere since.
        let has_passed =
            !self.shared.regions.is_sharded() && region.has_passed_barrier_since(self.arrival.ns());
        // Other commands pass their barriers side by side, in a batch. But a script in a batch enters the log.
        match has_passed || (first.call().runs_script() && region.read_barrier().await.is_ok()) {
            true => ReadProof::Given,
            false => ReadProof::Lease,
        }
    }

    /// Adds to the read at `from` those after it, and runs them. Returns how many are answered, and the obstacle of the next one.
    fn read_at_once(
        &mut self,
        region: &Arc<Region>,
        proof: ReadProof,
        reads: &mut Row<'c, 'c>,
        from: usize,
    ) -> (usize, Option<Obstacle>) {
        let (mark, mut errors) = (self.out.len(), Errors::new());
        let proven = proof.guard(region, || {
            self.add_reads(reads, from);
            let mut reader = self.reader(region);
            let ran = self.read_memory(region, &mut reader, reads, &mut errors);
            (ran, reader)
        });
        let Some(((answered, obstacle), reader)) = proven else {
            self.out.truncate(mark);
            self.batch_stats.clear();
            return (0, Some(Obstacle::NoLease));
        };
        for read in &reads[..answered] {
            self.show(read.entry, &read.args);
        }
        reader.finish(region);
        for (nth, error) in errors {
            let id = reads[nth].entry.id;
            self.shared
                .store
                .counters
                .add_error(Some(id), false, &error);
        }
        if answered > 0 {
            let batch = self.batch_stats.stop_clock(BatchKind::Read);
            self.count_from(&batch, from);
            self.settle_reply(mark);
        }
        (answered, obstacle)
    }

    /// `reads` holds the read at `from`. Adds those after it, as many as run under one lock, and writes that may turn out to change nothing.
    fn add_reads(&self, reads: &mut Row<'c, 'c>, from: usize) {
        // A suppressed reply must be kept apart from the next one. And CLIENT CACHING applies to one command only.
        if !matches!(self.session.reply, ReplyMode::On | ReplyMode::Off)
            || self.session.tracks.has_chosen
        {
            return;
        }
        let after = from + 1..self.pipeline.len().min(from + READS_PER_LOCK);
        reads.reserve_exact(after.len());
        for at in after {
            reads.push(reads[at - from - 1].name_only());
            let next = &mut reads[at - from];
            // A command that counts keys does not run together with reads, which may meet expired keys.
            if !self.pass_next(next, at)
                || next.must_write()
                || next.counts_keys()
                || next.timeout_ms().is_some()
            {
                reads.pop();
                break;
            }
        }
    }

    #[inline]
    pub(super) fn reader(&self, region: &Region) -> CommandReader<'static> {
        let (db, no_touch) = (self.session.db, self.session.no_touch());
        let mut reader = CommandReader::new(region, db, no_touch, OnDisk::REFUSED);
        reader.imports = self.session.imports();
        reader.effects.caller = Caller::new(&self.shared.store.users, &self.session.login.user);
        if self.shared.registry.has_renamed() {
            reader.effects.renames = self.shared.registry.renames().clone();
        }
        reader
    }

    /// Runs reads on the Region's memory as it stands, until the replies should be sent or one meets an obstacle.
    fn read_memory(
        &mut self,
        region: &Region,
        reader: &mut CommandReader<'_>,
        reads: &[Passed<'_, '_>],
        errors: &mut Errors,
    ) -> (usize, Option<Obstacle>) {
        let shared = self.shared;
        reader.effects.may_defer = true;
        if self.session.tracks.tracks_reads() {
            reader.effects.tracking_client =
                TrackingClient::new(&shared.store.tracking, self.session.client.id);
        }
        let dataset = region.memory();
        // Only the first command may be one that blocks.
        if reads[0].timeout_ms().is_some()
            && !reader
                .finds_data(&dataset, reads[0].call())
                .unwrap_or_else(unreadable)
        {
            return (0, None);
        }
        for (nth, read) in reads.iter().enumerate() {
            if nth % WARM_KEYS == 0 {
                reader.warm(&dataset, reads[nth..].iter().map(|read| &read.args[..]));
            }
            let before = self.out.len();
            if before >= FLUSH_BYTES {
                return (nth, None);
            }
            if dataset.shard().is_sharded() {
                // A script must be tried as a read in its own Region. The caller ensures that only for the first command.
                if nth > 0 && read.call().runs_script() {
                    return (nth, None);
                }
                if !Reach::of(read.call()).is_served_by(&dataset) {
                    return (nth, Some(Obstacle::Elsewhere));
                }
            }
            let out = &mut Writer::new(self.out, self.session.protocol);
            let ran = reader
                .run(&dataset, read.call(), out)
                .unwrap_or_else(unreadable);
            if !matches!(ran, Ran::Answered) {
                if ran == Ran::MustWrite && read.call().runs_script() {
                    shared.known_scripts.note(read.args[1]);
                }
                return (nth, Obstacle::of(ran, read.call()));
            }
            if state_machine::is_undone(&self.out[before..]) {
                self.out.truncate(before);
                return (nth, Some(Obstacle::Elsewhere));
            }
            self.batch_stats
                .push(read.entry.id, self.out.len() - before);
            if self.out[before..].starts_with(b"-") {
                errors.push((nth, self.out[before..].to_vec()));
            }
        }
        (reads.len(), None)
    }

    /// Whether a script quickly ends or begins to write. An unknown script is tried. The effects of the commands before it do not matter
    /// here.
    pub(super) fn is_quick(&self, script: &Passed<'_, '_>) -> bool {
        let (shared, name) = (self.shared, script.args[1]);
        if shared.known_scripts.has(name) {
            return true;
        }
        let Some(region) = shared.regions.of_call(script.call()) else {
            // A cross-Region script is not tried as a read. It ends at the limit of work.
            return shared.regions.crosses_regions(script.call());
        };
        let ran = self
            .reader(&region)
            .dry_run(&region.memory(), script.call());
        let is_quick = matches!(ran, Ok(Ran::Answered | Ran::MustWrite));
        if is_quick {
            shared.known_scripts.note(name);
        }
        is_quick
    }
}
