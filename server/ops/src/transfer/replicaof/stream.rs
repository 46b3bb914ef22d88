//! Follows the primary's stream of writes. The writes that arrive while one replication entry is in flight form the next entry, up to
//! the last complete transaction.
//!
//! An offset is acknowledged only when its entry is committed. So WAIT at the primary means that a majority here has the write.
//! Nothing is skipped: the stream is [`Stuck`] before a write that cannot be executed.

use std::time::{Duration, Instant};

use anyhow::{anyhow, bail, ensure};
use bytes::{Buf, Bytes, BytesMut};
use keyspace::rdb::NewerFeature;
use os::outbound::Outbound;
use resp::{Limits, Request, RequestParser};
use state_machine::{Call, Replicated, framing};
use storage::level::{self, Level};
use storage::proto::store::StreamPosition;

use super::entries::EntryProposer;
use super::precheck::Precheck;
use super::{Stuck, json};
use crate::transfer::propagated;

/// Stream bytes per entry. Readers wait while the entry is applied.
const ENTRY_BYTES: usize = 512 << 10;

/// The interval of acknowledgements while nothing arrives. A diskless primary starts its stream only after one.
const ACK_INTERVAL: Duration = Duration::from_millis(200);

/// Commands that are skipped if a cluster's master sends them. [Functions](super::functions) are copied separately, scripts not at all.
const OF_CATALOG: &[&str] = &["FUNCTION", "SCRIPT"];

/// Commands that a master sends only while it gets or loses slots.
const OF_SLOT_MOVES: &[&str] = &["RESTORE-ASKING", "CLUSTER", "TRIMSLOTS"];

/// The kind of heartbeat that this replica sends to the primary.
#[derive(Clone, Copy)]
pub(super) enum KeepAlive {
    /// REPLCONF ACK.
    Acknowledgement,
    /// An empty line, for a primary that lacks REPLCONF and would hang up on it.
    EmptyLine,
}

/// Follows the stream from `executed` on, until something fails.
pub(super) fn run(
    server: &mut Outbound<'_>,
    entries: &mut EntryProposer<'_>,
    mut executed: StreamPosition,
    keep_alive: KeepAlive,
    timeout: Duration,
    is_wanted: &dyn Fn() -> bool,
) -> anyhow::Result<!> {
    let mut splitter = Splitter::new(executed.clone());
    splitter.is_of_cluster = entries.primary.is_of_cluster();
    let (mut heard, mut acknowledged) = (Instant::now(), None::<Instant>);
    loop {
        splitter.level = entries.level();
        let split = splitter.split();
        // The first entry records that the link is up.
        let has_news = splitter.whole.offset > executed.offset || acknowledged.is_none();
        if has_news {
            let (commands, starts) = splitter.take_whole();
            let end = splitter.whole.clone();
            entries.stream(executed.db, commands, &starts, end)?;
            executed.clone_from(&splitter.whole);
        }
        split.map_err(Stuck::at)?;
        if has_news || acknowledged.is_some_and(|at| at.elapsed() >= ACK_INTERVAL) {
            // A broken connection is noticed later, once all its received bytes are read.
            let _ = match keep_alive {
                KeepAlive::Acknowledgement => {
                    server.send(&["REPLCONF", "ACK", &executed.offset.to_string()])
                }
                KeepAlive::EmptyLine => server.send_bytes(b"\n"),
            };
            acknowledged = Some(Instant::now());
        }
        if server.receive(&mut splitter.input, ENTRY_BYTES)? > 0 {
            heard = Instant::now();
        }
        ensure!(
            heard.elapsed() < timeout,
            "the primary has been silent for longer than repl-timeout"
        );
        ensure!(
            entries.are_wanted() && is_wanted(),
            "another link has taken over"
        );
    }
}

