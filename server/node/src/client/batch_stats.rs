//! Measures a connection's commands, batch by batch, and reports them to [`base::stats`].

use std::cmp::Reverse;
use std::time::Duration;

use base::stats::hot::CommandUsage;
use base::stats::{
    BatchKind, BatchTime, CommandSample, ExecutedCommand, LatencyEvent, Stages, command_log,
};
use commands::spec::Flags;
use raftstore::clock::monotonic_ns;
use storage::proto::stats::{SlowCommand, WriteTimes};

use super::pipeline::RequestArgs;
use super::runner::PipelineRunner;
use crate::services::registry::{CommandHandler, RegistryEntry};

/// The most commands of one batch that enter the slow log, unless it logs all commands.
const MAX_SUSPECTS: usize = 4;

/// The most keys of one command that are counted for hot keys.
const MAX_KEYS: usize = 16;

/// The arguments of a batch's command, by its position.
type ArgsOf<'f, 'p> = &'f dyn Fn(usize) -> RequestArgs<'p>;

/// The length of a request in RESP.
pub(super) fn request_bytes(args: &[&[u8]]) -> usize {
    let header = |len: usize| len.max(1).ilog10() as usize + 4;
    let bulks = args.iter().map(|arg| header(arg.len()) + arg.len() + 2);
    header(args.len()) + bulks.sum::<usize>()
}

/// The batch that a connection is running.
#[derive(Default)]
pub struct BatchStats {
    /// A batch begins where the last one ended, so waiting for a leader or for the disk counts.
    pub(crate) started_ns: u64,
    commands: Vec<ExecutedCommand>,
    /// The total size of their replies.
    reply_bytes: usize,
}

impl BatchStats {
    /// Restarts the clock. The time until now counts for no command.
    #[inline]
    pub(crate) fn restart(&mut self) {
        self.started_ns = monotonic_ns();
    }

    /// Adds a command to the batch.
    #[inline]
    pub(crate) fn push(&mut self, id: usize, reply_bytes: usize) {
        self.commands.push(ExecutedCommand { id, reply_bytes });
        self.reply_bytes += reply_bytes;
    }

    /// Forgets the batch's commands, for example because they will run again.
    pub(crate) fn clear(&mut self) {
        self.commands.clear();
        self.reply_bytes = 0;
    }

    /// Stops the clock for this batch, and starts it for the next.
    #[inline]
    pub(crate) fn stop_clock(&mut self, kind: BatchKind) -> BatchTime {
        let started_ns = self.started_ns;
        self.restart();
        BatchTime {
            kind,
            took_ns: self.started_ns.saturating_sub(started_ns),
            ended_ns: self.started_ns,
        }
    }

    /// Stops the clock for a batch of data commands, and adds the times from its response.
    #[inline]
    pub(crate) fn stop_clock_for_batch(
        &mut self,
        reads_only: bool,
        times: Option<WriteTimes>,
    ) -> BatchTime {
        let started_ns = self.started_ns;
        let mut batch = self.stop_clock(if reads_only {
            BatchKind::Read
        } else {
            BatchKind::Other
        });
        if let Some(times) = times {
            batch.kind = BatchKind::Write(Stages::of(times, started_ns, batch.took_ns));
        }
        batch
    }

    /// Stops the clock for a blocking command. Only the write that ended its wait counts.
    pub(crate) fn stop_clock_for_wait(&mut self, times: Option<WriteTimes>) -> BatchTime {
        let mut batch = BatchTime {
            took_ns: 0,
            ..self.stop_clock(BatchKind::Other)
        };
        if let Some(times) = times {
            let stages_us =
                [0, times.append_us, times.replicate_us, times.apply_us, 0].map(u64::from);
            batch.took_ns = stages_us.iter().sum::<u64>() * 1000;
            batch.kind = BatchKind::Write(Stages(stages_us));
        }
        batch
    }
}

