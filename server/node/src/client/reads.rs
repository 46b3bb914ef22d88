//! The leading reads of a pipeline. They run on the leader, and their replies go straight into the connection's buffer.

use base::insight::BatchKind;
use base::notify::tracking::TrackingClient;
use base::session::ReplyMode;
use bytes::BytesMut;
use machine::{Caller, Ran, Reach};
use resp::Writer;
use smallvec::smallvec;
use storage::dataset::{ColdKeys, UnreadKey, WARM_KEYS};

use super::dispatch::{Passed, Row};
use super::runner::{FLUSH_BYTES, PipelineRunner};
use crate::region::{CommandReader, OnDisk, ReadProof, Region};
use crate::store::unreadable;

/// Commands that run under one acquisition of the shared lock.
const READS_PER_LOCK: usize = 32;

/// The result of [`PipelineRunner::run_reads`].
pub(super) struct ReadProgress<'r, 'p> {
    /// The number of reads that were answered.
    pub(super) reads: usize,
    /// Left for `run_batch`: all of them if the proof has failed, or else those from the first real write on.
    pub(super) rest: Row<'r, 'p>,
    /// The next command needs all of this large collection, which is only on disk.
    pub(super) cold: Option<Box<UnreadKey>>,
    /// The first command of `rest` is a long read.
    pub(super) takes_long: bool,
}

/// The result of running reads, besides their replies.
#[derive(Default)]
struct RanReads {
    count: usize,
    /// The next one is a write that has something to change, takes long, or belongs to another Region.
    met_write: bool,
    /// The next one takes long.
    takes_long: bool,
    /// The position and text of each error reply.
    errors: Vec<(usize, Vec<u8>)>,
    /// The collection on disk that the next command needs.
    cold: Option<Box<UnreadKey>>,
}

impl<'c> PipelineRunner<'c> {
    /// The proof for [`Self::run_reads`] with `read-leases no`. [`ReadProof::Lease`] then fails, unless this node is the only voter.
    pub(super) async fn proof_without_lease(
        &self,
        region: &Region,
        first: &Passed<'_, '_>,
    ) -> ReadProof {
        if region.has_lease() || !region.has_leader_duties() {
            return ReadProof::Lease;
        }
        // The check of users has usually passed a barrier. In a sharded cluster, a pipeline's earlier commands may have run elsewhere since.
        let has_passed =
            !self.shared.regions.is_sharded() && region.has_passed_barrier_since(self.arrival.ns());
        // Other commands pass their barriers side by side, in a batch. But a script in a batch enters the log.
        match has_passed || (first.call().runs_script() && region.barrier().await.is_ok()) {
            true => ReadProof::Given,
            false => ReadProof::Lease,
        }
    }

    /// Runs `first`, which is at `from`, and the reads behind it.
    pub(super) fn run_reads(
        &mut self,
        region: &Region,
        proof: ReadProof,
        first: Passed<'c, 'c>,
        from: usize,
        on_disk: OnDisk<'_>,
    ) -> ReadProgress<'c, 'c> {
        let (mark, mut reads) = (self.out.len(), smallvec![first]);
        let proven = region.with_proof(proof, || {
            self.add_reads(&mut reads, from);
            let mut reader = self.reader(region, self.session.no_touch(), on_disk);
            (self.read_memory(region, &mut reader, &reads), reader)
        });
        let Some((ran, reader)) = proven else {
            self.out.truncate(mark);
            self.batch_stats.clear();
            return ReadProgress {
                reads: 0,
                rest: reads,
                cold: None,
                takes_long: false,
            };
        };
        let mut rest = Row::new();
        if ran.met_write {
            rest.extend(reads.drain(ran.count..));
        }
        reads.truncate(ran.count);
        for read in &reads {
            self.show(read.entry, &read.args);
        }
        reader.finish();
        for (nth, error) in ran.errors {
            let id = reads.get(nth).map(|read| read.entry.id);
            self.shared.store.stats.add_error(id, false, &error);
        }
        if !reads.is_empty() {
            let batch = self.batch_stats.stop_clock(BatchKind::Read);
            self.count_from(&batch, from);
        }
        self.settle_reply(mark);
        ReadProgress {
            reads: reads.len(),
            rest,
            cold: ran.cold,
            takes_long: ran.takes_long,
        }
    }

