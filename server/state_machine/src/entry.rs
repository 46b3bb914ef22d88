//! The start and the end of an entry's execution. [`Execution`] has its requests.

use std::cell::RefCell;

use base::acl::databases::DbCount;
use bytes::{Bytes, BytesMut};
use commands::effects::Effects;
use keyspace::dataset::{Dataset, Txn};
use keyspace::skew::ClockSkew;
use keyspace::types::Limits;
use prost::Message;
use storage::ids::{LogIndex, Term};
use storage::level::Level;
use storage::proto::command::{ExpiredKey, Lack, RaftCmdRequest, RaftCmdResponse, RequestHeader};

use crate::events::invalidations::Invalidations;
use crate::script::undo::Abort;
use crate::waits::blocked_clients::EntryWaiters;
use crate::{
    ApplyContext, COMMANDS_PER_ANSWER, EntryResponses, Execution, Machine, database,
    with_forward_session,
};

/// Bytes of a small request in an entry.
const REQUEST_BYTES: usize = 48;

/// Short replies share buffers of this size.
const REPLIES_BYTES: usize = 1 << 10;

/// The most requests to preallocate for when an entry is decoded.
const MOST_ROOM: usize = 64;

/// Decodes the data of an entry. `None` for the empty entry that opens a term.
#[inline]
pub fn decode_entry(data: &Bytes) -> storage::Result<Option<RaftCmdRequest>> {
    let mut entry = RaftCmdRequest {
        requests: Vec::with_capacity(MOST_ROOM.min(data.len() / REQUEST_BYTES)),
        ..RaftCmdRequest::default()
    };
    entry
        .merge(data.clone())
        .map_err(|error| storage::Error::corrupt("Raft entry", error.to_string()))?;
    Ok((!data.is_empty()).then_some(entry))
}

impl Machine {
    /// Executes the entry at `index`. With `answer`, returns one response for each of its requests. If no client needs the replies, work
    /// that only builds them is skipped.
    pub fn apply(
        &self,
        dataset: &mut Dataset,
        index: LogIndex,
        term: Term,
        data: &Bytes,
        answer: bool,
    ) -> storage::Result<Vec<RaftCmdResponse>> {
        let mut responses = Vec::new();
        let mut keep = |response| responses.push(response);
        let answer = answer.then_some(&mut keep as &mut dyn FnMut(_));
        self.apply_answering(dataset, index, term, decode_entry(data)?.as_ref(), answer)?;
        Ok(responses)
    }