impl PipelineRunner<'_> {
    /// Adds a command to the batch, and counts its reply if that is an error.
    #[inline]
    pub(crate) fn push_reply(&mut self, id: usize, reply: &[u8]) {
        if reply.starts_with(b"-") {
            self.shared.store.counters.add_error(Some(id), false, reply);
        }
        self.batch_stats.push(id, reply.len());
    }

    /// Counts a batch whose commands stand in the pipeline from `from` on.
    #[inline]
    pub(crate) fn count_from(&mut self, batch: &BatchTime, from: usize) {
        let pipeline = self.pipeline;
        self.count(batch, pipeline.buffered(), &|nth| pipeline.args(from + nth));
    }

    /// Counts the commands that were pushed since the last call. No request among them is larger than `input_bytes`.
    pub(crate) fn count(&mut self, batch: &BatchTime, input_bytes: usize, args_of: ArgsOf<'_, '_>) {
        let Some(last) = self.batch_stats.commands.last() else {
            return;
        };
        let client = &self.session.client;
        client.note_command(last.id);
        client.traffic.commands.add(self.batch_stats.commands.len());
        let stats = &self.shared.store.stats;
        let samples = stats.counts.add(batch, &self.batch_stats.commands);
        if !samples.is_empty() || stats.recorder.is_active() {
            self.count_keys(batch, &samples, args_of);
        }
        if stats.slow_log.wants(batch.took_ns / 1000) {
            self.log_as_slow(batch, args_of);
        }
        if stats.large_requests.wants(input_bytes as u64)
            || stats
                .large_replies
                .wants(self.batch_stats.reply_bytes as u64)
        {
            self.log_as_large(batch, args_of);
        }
        if stats.events.is_spike(batch.took_ns) {
            let is_fast = (0..self.batch_stats.commands.len())
                .all(|nth| self.entry(nth).spec.flags.has(Flags::FAST));
            let event = if is_fast {
                LatencyEvent::FastCommand
            } else {
                LatencyEvent::Command
            };
            stats
                .events
                .record(event, Duration::from_nanos(batch.took_ns));
        }
        self.batch_stats.clear();
    }

    fn entry(&self, nth: usize) -> &RegistryEntry {
        &self.shared.registry.entries()[self.batch_stats.commands[nth].id]
    }

    /// The size of a command and its reply, in RESP.
    fn bytes(&self, nth: usize, args: &[&[u8]]) -> usize {
        request_bytes(args) + self.batch_stats.commands[nth].reply_bytes
    }

    #[cold]
    fn count_keys(&self, batch: &BatchTime, samples: &[CommandSample], args_of: ArgsOf<'_, '_>) {
        let (stats, commands) = (&self.shared.store.stats, self.batch_stats.commands.len());
        let executed_ns = match batch.kind {
            BatchKind::Write(stages) => stages.apply_us() * 1000,
            BatchKind::Read | BatchKind::Other => batch.took_ns,
        };
        let with_usage = |nth: usize, add: &dyn Fn(&CommandUsage<'_>)| {
            let (entry, args) = (self.entry(nth), args_of(nth));
            let most = if matches!(entry.runs, CommandHandler::Data(_)) {
                MAX_KEYS
            } else {
                0
            };
            let positions = entry.spec.keys.positions(&args).take(most);
            let keys: RequestArgs<'_> = positions.filter_map(|at| args.get(at).copied()).collect();
            add(&CommandUsage {
                keys: &keys,
                bytes: self.bytes(nth, &args) as u64,
                time_ns: executed_ns / commands as u64,
            });
        };
        if stats.recorder.is_active() {
            (0..commands).for_each(|nth| with_usage(nth, &|usage| stats.recorder.add(usage)));
        }
        if !samples.is_empty() {
            let program = self.program();
            for sample in samples {
                with_usage(sample.nth, &|usage| {
                    stats.hot.add(&program, usage, sample.weight)
                });
            }
        }
    }

    /// Identifies the client program by user, client name and host.
    fn program(&self) -> String {
        let client = &self.session.client;
        let host = client.address.host();
        format!(
            "user={} name={} host={host}",
            self.session.login.user.display_name(),
            client.names.read().name
        )
    }

    /// The positions of the commands that may enter a log.
    fn loggable(&self) -> impl Iterator<Item = usize> {
        (0..self.batch_stats.commands.len())
            .filter(|nth| !self.entry(*nth).spec.flags.has(Flags::SKIP_SLOWLOG))
    }

    #[cold]
    fn log_as_slow(&self, batch: &BatchTime, args_of: ArgsOf<'_, '_>) {
        let log = &self.shared.store.stats.slow_log;
        let mut logged: Vec<usize> = self.loggable().collect();
        if logged.len() > 1 && !log.wants(0) {
            logged = self.suspects(&logged, args_of);
        }
        for nth in logged {
            let command = self.describe(batch, nth, &args_of(nth));
            log.add(command.duration_us, command);
        }
    }

    #[cold]
    fn log_as_large(&self, batch: &BatchTime, args_of: ArgsOf<'_, '_>) {
        let stats = &self.shared.store.stats;
        for nth in self.loggable() {
            let args = args_of(nth);
            for (log, bytes) in [
                (&stats.large_requests, request_bytes(&args)),
                (
                    &stats.large_replies,
                    self.batch_stats.commands[nth].reply_bytes,
                ),
            ] {
                if log.wants(bytes as u64) {
                    log.add(bytes as u64, self.describe(batch, nth, &args));
                }
            }
        }
    }

    /// A command as the logs keep it.
    fn describe(&self, batch: &BatchTime, nth: usize, args: &[&[u8]]) -> SlowCommand {
        let client = &self.session.client;
        SlowCommand {
            duration_us: batch.took_ns / 1000,
            args: command_log::shortened(&Vec::from_iter(base::config::secrets::redacted(
                self.entry(nth).spec.name,
                args,
            ))),
            address: client.address.remote.clone(),
            client_name: client.names.read().name.clone(),
            user: self.session.login.user.display_name().into(),
            batch: self.batch_stats.commands.len() as u64,
            stages_us: match batch.kind {
                BatchKind::Write(stages) => stages.0.to_vec(),
                BatchKind::Read | BatchKind::Other => Vec::new(),
            },
            ..SlowCommand::default()
        }
    }

    /// Only a whole batch is timed. The suspects are the largest call of each command that can take long, or else the largest call.
    fn suspects(&self, positions: &[usize], args_of: ArgsOf<'_, '_>) -> Vec<usize> {
        let weigh = |&nth: &usize| {
            let args = args_of(nth);
            let takes_long = matches!(self.entry(nth).runs, CommandHandler::Data(command) if command.takes_long(&args));
            (Reverse((takes_long, self.bytes(nth, &args))), nth)
        };
        let mut weighed: Vec<_> = positions.iter().map(weigh).collect();
        weighed.sort_unstable();
        let mut suspects = Vec::new();
        for (Reverse((takes_long, _)), nth) in weighed {
            if suspects.len() >= if takes_long { MAX_SUSPECTS } else { 1 } {
                break;
            }
            if suspects
                .iter()
                .all(|&other| self.entry(other).id != self.entry(nth).id)
            {
                suspects.push(nth);
            }
        }
        suspects.sort_unstable();
        suspects
    }
}