    /// The keys on disk that [`Self::run_reads`] will read.
    pub(super) fn cold_keys(
        &self,
        region: &Region,
        first: &Passed<'c, 'c>,
        from: usize,
    ) -> ColdKeys {
        let mut reads = smallvec![first.clone()];
        self.add_reads(&mut reads, from);
        region.cold_keys(self.session.db, reads.iter().map(Passed::call))
    }

    /// `reads` holds the read at `from`. Adds those after it, as many as run under one lock, and writes that may turn out to change nothing.
    fn add_reads(&self, reads: &mut Row<'c, 'c>, from: usize) {
        // A suppressed reply must be kept apart from the next one. And CLIENT CACHING applies to one command only.
        if !matches!(self.session.reply, ReplyMode::On | ReplyMode::Off)
            || self.session.tracks.has_chosen
        {
            return;
        }
        let behind = from + 1..self.pipeline.len().min(from + READS_PER_LOCK);
        reads.reserve_exact(behind.len());
        for at in behind {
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
    fn reader<'r>(
        &self,
        region: &'r Region,
        no_touch: bool,
        on_disk: OnDisk<'r>,
    ) -> CommandReader<'r> {
        let mut reader = CommandReader::new(region, self.session.db, no_touch, on_disk);
        reader.effects.caller = Caller::new(&self.shared.store.users, &self.session.login.user);
        reader
    }

    /// Runs reads on the Region's memory as it stands, until the replies should be sent or a write has something to change.
    fn read_memory(
        &mut self,
        region: &Region,
        reader: &mut CommandReader<'_>,
        reads: &[Passed<'_, '_>],
    ) -> RanReads {
        let shared = self.shared;
        reader.effects.may_defer = true;
        if self.session.tracks.keeps_copies() {
            reader.effects.keeper =
                TrackingClient::new(&shared.store.tracking, self.session.client.id);
        }
        let dataset = region.memory();
        let mut ran = RanReads::default();
        for (nth, read) in reads.iter().enumerate() {
            if nth % WARM_KEYS == 0 {
                reader.warm(&dataset, reads[nth..].iter().map(|read| &read.args[..]));
            }
            let before = self.out.len();
            if before >= FLUSH_BYTES {
                break;
            }
            if dataset.shard().is_sharded() {
                // A script must be tried as a read in its own Region. The caller ensures that only for the first command.
                if nth > 0 && read.call().runs_script() {
                    break;
                }
                if !Reach::of(read.call()).is_served_by(&dataset) {
                    ran.met_write = true;
                    break;
                }
            }
            // Only the first read may see data as of the fetch. Later reads must see the writes since then.
            reader.on_disk.as_of_fetch = nth == 0
                && !reader.on_disk.fetched.is_empty()
                && read.command.has_one_key(&read.args);
            let mut out = Writer::new(self.out, self.session.protocol);
            match reader
                .run(&dataset, read.call(), &mut out)
                .unwrap_or_else(unreadable)
            {
                Ran::Answered => ran.count += 1,
                ended @ (Ran::MustWrite | Ran::TakesLong) => {
                    if ended == Ran::MustWrite && read.call().runs_script() {
                        shared.known_scripts.note(read.args[1]);
                    }
                    ran.met_write = true;
                    ran.takes_long = ended == Ran::TakesLong;
                    break;
                }
                Ran::Needs(key) => {
                    ran.cold = Some(key);
                    break;
                }
            }
            self.batch_stats
                .push(read.entry.id, self.out.len() - before);
            if self.out[before..].starts_with(b"-") {
                ran.errors.push((nth, self.out[before..].to_vec()));
            }
        }
        ran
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
        let mut reader = self.reader(&region, true, OnDisk::REFUSED);
        let mut reply = BytesMut::new();
        let mut out = Writer::new(&mut reply, self.session.protocol);
        let dataset = region.memory();
        let ran = reader.run(&dataset, script.call(), &mut out);
        let is_quick = matches!(ran, Ok(Ran::Answered | Ran::MustWrite));
        if is_quick {
            shared.known_scripts.note(name);
        }
        is_quick
    }
}
