//! The reading thread of an import: turns the keys of a file into batches of commands.

use std::collections::BTreeSet;
use std::io::BufRead;

use anyhow::bail;
use bytes::BytesMut;
use commands::suggestions::add_on_any_version;
use keyspace::rdb::file::{FileKey, FilePart, FileReader};
use keyspace::rdb::{self, Bitmap, ExpiringField, Value};
use keyspace::types::Kind;
use keyspace::types::bloom::WholeBloom;
use keyspace::types::json::ALTERED;
use keyspace::types::paged::Format;
use keyspace::types::relations::Relations;
use keyspace::types::stream::{StreamId, StreamRef};
use keyspace::types::suggestions::DecodedSuggestion;
use node::region::batch;
use node::services::imports::ImportTotals;
use state_machine::framing;
use storage::ids::DB_COUNT;

use crate::transfer::propagated;
use storage::level;
use tokio::sync::mpsc;

use super::unreadable::Unreadable;
use super::{BATCH_BYTES, ImportBatch};

/// Elements of a large value that one command takes.
const ELEMENTS: usize = 1024;

/// The most bytes of a value that one command sets.
const MOST_IN_ONE: usize = 1 << 20;

/// The most strings in one MSET. More would not be faster.
const STRINGS: usize = 64;

/// Describes the value of a key that does not decode.
fn undecodable(key: &FileKey) -> String {
    match key.module_type() {
        Some(name) => format!("a value of the module {name} that is damaged or beyond the limits"),
        None => "a damaged value".to_owned(),
    }
}

impl ImportBatch {
    fn new(db: u32) -> Self {
        Self {
            db,
            commands: BytesMut::with_capacity(BATCH_BYTES + BATCH_BYTES / 4),
            keys: 0,
            goes_on: false,
            needs_level: level::PREVIOUS,
            position: 0,
        }
    }

    fn push(&mut self, args: &[&[u8]]) {
        framing::push(&mut self.commands, args);
        self.needs_level = self.needs_level.max(batch::needs_level(args));
    }
}

/// The reading thread.
pub(crate) struct ImportReader {
    batches: mpsc::Sender<ImportBatch>,
    batch: ImportBatch,
    /// Keys and values of strings for one command.
    strings: Vec<Vec<u8>>,
    /// The size of `strings`.
    strings_bytes: usize,
    totals: ImportTotals,
    /// Unix time: what has expired by then is left out.
    now_ms: u64,
    others: ExistingKeys,
    /// The feed was made by [`Self::of_copy`].
    is_copy: bool,
    unreadable: Unreadable,
    /// A slice of the present key was damaged.
    skips_slices: bool,
    /// The kinds of content that were skipped. The log names each kind once.
    skipped: BTreeSet<&'static str>,
}

/// How the import treats existing keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExistingKeys {
    /// There are no keys, and no other writers.
    None,
    /// The file's keys replace them.
    Replaced,
    /// They stay. A key of the same name ends the import.
    Kept,
}

impl ImportReader {
    /// Hands commands to `batches`, for keys that have not expired at `now_ms`.
    pub(super) fn new(
        batches: mpsc::Sender<ImportBatch>,
        now_ms: u64,
        others: ExistingKeys,
        unreadable: Unreadable,
    ) -> Self {
        Self {
            batches,
            batch: ImportBatch::new(0),
            strings: Vec::new(),
            strings_bytes: 0,
            totals: ImportTotals::default(),
            now_ms,
            others,
            is_copy: false,
            unreadable,
            skips_slices: false,
            skipped: BTreeSet::new(),
        }
    }

    /// For the copy of a primary: into empty databases, expired keys included.
    pub(crate) fn of_copy(batches: mpsc::Sender<ImportBatch>, skip_unreadable: bool) -> Self {
        Self {
            is_copy: true,
            ..Self::new(
                batches,
                0,
                ExistingKeys::None,
                Unreadable::new(skip_unreadable),
            )
        }
    }

    /// Reads the file to its end, or until the receiver is gone.
    pub(super) fn run<R: BufRead>(
        mut self,
        reader: &mut FileReader<R>,
    ) -> anyhow::Result<ImportTotals> {
        while let Some(part) = reader.next_part()? {
            if self.part(part)?.is_none() {
                // The other end has given up, and knows why.
                return Ok(self.totals);
            }
            self.reach(reader.position());
        }
        self.end()
    }