    /// Executes the entry at `index`, and passes the responses to `answer` in order, usually before the whole entry is executed.
    pub fn apply_answering<'a>(
        &'a self,
        dataset: &mut Dataset,
        index: LogIndex,
        term: Term,
        entry: Option<&RaftCmdRequest>,
        answer: Option<&'a mut (dyn FnMut(RaftCmdResponse) + 'a)>,
    ) -> storage::Result<()> {
        *self.last_begun.lock() = (index, term);
        self.pending_requests.enter(term);
        let Some(entry) = entry else {
            // The entry that opens a term.
            let now_ms = dataset.now_ms();
            dataset.begin(index, term, now_ms, 0);
            return Ok(());
        };
        if entry.resets {
            return self.reset(dataset, index, term, entry);
        }
        if dataset.is_witness() {
            return self.skip(dataset, index, term, Some(entry));
        }
        if let Some(is_on) = entry.memory_only {
            self.set_memory_only(dataset, is_on);
        }
        self.execute(dataset, index, term, entry, answer)
    }

    /// Executes a decoded entry.
    #[inline]
    pub(crate) fn execute<'a>(
        &'a self,
        dataset: &mut Dataset,
        index: LogIndex,
        term: Term,
        entry: &RaftCmdRequest,
        answer: Option<&'a mut (dyn FnMut(RaftCmdResponse) + 'a)>,
    ) -> storage::Result<()> {
        let none = RequestHeader::default();
        let header = entry.header.as_ref().unwrap_or(&none);
        let mut txn = dataset.begin(index, term, header.now_ms, header.seed);
        txn.set_limits(Limits::of(header));
        txn.set_series_defaults(header.series.as_deref());
        txn.raise_level(Level(entry.raise_level))?;
        txn.set_skew_ms(header.ahead_ms);
        txn.set_term(header.term);
        let effects = self.backlog.is_on().then(RefCell::<Effects>::default);
        if effects.is_some() {
            txn.record_side_effects();
        }
        if entry.resets {
            txn.report_lost_changes()?;
        }
        remove_keys(&mut txn, entry)?;
        txn.record_captured()?;
        self.events.follow(header, &entry.requests);
        let invalidations = Invalidations::of_nobody(&self.tracking, self.events.history());
        invalidations.notify(&mut txn);
        invalidations.announce();
        let recognised = self.pending_requests.recognise(&entry.requests);
        let is_answered = answer.is_some() || !recognised.is_empty();
        let keeps_replies = self.events.history().is_some()
            && entry
                .requests
                .iter()
                .any(|it| with_forward_session(it).is_some());
        Execution {
            machine: self,
            header,
            context: ApplyContext {
                skew: ClockSkew::new(header.now_ms, header.ahead_ms),
                makes_replies: is_answered || keeps_replies,
                reports_misses: is_answered && self.events.misses_are_wanted(),
                lack: Lack::Nothing,
                databases: DbCount::default(),
                long_run: &self.long_run,
                called: &self.called,
                events: &self.events,
                invalidations,
                users: &self.users,
                applied_users: &self.applied_users,
                user: &[],
                renames: None,
                in_script: false,
                may_run_again: header.may_run_again,
                is_of_primary: false,
                effects: effects.as_ref(),
                abort: &Abort::default(),
            },
            txn,
            replies: BytesMut::with_capacity(REPLIES_BYTES),
            still_waits: false,
            standby: EntryWaiters::default(),
            pause: None,
            elsewhere: None,
            has_stopped: false,
            undoable_from: None,
            has_strayed: false,
            executed: 0,
            answers: EntryResponses {
                waiting: Vec::with_capacity(
                    answer
                        .as_ref()
                        .map_or(0, |_| entry.requests.len().min(COMMANDS_PER_ANSWER)),
                ),
                answer: answer.map(|answer| answer as &mut dyn FnMut(_)),
                pending_requests: &self.pending_requests,
                recognised,
                done: 0,
            },
        }
        .run(&entry.requests)?;
        if let Some(effects) = effects {
            self.backlog.append(index, effects.into_inner().finish());
        }
        self.note_indexes(dataset);
        self.outboxes.note(dataset);
        if let Some(check) = entry.state_check {
            dataset.judge(LogIndex(check.agreed_index), check.agreed_digest)?;
            dataset.check(check.into())?;
        }
        Ok(())
    }
}

/// Removes the keys that an entry names as expired or evicted.
fn remove_keys(txn: &mut Txn<'_>, entry: &RaftCmdRequest) -> storage::Result<()> {
    // REPLICAOF or CLIENT PAUSE came first.
    if txn.dataset().primary().is_some() || txn.dataset().is_paused() {
        return Ok(());
    }
    let met = entry.requests.iter().map(|request| &request.expired);
    for expired in met.chain(entry.delete_expired.as_ref().map(|expired| &expired.keys)) {
        delete_expired(txn, expired)?;
    }
    if entry.requests.iter().all(|it| it.evicted.is_empty()) || txn.dataset().forbids_eviction() {
        return Ok(());
    }
    // A hash that has lost expired fields must not count as deleted if it is evicted next.
    txn.record_captured()?;
    for evicted in entry.requests.iter().flat_map(|request| &request.evicted) {
        if txn.dataset().may_remove(&evicted.key) {
            txn.select(database(evicted.db)?);
            txn.evict(evicted)?;
        }
    }
    Ok(())
}

/// Removes expired keys, unless they got a new expiry or were removed since the entry was proposed.
fn delete_expired(txn: &mut Txn<'_>, expired: &[ExpiredKey]) -> storage::Result<()> {
    for key in expired {
        if !txn.dataset().may_remove(&key.key) {
            continue;
        }
        txn.select(database(key.db)?);
        if key.fields {
            txn.remove_expired_fields(&key.key)?;
        } else {
            txn.remove_expired(&key.key, key.expire_at_ms)?;
        }
    }
    Ok(())
}
