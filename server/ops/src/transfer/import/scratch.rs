//! A private data set that executes commands as Redis does while it loads an append-only file: the clock runs, but nothing expires.
//!
//! A duration counts from the moment of its command. A key whose time has passed stays, because a later command may prolong it.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use bytes::Bytes;
use keyspace::types::Limits;
use prost::Message;
use storage::engine::Engine;
use storage::ids::FIRST_REGION;
use storage::level;
use storage::proto::command::{
    RaftCmdRequest, Request, RequestHeader, SeriesDefaults, Transaction,
};
use storage::proto::store::JsonModule;

use crate::transfer::offline::Offline;

/// A private data set in which nothing expires.
pub(crate) struct Scratch {
    pub(super) data: Offline,
    /// The module whose rules JSON commands follow.
    pub(super) json_module: Option<JsonModule>,
    /// The directives `ts-*`, which the commands of an AOF do not contain.
    pub(super) series: Option<Box<SeriesDefaults>>,
    /// `json-auto-create-deep-paths`, which they do not contain either.
    pub(super) creates_json_paths: bool,
    /// When it was opened, and the Unix time of that moment in milliseconds.
    opened: (Instant, u64),
}

impl Scratch {
    /// An empty data set in `engine`, at the newest level.
    pub(crate) fn open(
        engine: Arc<dyn Engine>,
        maxmemory_bytes: u64,
        unix_now_ms: u64,
    ) -> storage::Result<Self> {
        let scratch = Self {
            data: Offline::open(FIRST_REGION, engine, [0; 16], maxmemory_bytes)?,
            json_module: None,
            series: None,
            creates_json_paths: false,
            opened: (Instant::now(), unix_now_ms),
        };
        scratch.apply(RaftCmdRequest {
            raise_level: level::NEWEST.0,
            ..RaftCmdRequest::default()
        })?;
        Ok(scratch)
    }

    /// Executes a [batch](state_machine::framing) of data commands in database `db`. Returns their replies, concatenated.
    pub(crate) fn execute(&self, db: u32, commands: Bytes) -> anyhow::Result<Bytes> {
        let transaction = Transaction {
            suspends_expiry: true,
            json_module: self.json_module,
            ..Transaction::default()
        };
        let request = Request {
            db,
            protocol: 2,
            commands,
            transaction: Some(Box::new(transaction)),
            ..Request::default()
        };
        let reply = self.apply(RaftCmdRequest {
            requests: vec![request],
            ..RaftCmdRequest::default()
        })?;
        // The first line of a transaction's reply counts the replies.
        let line_end = reply.iter().position(|byte| *byte == b'\n');
        Ok(reply.slice(line_end.context("the replies are missing")? + 1..))
    }

    fn apply(&self, entry: RaftCmdRequest) -> storage::Result<Bytes> {
        let (opened, opened_ms) = self.opened;
        let limits = Limits {
            creates_json_paths: self.creates_json_paths,
            ..Limits::default()
        };
        let entry = RaftCmdRequest {
            header: Some(RequestHeader {
                now_ms: opened_ms + opened.elapsed().as_millis() as u64,
                seed: self.data.index().next().get(),
                series: self.series.clone(),
                limits: Some(limits.into()),
                ..RequestHeader::default()
            }),
            ..entry
        };
        let mut responses = self.data.apply(&entry.encode_to_vec().into(), true)?;
        Ok(responses.pop().unwrap_or_default().replies)
    }
}