    /// Hands over a part of a file; `None` when the receiver is gone.
    pub(crate) fn part(&mut self, part: FilePart) -> anyhow::Result<Option<()>> {
        match part {
            // The import will fail: skip good keys.
            FilePart::Key(_) if self.unreadable.ends_import() => {}
            FilePart::Unreadable(key, what) => self.unreadable.meet(&key, what),
            FilePart::Key(key) => return self.key(&key),
            FilePart::Function(source) => self.function(&source),
            FilePart::Skipped(what) => {
                self.totals.skipped += 1;
                if self.skipped.insert(what) {
                    tracing::warn!("import: skipping {what}");
                }
            }
            FilePart::Aux(name, value) => {
                tracing::debug!("import: {} {}", name.escape_ascii(), value.escape_ascii());
            }
            FilePart::Sizes(..) => {}
        }
        Ok(Some(()))
    }

    /// Records that the file has been read up to `position`.
    pub(crate) fn reach(&mut self, position: u64) {
        self.batch.position = position;
    }

    /// After the last key.
    pub(crate) fn end(mut self) -> anyhow::Result<ImportTotals> {
        self.totals.unreadable = self.unreadable.settle()?;
        let _ = self.hand_over(0, false);
        Ok(self.totals)
    }

    pub(super) fn function(&mut self, source: &[u8]) {
        let mut args: Vec<&[u8]> = vec![b"FUNCTION", b"LOAD"];
        if self.others == ExistingKeys::Replaced {
            args.push(b"REPLACE");
        }
        args.push(source);
        self.batch.push(&args);
    }

    /// Hands over a key, or a slice of one; `None` when the receiver is gone.
    pub(super) fn key(&mut self, key: &FileKey) -> anyhow::Result<Option<()>> {
        let taken = self.value(key)?;
        if key.is_blessed && key.is_last && !self.skips_slices && !self.has_expired(key) {
            self.set_strings();
            self.batch.push(&[b"BLESS", b"SET", &key.key, b"NO-EVICT"]);
        }
        Ok(taken)
    }

    fn has_expired(&self, key: &FileKey) -> bool {
        key.expire_at_ms.is_some_and(|at_ms| at_ms <= self.now_ms)
    }

    fn value(&mut self, key: &FileKey) -> anyhow::Result<Option<()>> {
        let name = key.key.escape_ascii();
        if key.db >= u64::from(DB_COUNT) {
            bail!(
                "key \"{name}\" is in database {}; there are {DB_COUNT}",
                key.db
            );
        }
        let db = key.db as u32;
        if self.has_expired(key) {
            self.totals.expired += u64::from(key.is_first);
            return Ok(Some(()));
        }
        if self.batch.db != db && self.hand_over(db, false).is_none() {
            return Ok(None);
        }
        self.check_json(key)?;
        if key.is_first {
            self.skips_slices = false;
            self.totals.keys += 1;
            self.batch.keys += 1;
        } else if self.skips_slices {
            return Ok(Some(()));
        }
        let is_small = key.is_first && key.is_last && key.encoded_bytes() < MOST_IN_ONE;
        match is_small.then(|| key.plain_value()).flatten() {
            Some(Value::String(value)) => return Ok(self.string(key, value)),
            Some(Value::Hash(fields)) if self.others == ExistingKeys::None => {
                return Ok(self.hash(key, &fields));
            }
            _ => {}
        }
        let loses_links = key
            .module_type()
            .and_then(Relations::unlinked_by_restore)
            .is_some();
        if is_small && key.has_payload() && !loses_links && !self.is_damaged(key) {
            self.restore(key);
            return Ok(self.hand_over_if_full(false));
        }
        match key.value() {
            Ok(value) => Ok(self.large(key, &value)),
            Err(_) => {
                self.totals.keys -= 1;
                self.batch.keys = self.batch.keys.saturating_sub(1);
                self.unreadable.meet(&key.key, undecodable(key));
                self.skips_slices = true;
                // Earlier slices must not be mistaken for the whole value.
                Ok(if key.is_first {
                    Some(())
                } else {
                    self.grow(&key.key, b"DEL", &[])
                })
            }
        }
    }

