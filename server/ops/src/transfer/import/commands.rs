//! Reads the commands of an append-only file, or of a part of one, and gathers them into batches.

use std::io::Read;
use std::sync::mpsc::SyncSender;

use anyhow::{Context, bail, ensure};
use bytes::{Buf, BytesMut};
use keyspace::rdb::NewerFeature;
use resp::{Limits, Request, RequestParser};
use state_machine::{Call, framing};
use storage::ids::DB_COUNT;
use storage::proto::store::JsonModule;

use super::BATCH_BYTES;
use crate::transfer::propagated;

/// The advice for a command that cannot be executed.
pub(super) const AS_KEYS: &str =
    "Have that server write its keys instead (SAVE), and import its dump.rdb";

/// The size of one read.
const CHUNK_BYTES: usize = 256 << 10;

/// Reads commands in order.
pub(super) struct Commands<R> {
    input: R,
    parser: RequestParser,
    buffer: BytesMut,
    /// The last command, which takes the first `taken` bytes of the buffer.
    request: Request,
    taken: usize,
    /// Where the buffer begins in the file.
    position: u64,
    /// The module of the server that wrote the file, if its base names the server.
    module: Option<JsonModule>,
}

/// What the next read found.
#[derive(Debug, PartialEq, Eq)]
enum NextInput {
    /// See [`Commands::args`].
    Command,
    /// The file ends in the middle of a command, as after a power cut.
    Cut,
    End,
}

impl<R: Read> Commands<R> {
    /// Reads an input that begins at `position` of its file.
    pub(super) fn new(input: R, position: u64, module: Option<JsonModule>) -> Self {
        Self {
            input,
            parser: RequestParser::new(Limits::default()),
            buffer: BytesMut::new(),
            request: Request::new(),
            taken: 0,
            position,
            module,
        }
    }

    /// Bytes of the file before the next command.
    fn position(&self) -> u64 {
        self.position + self.taken as u64
    }

    /// The command that was read last, its name first.
    fn args(&self) -> framing::Arguments<'_> {
        let mut args = self.request.args(&self.buffer);
        propagated::correct(&mut args, self.module);
        args
    }

    fn next(&mut self) -> anyhow::Result<NextInput> {
        let taken = std::mem::take(&mut self.taken);
        self.skip(taken);
        loop {
            if self.skip_note() {
                continue;
            }
            let is_note = self.buffer.starts_with(b"#");
            if !is_note && !self.buffer.is_empty() {
                if self.buffer[0] != b'*' {
                    bail!(
                        "no command begins at byte {}. redis-check-aof --fix cuts the file there",
                        self.position
                    );
                }
                let parsed = self.parser.parse(&self.buffer, &mut self.request);
                let parsed = parsed.map_err(|error| {
                    anyhow::anyhow!("the command at byte {}: {error}", self.position)
                })?;
                if let Some(bytes) = parsed {
                    self.taken = bytes;
                    return Ok(NextInput::Command);
                }
            }
            if !self.read_more()? {
                return Ok(match self.buffer.is_empty() {
                    true => NextInput::End,
                    false => NextInput::Cut,
                });
            }
        }
    }

    /// Passes over a line like `#TS:1628217470`, which tells when the next commands came.
    fn skip_note(&mut self) -> bool {
        if !self.buffer.starts_with(b"#") {
            return false;
        }
        let end = self.buffer.iter().position(|byte| *byte == b'\n');
        if let Some(end) = end {
            self.skip(end + 1);
        }
        end.is_some()
    }

    fn skip(&mut self, bytes: usize) {
        self.buffer.advance(bytes);
        self.position += bytes as u64;
    }

    fn read_more(&mut self) -> anyhow::Result<bool> {
        let known = self.buffer.len();
        self.buffer.resize(known + CHUNK_BYTES, 0);
        let read = self.input.read(&mut self.buffer[known..]);
        self.buffer
            .truncate(known + read.as_ref().copied().unwrap_or(0));
        Ok(read? > 0)
    }
}

/// A command of a transaction, and its offset in the file.
type QueuedImport = (u64, Vec<Vec<u8>>);

/// Commands that are executed together.
#[derive(Debug, Default)]
pub(super) struct CommandGroup {
    /// Their database.
    pub(super) db: u32,
    pub(super) commands: BytesMut,
    /// The file offset of each.
    pub(super) positions: Vec<u64>,
}

impl CommandGroup {
    fn push(&mut self, at: u64, args: &[&[u8]]) {
        framing::push(&mut self.commands, args);
        self.positions.push(at);
    }
}

/// The reading thread of a replay.
pub(super) struct Gatherer<R> {
    commands: Commands<R>,
    batches: SyncSender<CommandGroup>,
    batch: CommandGroup,
}

impl<R: Read> Gatherer<R> {
    pub(super) fn new(commands: Commands<R>, batches: SyncSender<CommandGroup>) -> Self {
        Self {
            commands,
            batches,
            batch: CommandGroup::default(),
        }
    }

