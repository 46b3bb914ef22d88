//! Executes the requests of the blocked clients in an entry.
//!
//! The leader puts blocked clients after the request that brings their elements ([`crate::waits`]). Redis serves a blocked client before
//! the pusher's next command. So each client is tried after every atomic unit (command, script or transaction) of that request which names
//! one of its keys. A client that is not served by then is tried once more, at its own position in the entry.
//!
//! All of this follows from the entry alone, and is alike on all replicas.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use commands::context::ReadContext;
use commands::waiting::{Ready, Want};
use keyspace::skew::ClockSkew;
use storage::level::{Level, TAKES_BETWEEN_COMMANDS};
use storage::proto::command::Request;

use crate::request::framing;
use crate::waits::{self, WaitCondition};
use crate::{Call, Execution, database};

/// The blocked clients on one key, by database and wait condition, in order. All clients that wait for a list share a line.
type StandbyLines = BTreeMap<(u32, Want), VecDeque<Standby>>;

/// A blocked client in a line.
#[derive(Clone, Copy)]
struct Standby {
    /// Its position in [`EntryWaiters::blocked_clients`].
    at: usize,
    /// It needs several elements. If there are too few, the clients behind it may still be served.
    may_be_overtaken: bool,
}

/// The blocked clients that follow a request in its entry.
#[derive(Default)]
pub(crate) struct EntryWaiters {
    /// In the entry's order, each with its reply once it is served.
    blocked_clients: VecDeque<(Request, Option<BytesMut>)>,
    keys: BTreeMap<Bytes, StandbyLines>,
    /// The awaited keys that the present atomic unit has named.
    named: VecDeque<Bytes>,
}

impl EntryWaiters {
    /// Collects the blocked clients at the start of `requests`.
    pub(crate) fn of(requests: &[Request], level: Level) -> Self {
        let mut standby = Self::default();
        if level < TAKES_BETWEEN_COMMANDS {
            return standby;
        }
        let blocked_clients = requests.iter().take_while(|it| it.waiting.is_some());
        for (at, blocked_client) in blocked_clients.enumerate() {
            standby
                .blocked_clients
                .push_back((blocked_client.clone(), None));
            let Some(WaitCondition { db, want, keys }) = WaitCondition::of(blocked_client, level)
            else {
                continue;
            };
            let may_be_overtaken = matches!(want, Want::ListOf(_));
            let want = if may_be_overtaken { Want::List } else { want };
            for key in keys {
                let lines = standby.keys.entry(key).or_default();
                let line = lines.entry((db, want.clone())).or_default();
                line.push_back(Standby {
                    at,
                    may_be_overtaken,
                });
            }
        }
        standby
    }

    /// Notes the keys of a command that was executed.
    #[inline]
    pub(crate) fn note(&mut self, args: &[&[u8]]) {
        if self.keys.is_empty() {
            return;
        }
        for key in Call::find(args).iter().flat_map(Call::keys) {
            if let Some((key, _)) = self.keys.get_key_value(key) {
                self.named.push_back(key.clone());
            }
        }
    }
}

impl Execution<'_, '_> {
    /// Executes the commands of a request that blocked clients follow.
    pub(crate) fn commands_beside_blocked_clients(
        &mut self,
        request: &Request,
    ) -> storage::Result<()> {
        for args in framing::iter(&request.commands) {
            let args = args?;
            if self.leaves_out(request) {
                continue;
            }
            self.command(request, request.db, &args)?;
            self.standby.note(&args);
            self.serve_blocked(request)?;
        }
        Ok(())
    }

    /// Ends an atomic unit of `request`, and serves the blocked clients for which it has brought something.
    pub(crate) fn serve_blocked(&mut self, request: &Request) -> storage::Result<()> {
        self.end_atomic_unit()?;
        self.serve_readers()?;
        while let Some(key) = self.standby.named.pop_front() {
            self.context.invalidations.by(request.client).announce();
            let lines = self.standby.keys.get_mut(&key).map(std::mem::take);
            let mut lines = lines.unwrap_or_default();
            for line in lines.values_mut() {
                let mut next = 0;
                while let Some(&client) = line.get(next) {
                    if self.serve_early(client.at)? {
                        line.remove(next);
                    } else if client.may_be_overtaken {
                        next += 1;
                    } else {
                        break;
                    }
                }
            }
            self.standby.keys.insert(key, lines);
        }
        Ok(())
    }