    /// A document that would be altered ends a copy, and is named in the log of an import.
    fn check_json(&self, key: &FileKey) -> anyhow::Result<()> {
        let is_json = key
            .module_type()
            .is_some_and(|it| Kind::Json.module_types().contains(&it));
        if is_json && matches!(key.value(), Ok(Value::Json(root)) if root.is_altered()) {
            let name = key.key.escape_ascii();
            if self.is_copy {
                bail!("the JSON document \"{name}\" has {ALTERED}");
            }
            tracing::warn!(
                "import: the JSON document \"{name}\" is altered, because it has {ALTERED}"
            );
        }
        Ok(())
    }

    /// Whether a value does not decode. Checked only if such keys are skipped; otherwise RESTORE detects the damage.
    fn is_damaged(&self, key: &FileKey) -> bool {
        self.unreadable.are_left_out() && key.value().is_err()
    }

    /// A string. Many that never expire are set by one command.
    fn string(&mut self, key: &FileKey, value: Vec<u8>) -> Option<()> {
        if let Some(at_ms) = key.expire_at_ms {
            let at_ms = at_ms.to_string();
            let args: [&[u8]; 6] = [b"SET", &key.key, &value, b"PXAT", at_ms.as_bytes(), b"NX"];
            let kept = usize::from(self.others == ExistingKeys::Kept);
            self.batch.push(&args[..5 + kept]);
            return self.hand_over_if_full(false);
        }
        self.strings_bytes += key.key.len() + value.len();
        self.strings.extend([key.key.clone(), value]);
        if self.strings.len() < 2 * STRINGS && self.strings_bytes < BATCH_BYTES {
            return Some(());
        }
        self.set_strings();
        self.hand_over_if_full(false)
    }

    fn set_strings(&mut self) {
        if self.strings.is_empty() {
            return;
        }
        let command: &[u8] = match self.others {
            ExistingKeys::Kept => b"MSETNX",
            ExistingKeys::None | ExistingKeys::Replaced => b"MSET",
        };
        let args: Vec<&[u8]> = std::iter::once(command)
            .chain(self.strings.iter().map(Vec::as_slice))
            .collect();
        self.batch.push(&args);
        self.strings.clear();
        self.strings_bytes = 0;
    }

    /// A hash whose key does not exist yet. With RESTORE, the thread that executes all commands would have to parse its payload.
    fn hash(&mut self, key: &FileKey, fields: &[ExpiringField]) -> Option<()> {
        let command: [&[u8]; 2] = [b"HSET", &key.key];
        let fields = fields.iter();
        let fields = fields.flat_map(|(field, value, _)| [field.as_slice(), value]);
        let args: Vec<&[u8]> = command.into_iter().chain(fields).collect();
        self.batch.push(&args);
        if let Some(at_ms) = key.expire_at_ms {
            let at_ms = at_ms.to_string();
            self.batch.push(&[b"PEXPIREAT", &key.key, at_ms.as_bytes()]);
        }
        self.hand_over_if_full(false)
    }

    /// One command for the whole key.
    fn restore(&mut self, key: &FileKey) {
        self.restore_payload(key, &key.payload(), key.expire_at_ms);
    }

    fn restore_payload(&mut self, key: &FileKey, payload: &[u8], expire_at_ms: Option<u64>) {
        let ttl = expire_at_ms.unwrap_or(0).to_string();
        let frequency = key.frequency.map(|frequency| frequency.to_string());
        let idle = key.idle_seconds.map(|seconds| seconds.to_string());
        let mut args: Vec<&[u8]> = vec![b"RESTORE", &key.key, ttl.as_bytes(), payload, b"ABSTTL"];
        if self.others == ExistingKeys::Replaced {
            args.push(b"REPLACE");
        }
        match (&frequency, &idle) {
            (Some(frequency), _) => args.extend([b"FREQ", frequency.as_bytes()]),
            (None, Some(idle)) => args.extend([b"IDLETIME", idle.as_bytes()]),
            (None, None) => {}
        }
        self.batch.push(&args);
    }