/// Splits the stream into commands for the log.
struct Splitter {
    input: BytesMut,
    parser: RequestParser,
    request: Request,
    commands: BytesMut,
    /// The stream offset at which each of `commands` begins.
    starts: Vec<u64>,
    /// The position after the last parsed command.
    parsed: StreamPosition,
    /// The position after the last command outside a transaction, and the length of `commands` up to there.
    whole: StreamPosition,
    whole_bytes: usize,
    in_transaction: bool,
    /// See [`EntryProposer::level`].
    level: Level,
    precheck: Precheck,
    is_of_cluster: bool,
}

impl Splitter {
    fn new(position: StreamPosition) -> Self {
        let limits = Limits {
            max_bulk_len: framing::MAX_BYTES,
            ..Limits::default()
        };
        Self {
            input: BytesMut::new(),
            parser: RequestParser::new(limits),
            request: Request::new(),
            commands: BytesMut::new(),
            starts: Vec::new(),
            parsed: position.clone(),
            whole: position,
            whole_bytes: 0,
            in_transaction: false,
            level: level::PREVIOUS,
            precheck: Precheck::default(),
            is_of_cluster: false,
        }
    }

    /// Takes all complete commands from the input. Fails before a command that cannot be executed: none is skipped.
    fn split(&mut self) -> anyhow::Result<()> {
        loop {
            let parsed = self.parser.parse(&self.input, &mut self.request);
            let Some(len) = parsed.map_err(|error| {
                anyhow!("the primary's replication stream is malformed: {error}")
            })?
            else {
                return Ok(());
            };
            let before = self.commands.len();
            self.add_request()?;
            if self.commands.len() > before {
                self.starts.push(self.parsed.offset);
            }
            self.input.advance(len);
            self.parsed.offset += len as u64;
            if !self.in_transaction {
                (self.whole.offset, self.whole.db) = (self.parsed.offset, self.parsed.db);
                self.whole_bytes = self.commands.len();
            }
        }
    }

    fn add_request(&mut self) -> anyhow::Result<()> {
        let mut args = self.request.args(&self.input);
        propagated::correct(&mut args, self.parsed.json_module);
        // Redis may send its commands for search with the underscore of an internal command.
        if let Some(name) = args.first_mut().filter(|it| {
            it.get(..4)
                .is_some_and(|it| it.eq_ignore_ascii_case(b"_FT."))
        }) {
            *name = &name[1..];
        }
        let Some(name) = args.first() else {
            return Ok(());
        };
        let is_among = |names: &[&str]| {
            self.is_of_cluster
                && names
                    .iter()
                    .any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
        };
        if is_among(OF_CATALOG) {
            return Ok(());
        }
        ensure!(
            !is_among(OF_SLOT_MOVES),
            "the source moves slots, as its command {} shows",
            name.escape_ascii()
        );
        if let Some(feature) = NewerFeature::of_command(&args) {
            bail!(
                "the primary has sent {}: {}",
                name.escape_ascii(),
                feature.explain()
            );
        }
        if let Some(command) = Replicated::of(&args) {
            if let Replicated::Data(call) = &command {
                json::check(call, self.parsed.json_module, self.level)?;
            }
            match command {
                Replicated::Select(db) => self.parsed.db = db.get().into(),
                Replicated::Data(call) if call.command.needs_level(&args) > self.level => bail!(
                    "the primary has sent {}, which needs a version that not all nodes here run yet",
                    name.escape_ascii()
                ),
                // An entry cannot roll back the first half of a transaction.
                Replicated::Data(call) if self.in_transaction => {
                    self.precheck.check(&call, self.parsed.db)?;
                }
                Replicated::Data(_) | Replicated::Publish(..) => {}
            }
            framing::push(&mut self.commands, &args);
            ensure!(
                self.commands.len() <= framing::MAX_BYTES,
                "a transaction is larger than 1 GB"
            );
            return Ok(());
        }
        match &name.to_ascii_uppercase()[..] {
            mark @ (b"MULTI" | b"EXEC") => {
                self.in_transaction = mark == b"MULTI";
                framing::push(&mut self.commands, &[mark]);
            }
            b"PING" | b"REPLCONF" => {}
            b"SELECT" => bail!("the primary writes to a database above 15"),
            name if Call::find(&args).is_some() => bail!(
                "the primary has sent {} with {} arguments, a form that does not exist here",
                name.escape_ascii(),
                args.len() - 1
            ),
            name => bail!(
                "the primary has sent {}, which does not exist here",
                name.escape_ascii()
            ),
        }
        Ok(())
    }