    /// Serves blocked clients that only read, such as XREAD. They are not in the log, and only the leader has any.
    #[inline]
    pub(crate) fn serve_readers(&mut self) -> storage::Result<()> {
        let waits = self.machine.waits();
        if !waits.has_readers() {
            return Ok(());
        }
        let touches = self.txn.observers().take_touches();
        waits.serve_readers(touches, self.txn.dataset(), self.txn.now_ms())
    }

    /// Tries the blocked client at this position of [`EntryWaiters`]. True if it is served, now or earlier.
    fn serve_early(&mut self, at: usize) -> storage::Result<bool> {
        let (blocked_client, None) = &self.standby.blocked_clients[at] else {
            return Ok(true);
        };
        let blocked_client = blocked_client.clone();
        let replies_so_far = std::mem::take(&mut self.replies);
        let is_served = self.take(&blocked_client)?;
        let reply = std::mem::replace(&mut self.replies, replies_so_far);
        self.end_atomic_unit()?;
        self.context
            .invalidations
            .by(blocked_client.client)
            .announce();
        if is_served {
            self.standby.blocked_clients[at].1 = Some(reply);
            if let Some(args) = framing::iter(&blocked_client.commands).next() {
                let args = args?;
                // BLMOVE may serve the next client. Trying all keys of a plain pop would cost the square of their number.
                if Call::find(&args).is_some_and(|call| call.command.traits.brings.is_some()) {
                    self.standby.note(&args);
                }
            }
        }
        Ok(is_served)
    }

    /// Executes a blocked client's request at its own position in the entry, unless it was served earlier.
    pub(crate) fn serve(&mut self, blocked_client: &Request) -> storage::Result<()> {
        self.still_waits = match self.standby.blocked_clients.pop_front() {
            Some((_, Some(reply))) => {
                self.replies.unsplit(reply);
                false
            }
            _ => !self.take(blocked_client)?,
        };
        if !self.still_waits {
            self.execute_trailing_writes(blocked_client)?;
        }
        if let Some(origin) = &blocked_client.origin
            && origin.forward_session == 0
            && !self.machine.pending_requests.is_own(origin)
            && !self.still_waits
        {
            self.machine.kept_replies.keep_pop(origin, &self.replies);
        }
        Ok(())
    }

    /// Executes the commands after a blocked client's first one, until one of them has to wait.
    fn execute_trailing_writes(&mut self, request: &Request) -> storage::Result<()> {
        for args in framing::iter(&request.commands).skip(1) {
            let (args, start) = (args?, self.replies.len());
            self.end_atomic_unit()?;
            self.serve_readers()?;
            let dataset = self.txn.dataset();
            if dataset.is_paused() || !dataset.accepts(request) || self.leaves_out(request) {
                break;
            }
            if Call::of(&args)?.command.timeout_ms(&args).is_none() {
                self.command(request, request.db, &args)?;
            } else if !self.execute_if_ready(request, &args)? {
                self.replies.truncate(start);
                break;
            }
        }
        Ok(())
    }

    /// Executes a blocked client's first command if a key can serve it. True if the client is served.
    fn take(&mut self, blocked_client: &Request) -> storage::Result<bool> {
        match framing::iter(&blocked_client.commands).next() {
            Some(args) => self.execute_if_ready(blocked_client, &args?),
            None => Ok(true),
        }
    }

    /// Executes a blocking command if a key can serve it. True if it has found something.
    fn execute_if_ready(
        &mut self,
        blocked_client: &Request,
        args: &[&[u8]],
    ) -> storage::Result<bool> {
        if !self.txn.dataset().accepts(blocked_client) {
            // The client waits for the end of a hold, or its node retries in the Region that has the slot.
            return Ok(false);
        }
        self.txn.select(database(blocked_client.db)?);
        self.txn.unfocus();
        let context = ReadContext::new(self.txn.view(), 0, ClockSkew::default());
        if waits::ready_in(&context, args)? != Ready::Something {
            return Ok(false);
        }
        drop(context);
        let start = self.replies.len();
        self.command(blocked_client, blocked_client.db, args)?;
        Ok(!waits::is_nothing(&self.replies[start..]))
    }
}
