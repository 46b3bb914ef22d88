//! The commands and logins that this node refused: ACL LOG, and the counters of INFO.

use std::collections::VecDeque;
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;
use resp::Writer;

use super::error::Denial;
use super::profile::Profile;
use super::user::User;

/// A refusal is merged with an equal entry only if that is among this many newest entries.
const GROUPED_ENTRIES: usize = 10;
/// That entry must also have been updated within this time.
const GROUPED_MS: u64 = 60_000;
/// Longer names and keys are cut, so that a client without rights cannot fill the memory.
const MAX_TEXT_BYTES: usize = 1024;

/// What was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialReason {
    /// A login.
    Auth,
    /// A command.
    Command,
    /// A key.
    Key,
    /// A channel.
    Channel,
    /// A database.
    Database,
}

/// Where the command was called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandContext {
    /// By itself.
    TopLevel,
    /// In a transaction.
    Multi,
    /// In a script.
    Lua,
}

/// One refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclRefusal {
    reason: DenialReason,
    context: CommandContext,
    object: Vec<u8>,
    user: Vec<u8>,
}

impl AclRefusal {
    /// The refusal of a command.
    pub fn of_command(
        denial: Denial,
        context: CommandContext,
        user: &User,
        command: &Profile,
        args: &[&[u8]],
    ) -> Self {
        let reason = match denial {
            Denial::Command | Denial::SortOption(_) => DenialReason::Command,
            Denial::Database(_) => DenialReason::Database,
            Denial::Key(_) => DenialReason::Key,
            Denial::Channel(_) => DenialReason::Channel,
        };
        Self {
            reason,
            context,
            object: cut(denial.object(command, args)),
            user: cut(user.name()),
        }
    }

    /// The refusal of a login by AUTH or HELLO.
    pub fn of_login(command: &[u8], user: &[u8]) -> Self {
        Self {
            reason: DenialReason::Auth,
            context: CommandContext::TopLevel,
            object: cut(command),
            user: cut(user),
        }
    }
}

fn cut(text: &[u8]) -> Vec<u8> {
    text[..text.len().min(MAX_TEXT_BYTES)].to_vec()
}

#[derive(Debug)]
struct LogEntry {
    refusal: AclRefusal,
    id: u64,
    count: u64,
    created_ms: u64,
    updated_ms: u64,
    client: String,
}

/// The recent refusals, and their totals by reason.
#[derive(Debug, Default)]
pub struct AclLog(Mutex<LogState>);

#[derive(Debug, Default)]
struct LogState {
    /// The newest first.
    entries: VecDeque<LogEntry>,
    max_len: usize,
    next_id: u64,
    /// By [`DenialReason`].
    totals: [u64; 5],
}

impl AclLog {
    /// Sets `acllog-max-len`. Excess entries are dropped when the next one is added.
    pub fn set_max_len(&self, max_len: usize) {
        self.0.lock().max_len = max_len;
    }

    /// Notes a refusal. `client` is the line of CLIENT INFO.
    pub fn add(&self, refusal: AclRefusal, client: String) {
        let (state, now_ms) = (&mut *self.0.lock(), now_ms());
        state.totals[refusal.reason as usize] += 1;
        let mut newest = state.entries.iter().take(GROUPED_ENTRIES);
        let same = newest.position(|entry| {
            entry.refusal == refusal && now_ms.abs_diff(entry.updated_ms) <= GROUPED_MS
        });
        let (id, count, created_ms) = match same.and_then(|at| state.entries.remove(at)) {
            Some(same) => (same.id, same.count + 1, same.created_ms),
            None => {
                state.next_id += 1;
                (state.next_id - 1, 1, now_ms)
            }
        };
        state.entries.push_front(LogEntry {
            refusal,
            id,
            count,
            created_ms,
            updated_ms: now_ms,
            client,
        });
        state.entries.truncate(state.max_len);
    }

    /// ACL LOG RESET.
    pub fn clear(&self) {
        self.0.lock().entries.clear();
    }

    /// The number of refusals for each [`DenialReason`].
    pub fn totals(&self) -> [u64; 5] {
        self.0.lock().totals
    }

    /// CONFIG RESETSTAT.
    pub fn reset_totals(&self) {
        self.0.lock().totals = [0; 5];
    }

    /// The reply of ACL LOG.
    pub fn write(&self, count: usize, out: &mut Writer<'_>) {
        let (state, now_ms) = (self.0.lock(), now_ms());
        out.array(state.entries.len().min(count));
        for entry in state.entries.iter().take(count) {
            entry.write(now_ms, out);
        }
    }
}

impl LogEntry {
    fn write(&self, now_ms: u64, out: &mut Writer<'_>) {
        let reason = match self.refusal.reason {
            DenialReason::Auth => "auth",
            DenialReason::Command => "command",
            DenialReason::Key => "key",
            DenialReason::Channel => "channel",
            DenialReason::Database => "database",
        };
        let context = match self.refusal.context {
            CommandContext::TopLevel => "toplevel",
            CommandContext::Multi => "multi",
            CommandContext::Lua => "lua",
        };
        out.map(10);
        out.field("count").integer(self.count as i64);
        for (name, text) in [
            ("reason", reason.as_bytes()),
            ("context", context.as_bytes()),
            ("object", &self.refusal.object),
            ("username", &self.refusal.user),
        ] {
            out.bulk(name.as_bytes());
            out.bulk(text);
        }
        out.field("age-seconds")
            .double(now_ms.saturating_sub(self.updated_ms) as f64 / 1000.0);
        out.field("client-info").bulk(self.client.as_bytes());
        for (name, number) in [
            ("entry-id", self.id),
            ("timestamp-created", self.created_ms),
            ("timestamp-last-updated", self.updated_ms),
        ] {
            out.field(name).integer(number as i64);
        }
    }
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