    /// Builds a value that is too large for one command with several commands. `None` when the receiver is gone.
    fn large(&mut self, key: &FileKey, value: &Value) -> Option<()> {
        match self.others {
            ExistingKeys::Replaced if key.is_first => self.grow(&key.key, b"DEL", &[])?,
            ExistingKeys::Kept if key.is_first => self.expect_missing(&key.key)?,
            _ => {}
        }
        match value {
            Value::Stream(stream) => self.stream(key, stream.view())?,
            Value::String(string) => self.large_string(&key.key, string)?,
            Value::Json(_) => self.at_once(key)?,
            Value::Paged(whole) => match Format::of(whole.kind).and_then(|it| it.import) {
                Some(import) => import(&key.key, whole.value.pages(), &mut |args| {
                    self.batch.push(args);
                    self.hand_over_if_full(true)
                })?,
                None => self.at_once(key)?,
            },
            Value::Bloom(filter) => self.bloom(&key.key, filter)?,
            Value::Suggestions(all) => all
                .iter()
                .try_for_each(|it| self.suggestion(&key.key, it))?,
            Value::List(elements) => {
                self.elements(&key.key, b"RPUSH", elements, |args, element| {
                    args.push(element.clone());
                })?
            }
            Value::Set(members) => self.elements(&key.key, b"SADD", members, |args, member| {
                args.push(member.clone());
            })?,
            Value::ExpiringSet(members) => {
                self.elements(&key.key, b"SADD", members, |args, (member, _)| {
                    args.push(member.clone())
                })?;
                let expiries = members.iter().map(|(member, at_ms)| (member, *at_ms));
                self.expiries(&key.key, [b"SPEXPIREAT", b"MEMBERS"], expiries)?;
            }
            Value::Bitmap(bitmap) => self.bitmap(&key.key, bitmap)?,
            Value::ZSet(members) => {
                self.elements(&key.key, b"ZADD", members, |args, (member, score)| {
                    args.extend([score.to_string().into_bytes(), member.clone()]);
                })?
            }
            Value::Hash(fields) => {
                self.elements(&key.key, b"HSET", fields, |args, (field, value, _)| {
                    args.extend([field.clone(), value.clone()]);
                })?;
                let expiries = fields.iter().map(|(field, _, at_ms)| (field, *at_ms));
                self.expiries(&key.key, [b"HPEXPIREAT", b"FIELDS"], expiries)?;
            }
        }
        // Last, or the key could expire half-way and its remaining elements live on.
        if let Some(at_ms) = key.expire_at_ms.filter(|_| key.is_last) {
            self.grow(&key.key, b"PEXPIREAT", &[at_ms.to_string().as_bytes()])?;
        }
        Some(())
    }

    /// Gives the elements of a hash or set their expiries.
    fn expiries<'e>(
        &mut self,
        key: &[u8],
        [command, keyword]: [&[u8]; 2],
        elements: impl Iterator<Item = (&'e Vec<u8>, Option<u64>)>,
    ) -> Option<()> {
        for (name, at_ms) in elements.filter_map(|(name, at_ms)| Some((name, at_ms?.to_string()))) {
            let mut args = [command, key, at_ms.as_bytes(), keyword, b"1", name];
            propagated::bound_field_expiry(&mut args);
            self.grow(key, command, &args[2..])?;
        }
        Some(())
    }

    /// A compressed bitmap, as a string with gaps.
    fn bitmap(&mut self, key: &[u8], bitmap: &Bitmap) -> Option<()> {
        self.grow(key, b"SET", &[b""])?;
        let end = bitmap.len.checked_sub(1).map(|last| (last, vec![0]));
        let mut stretches = end.into_iter().chain(bitmap.stretches());
        stretches.try_for_each(|(at, bytes)| {
            self.grow(key, b"SETRANGE", &[at.to_string().as_bytes(), &bytes])
        })
    }

    /// A large value that no commands build in steps.
    fn at_once(&mut self, key: &FileKey) -> Option<()> {
        self.restore_payload(key, &key.payload(), None);
        self.hand_over_if_full(true)
    }

    /// Ends the import if a client has created the key. The commands that build a large value would replace that key, or add to it.
    fn expect_missing(&mut self, key: &[u8]) -> Option<()> {
        // The first check is answered before anything is written. The second one shares an entry with the first write, so a key that is
        // created in between is reported too.
        self.batch.push(&[b"EXISTS", key]);
        self.hand_over(self.batch.db, true)?;
        self.batch.push(&[b"EXISTS", key]);
        Some(())
    }