    /// The commands up to [`Self::whole`], and their offsets.
    fn take_whole(&mut self) -> (Bytes, Vec<u64>) {
        let count = self.starts.partition_point(|it| *it < self.whole.offset);
        let commands = self
            .commands
            .split_to(std::mem::take(&mut self.whole_bytes));
        (commands.freeze(), self.starts.drain(..count).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds commands byte by byte. Returns the number of complete commands, and the position after them.
    fn feed(splitter: &mut Splitter, commands: &[&str]) -> anyhow::Result<(usize, u64, u32)> {
        let mut bytes = BytesMut::new();
        for command in commands {
            resp::encode_command(&command.split(' ').collect::<Vec<_>>(), &mut bytes);
        }
        for byte in bytes {
            splitter.input.extend_from_slice(&[byte]);
            splitter.split()?;
        }
        Ok((
            framing::iter(&splitter.take_whole().0).count(),
            splitter.whole.offset,
            splitter.whole.db,
        ))
    }

    #[test]
    fn the_position_is_never_inside_a_transaction_or_after_an_unknown_command() {
        let splitter = &mut Splitter::new(StreamPosition::default());
        let begun = feed(splitter, &["PING", "DEL a", "MULTI", "SELECT 3", "DEL b"]);
        assert_eq!(begun.ok(), Some((1, 34, 0)));
        assert_eq!(feed(splitter, &["EXEC"]).ok(), Some((4, 106, 3)));
        let error = feed(splitter, &["GRAPH.QUERY a"]).expect_err("unknown");
        assert!(error.to_string().contains("GRAPH.QUERY"));
        assert_eq!(splitter.whole.offset, 106);
    }

    #[test]
    fn changes_of_indexes_are_followed_unless_their_schema_is_refused() {
        let splitter = &mut Splitter::new(StreamPosition::default());
        let changes = [
            "MULTI",
            "_FT._CREATEIFNX i SCHEMA a TAG",
            "FT._ALTERIFNX i SCHEMA ADD b TEXT",
            "FT._ALIASADDIFNX j i",
            "FT._DROPINDEXIFX i _FORCEKEEPDOCS",
            "EXEC",
        ];
        assert_eq!(feed(splitter, &changes).expect("followed").0, 6);
        let error = feed(
            splitter,
            &["MULTI", "FT._CREATEIFNX i TEMPORARY 9 SCHEMA a TAG"],
        )
        .expect_err("refused");
        assert!(error.to_string().contains("TEMPORARY"), "{error}");
    }

    #[test]
    fn changes_of_words_are_followed_in_any_spelling() {
        let splitter = &mut Splitter::new(StreamPosition::default());
        let changes = [
            "MULTI",
            "_ft.synupdate i g SKIPINITIALSCAN a b",
            "_FT.DICTADD d a",
            "ft.dictdel d a",
            "_FT.ALIASUPDATE j i",
            "FT.SUGADD s a 1 INCR",
            "FT.SUGDEL s a",
            "FT._DROPIFX i KEEPDOCS",
            "EXEC",
        ];
        assert_eq!(feed(splitter, &changes).expect("followed").0, changes.len());
    }

    #[test]
    fn a_write_that_some_nodes_cannot_execute_ends_the_stream() {
        for command in ["BF.ADD f a", "RESTORE f 0 \x07"] {
            let at = |level| {
                let splitter = &mut Splitter::new(StreamPosition::default());
                splitter.level = level;
                feed(splitter, &[command]).map_err(|error| error.to_string())
            };
            assert!(at(level::TRANSACTIONS).is_err_and(|error| error.contains("not all nodes")));
            assert!(at(level::REDIS_8).is_ok_and(|(commands, ..)| commands == 1));
        }
    }
}
