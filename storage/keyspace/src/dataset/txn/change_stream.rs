//! Appends records to a rule's stream, and trims it. This never fails a client's write.

use smallvec::SmallVec;
use storage::Result;
use storage::proto::changes::StreamState;

use super::Txn;
use crate::dataset::changes::Rule;
use crate::dataset::changes::encoding::{Fields, RESET, split_record};
use crate::dataset::cold::part::{KeyNeed, Selection};
use crate::types::stream::{IdRequest, Keep, Stream, StreamId};
use crate::types::{Edit, End};

/// A stream is trimmed when it has this many records too many. Only whole nodes are removed, so most appends could remove nothing.
const TRIM_SLACK: u64 = 100;

/// The commands that bring the appended records to Redis replicas, if there are any replicas.
type Commands = Option<Vec<Vec<Vec<u8>>>>;

impl Txn<'_> {
    /// Appends packed records.
    pub(super) fn append_records(&mut self, rule: &Rule, records: &[u8]) -> Result<()> {
        self.in_database(rule.db, |txn| {
            let appended = txn.append_or_drop(rule, records);
            txn.unfocus();
            appended
        })
    }

    pub(super) fn stream_state(&mut self, rule: &Rule) -> &mut StreamState {
        let streams = &mut self.dataset.changes.state.streams;
        streams.entry(rule.definition.id).or_default()
    }

    fn append_or_drop(&mut self, rule: &Rule, mut records: &[u8]) -> Result<()> {
        let key = &rule.definition.stream[..];
        self.focus_on_stream(key, Selection::Add(End::Tail));
        // A client may have put another type there, or used up the ids.
        let found = self.peek(key)?;
        let last_id = found.map(|it| it.stream().map_or(StreamId::MAX, |it| it.last_id()));
        let state = self.stream_state(rule);
        if last_id.is_some_and(|it| it.ms == u64::MAX) {
            while !records.is_empty() {
                split_record(&mut records, drop)?;
                state.dropped += 1;
            }
            state.owes_reset = true;
            return Ok(());
        }
        let (ms, seq) = (state.last_ms, state.last_seq);
        let last_record = StreamId { ms, seq };
        // The stream was deleted, or an older one has replaced it.
        let is_replaced = last_id.is_none_or(|it| it < last_record);
        let needs_reset = std::mem::take(&mut state.owes_reset) || is_replaced;
        let has_records = !records.is_empty();
        self.note_reply(records);
        let mut commands = self.side_effects.as_ref().map(|_| Vec::new());
        let (len, last_id) = self.edit_stream(key, |stream, edit| {
            if last_id.is_none() {
                stream.inherit_window(edit.limits());
            }
            if needs_reset {
                // A consumer that waits behind the last record must get this one, even in the same millisecond.
                let id = last_record
                    .next()
                    .filter(|it| is_replaced && it.ms >= edit.now_ms());
                let id = id.map_or(IdRequest::Auto, IdRequest::Exact);
                add(key, id, &mut { RESET }, stream, edit, &mut commands)?;
                records = records.strip_prefix(RESET).unwrap_or(records);
            }
            while !records.is_empty() {
                add(
                    key,
                    IdRequest::Auto,
                    &mut records,
                    stream,
                    edit,
                    &mut commands,
                )?;
            }
            let stream = stream.as_ref();
            Result::<_>::Ok((stream.len() as u64, stream.last_id()))
        })??;
        let state = self.stream_state(rule);
        (state.last_ms, state.last_seq) = (last_id.ms, last_id.seq);
        if needs_reset || has_records {
            self.notify("xadd", key);
        }
        for command in commands.into_iter().flatten() {
            self.note_side_effect(rule.db, || command);
        }
        match len >= rule.definition.max_len.saturating_add(TRIM_SLACK) {
            true => self.trim_stream(rule),
            false => Ok(()),
        }
    }

    fn trim_stream(&mut self, rule: &Rule) -> Result<()> {
        let (key, lag) = (
            &rule.definition.stream[..],
            self.dataset.figures_of(rule)?.lag,
        );
        let keep = Keep::Last(rule.definition.max_len as usize);
        self.focus_on_stream(key, Selection::KeepEntries { keep, limit: 0 });
        let (removed, len) = self.edit_stream(key, |stream, edit| {
            (stream.trim(keep, true, 0, edit), stream.as_ref().len())
        })?;
        if removed > 0 {
            self.stream_state(rule).trimmed_unread += lag.saturating_sub(len as u64);
            self.notify("xtrim", key);
            self.note_side_effect(rule.db, || {
                let len = len.to_string();
                let args = [b"XTRIM", key, b"MAXLEN", len.as_bytes()];
                args.map(<[u8]>::to_vec).into()
            });
        }
        Ok(())
    }

    fn focus_on_stream<'k>(&mut self, key: &'k [u8], selection: Selection<SmallVec<&'k [u8], 4>>) {
        match self.is_complete() {
            true => self.unfocus(),
            false => self.focus([KeyNeed { key, selection }]),
        }
    }
}

/// Appends the first of `records`, and removes it from them.
fn add(
    key: &[u8],
    id: IdRequest,
    records: &mut &[u8],
    stream: &mut Stream,
    edit: &mut Edit<'_>,
    commands: &mut Commands,
) -> Result<()> {
    let previous = text_of(stream.as_ref().last_id());
    let mut fields = Fields::new();
    split_record(records, |field| {
        fields.push(field);
        if fields.len() == 1 {
            fields.push([b"prev", &previous]);
        }
    })?;
    let id = stream.add(id, &fields, edit);
    if let Some((commands, id)) = commands.as_mut().zip(id) {
        let head = [b"XADD", key, &text_of(id)].map(<[u8]>::to_vec);
        let rest = fields.as_flattened().iter().map(|it| it.to_vec());
        commands.push(head.into_iter().chain(rest).collect());
    }
    Ok(())
}

/// Faster than `to_string`, which would take a good part of an append.
fn text_of(id: StreamId) -> SmallVec<u8, 48> {
    let mut digits = itoa::Buffer::new();
    let mut text = SmallVec::from(digits.format(id.ms).as_bytes());
    text.push(b'-');
    text.extend_from_slice_copy(digits.format(id.seq).as_bytes());
    text
}