    /// Sends a string in chunks, because a log entry is copied several times on its way.
    fn large_string(&mut self, key: &[u8], string: &[u8]) -> Option<()> {
        let (first, others) = string.split_at(string.len().min(MOST_IN_ONE));
        self.grow(key, b"SET", &[first])?;
        let mut chunks = others.chunks(MOST_IN_ONE);
        chunks.try_for_each(|chunk| self.grow(key, b"APPEND", &[chunk]))
    }

    /// A large Bloom filter: its header, and then each bitmap in chunks.
    fn bloom(&mut self, key: &[u8], filter: &WholeBloom) -> Option<()> {
        const LOAD: &[u8] = b"BF.LOADCHUNK";
        let (header, mut bitmaps) = (filter.header(), filter.bitmaps());
        let mut iterator = 1;
        self.grow(key, LOAD, &[b"1", header.as_bytes()])?;
        for sub_filter in header.sub_filters() {
            let bitmap = bitmaps.split_off(..sub_filter.bytes as usize);
            for chunk in bitmap.unwrap_or_default().chunks(MOST_IN_ONE) {
                iterator += chunk.len();
                self.grow(key, LOAD, &[iterator.to_string().as_bytes(), chunk])?;
            }
        }
        Some(())
    }

    fn suggestion(&mut self, key: &[u8], (text, score, payload): &DecodedSuggestion) -> Option<()> {
        add_on_any_version(*score, payload, |rest| {
            self.batch
                .push(&[&[b"FT.SUGADD", key, text], rest].concat());
        });
        self.hand_over_if_full(true)
    }

    /// A large stream. Everything but the entries goes first, as a payload, because no command sets when consumers were seen or which
    /// deleted entries are pending. The payload describes a stream that never had entries, so they can be added one by one.
    fn stream(&mut self, key: &FileKey, stream: StreamRef<'_>) -> Option<()> {
        if stream.is_empty() && key.has_payload() {
            self.restore(key);
            return self.hand_over_if_full(true);
        }
        self.restore_payload(key, &rdb::dump_stream_without_entries(stream), None);
        for entry in stream.entries(StreamId::MIN..=StreamId::MAX) {
            let id = entry.id.to_string().into_bytes();
            let fields = entry.fields();
            let fields = fields.flat_map(|(name, value)| [name.to_vec(), value.to_vec()]);
            let args: Vec<Vec<u8>> = std::iter::once(id).chain(fields).collect();
            let slices: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            self.grow(&key.key, b"XADD", &slices)?;
        }
        let head = [
            stream.last_id().to_string(),
            "ENTRIESADDED".to_owned(),
            stream.entries_added().to_string(),
            "MAXDELETEDID".to_owned(),
            stream.max_deleted_id().to_string(),
        ];
        self.grow(&key.key, b"XSETID", &head.each_ref().map(String::as_bytes))
    }

    fn elements<E>(
        &mut self,
        key: &[u8],
        command: &[u8],
        elements: &[E],
        add: impl Fn(&mut Vec<Vec<u8>>, &E),
    ) -> Option<()> {
        let mut args: Vec<Vec<u8>> = Vec::new();
        let mut bytes = 0;
        for (nth, element) in elements.iter().enumerate() {
            let known = args.len();
            add(&mut args, element);
            bytes += args[known..].iter().map(Vec::len).sum::<usize>();
            if args.len() >= ELEMENTS || bytes >= MOST_IN_ONE || nth + 1 == elements.len() {
                let slices: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                self.grow(key, command, &slices)?;
                args.clear();
                bytes = 0;
            }
        }
        Some(())
    }

    fn grow(&mut self, key: &[u8], command: &[u8], args: &[&[u8]]) -> Option<()> {
        self.batch.push(&[&[command, key], args].concat());
        self.hand_over_if_full(true)
    }

    fn hand_over_if_full(&mut self, goes_on: bool) -> Option<()> {
        match self.batch.commands.len() < BATCH_BYTES {
            true => Some(()),
            false => self.hand_over(self.batch.db, goes_on),
        }
    }

    /// Passes the batch on, and begins one for `db`. `goes_on`: the new one may continue this one's last key.
    fn hand_over(&mut self, db: u32, goes_on: bool) -> Option<()> {
        self.set_strings();
        let next = ImportBatch {
            position: self.batch.position,
            goes_on,
            ..ImportBatch::new(db)
        };
        let batch = std::mem::replace(&mut self.batch, next);
        if batch.commands.is_empty() {
            return Some(());
        }
        self.batches.blocking_send(batch).ok()
    }
}