    /// Reads the file to its end, or until the receiver is gone. Returns where the complete commands end. Only an unfinished command or
    /// transaction can follow.
    pub(super) fn run(mut self, is_last: bool) -> anyhow::Result<u64> {
        // Of a transaction that has not ended: where it begins, and its commands.
        let mut transaction: Option<(u64, Vec<QueuedImport>)> = None;
        loop {
            let at = self.commands.position();
            match self.commands.next()? {
                NextInput::Command => {}
                NextInput::Cut if !is_last => {
                    bail!("it ends in the middle of a command, and is not the last file")
                }
                NextInput::Cut | NextInput::End => break,
            }
            let args = self.commands.args();
            let is = |name: &[u8]| args[0].eq_ignore_ascii_case(name);
            if is(b"multi") {
                transaction = Some((at, Vec::new()));
            } else if is(b"exec") {
                for (at, command) in transaction.take().into_iter().flat_map(|(_, all)| all) {
                    let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
                    take(&mut self.batch, &self.batches, at, &args)?;
                }
            } else if let Some((_, commands)) = &mut transaction {
                commands.push((at, args.iter().map(|arg| arg.to_vec()).collect()));
            } else {
                take(&mut self.batch, &self.batches, at, &args)?;
            }
        }
        hand_over(&mut self.batch, &self.batches, 0)?;
        Ok(transaction.map_or(self.commands.position(), |(begun, _)| begun))
    }
}

/// Adds a command that is at offset `at` of its file.
fn take(
    batch: &mut CommandGroup,
    batches: &SyncSender<CommandGroup>,
    at: u64,
    args: &[&[u8]],
) -> anyhow::Result<()> {
    if args[0].eq_ignore_ascii_case(b"select") {
        let db = args
            .get(1)
            .and_then(|db| std::str::from_utf8(db).ok()?.parse().ok());
        let db = db.with_context(|| format!("the SELECT at byte {at} names no database"))?;
        if db >= u32::from(DB_COUNT) {
            bail!("the command at byte {at} selects database {db}; there are {DB_COUNT}");
        }
        return hand_over(batch, batches, db);
    }
    if let Some(feature) = NewerFeature::of_command(args) {
        bail!(
            "the command at byte {at}, {}: {}",
            args[0].escape_ascii(),
            feature.explain()
        );
    }
    let Some(call) = Call::find(args) else {
        bail!(
            "the command at byte {at}, {}, does not exist here: a module or a newer server has written it. {AS_KEYS}",
            args[0].escape_ascii()
        );
    };
    // Handlers rely on this check, and would ignore the extra option of a newer server.
    ensure!(
        call.command.spec.accepts(args.len()),
        "the command at byte {at} is {} with {} arguments, a form that does not exist here. {AS_KEYS}",
        args[0].escape_ascii(),
        args.len() - 1
    );
    batch.push(at, args);
    match batch.commands.len() < BATCH_BYTES {
        true => Ok(()),
        false => hand_over(batch, batches, batch.db),
    }
}

/// Passes the batch on, and begins one for `db`.
fn hand_over(
    batch: &mut CommandGroup,
    batches: &SyncSender<CommandGroup>,
    db: u32,
) -> anyhow::Result<()> {
    let next = CommandGroup {
        db,
        ..CommandGroup::default()
    };
    let batch = std::mem::replace(batch, next);
    if batch.positions.is_empty() {
        return Ok(());
    }
    let sent = batches.send(batch);
    sent.map_err(|_| anyhow::anyhow!("the thread that executes the commands has stopped"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(text: &[u8]) -> anyhow::Result<Vec<NextInput>> {
        let mut commands = Commands::new(text, 0, None);
        let mut all = Vec::new();
        loop {
            let next = commands.next()?;
            if next == NextInput::End {
                assert_eq!(commands.position(), text.len() as u64);
                return Ok(all);
            }
            if next == NextInput::Command {
                assert_eq!(commands.args().as_slice(), [b"PING"]);
            }
            let is_cut = next == NextInput::Cut;
            all.push(next);
            if is_cut {
                return Ok(all);
            }
        }
    }

    #[test]
    fn transactions_are_gathered_whole() {
        let mut text = Vec::new();
        for line in [
            "SELECT 3", "INCR a", "MULTI", "INCR a", "INCR a", "EXEC", "MULTI", "INCR a",
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            text.extend(format!("*{}\r\n", words.len()).into_bytes());
            for word in words {
                text.extend(format!("${}\r\n{word}\r\n", word.len()).into_bytes());
            }
        }
        let (batches, arriving) = std::sync::mpsc::sync_channel(4);
        let gatherer = Gatherer::new(Commands::new(text.as_slice(), 0, None), batches);
        let end = gatherer.run(true).expect("read") as usize;
        assert!(text[end..].starts_with(b"*1\r\n$5\r\nMULTI") && end > 60);
        let batch = arriving.recv().expect("one");
        assert_eq!((batch.db, batch.positions.len()), (3, 3));
        assert!(arriving.recv().is_err());
    }

    #[test]
    fn commands_annotations_and_a_truncated_tail_are_read() {
        let ping = || NextInput::Command;
        let text = b"*1\r\n$4\r\nPING\r\n#TS:1628217470\r\n*1\r\n$4\r\nPING\r\n";
        assert_eq!(all(text).expect("whole"), [ping(), ping()]);
        for end in text.len() - 13..text.len() {
            assert_eq!(
                all(&text[..end]).expect("cut"),
                [ping(), NextInput::Cut],
                "{end}"
            );
        }
        for wrong in [
            &b"*1\r\n$4\r\nPING\r\n\0\0\0"[..],
            b"PING\r\n",
            b"*1\r\n:4\r\n",
        ] {
            assert!(all(wrong).is_err());
        }
    }
}
