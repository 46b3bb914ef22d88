//! The operations of simulated clients, and the history of their outcomes. A *register* is a key that holds one number. Clients write,
//! increment, read and compare-and-set registers, and move money between accounts.

use std::collections::BTreeMap;

use bytes::BytesMut;
use state_machine::framing;
use storage::level::{self};
use storage::proto::command::{Request, Transaction};

use super::accounts::{Accounts, push_scripted_transfer, push_transfer};
use super::linearizable::{Event, Op, is_linearizable};

/// An operation that a client requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// SET.
    Write(u64),
    /// SET, in a request that needs the newest level.
    WriteAsNewest(u64),
    /// SET, in a request that also sets another key to a value of the second number of bytes.
    WriteLarge(u64, usize),
    /// GET.
    Read,
    /// INCR.
    Increment,
    /// WATCH.
    Watch,
    /// MULTI, SET, EXEC by a client that has watched the register and then read it.
    Swap {
        /// The id of the WATCH operation.
        watch: u64,
        /// The value that was read.
        seen: Option<u64>,
        /// The value to write.
        new: u64,
    },
    /// EVAL of a script that writes `new` if the register holds `seen`, and otherwise returns the register's value.
    CompareAndSet {
        /// The expected value.
        seen: Option<u64>,
        /// The value to write.
        new: u64,
    },
    /// DECRBY, INCRBY and APPEND, atomically. The money comes from the account whose number is the operation's `key`.
    Transfer {
        /// The receiving account.
        to: u8,
        /// The amount to move.
        amount: u8,
        /// By EVAL, not by MULTI and EXEC.
        by_script: bool,
    },
    /// MULTI, GET of every account, EXEC.
    Audit,
}

impl Client {
    pub(super) fn reads_only(self) -> bool {
        matches!(self, Self::Read | Self::Watch | Self::Audit)
    }
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// SET replied OK.
    Written,
    /// The reply of INCR.
    Number(u64),
    /// The reply of GET.
    Value(Option<u64>),
    /// WATCH replied OK.
    Watched,
    /// EXEC replied null: the watched key has changed.
    Changed,
    /// The sum of all balances.
    Sum(i64),
    /// Certainly not executed.
    Refused,
    /// May or may not have been executed.
    Unknown,
}

/// An operation that has not been answered.
#[derive(Clone, Copy, Debug)]
struct Open {
    key: u8,
    action: Client,
    invoked: u64,
}

/// All operations of clients, and their outcomes.
#[derive(Debug, Default)]
pub(super) struct History {
    next: u64,
    open: BTreeMap<u64, Open>,
    events: BTreeMap<u8, Vec<Event>>,
    outcomes: BTreeMap<u64, Outcome>,
    pub(super) accounts: Accounts,
    pub(super) acknowledged: u64,
    /// Transactions that committed, although other clients could have changed the watched key.
    pub(super) swapped: u64,
    /// Transactions that aborted because the watched key had changed.
    pub(super) changed: u64,
    /// Scripts that found the expected value.
    pub(super) compared: u64,
}

impl History {
    pub(super) fn invoke(&mut self, key: u8, action: Client, now: u64) -> u64 {
        self.next += 1;
        self.open.insert(
            self.next,
            Open {
                key,
                action,
                invoked: now,
            },
        );
        self.next
    }

    /// Records the outcome of an operation. It does not count if a check has already taken it as unknown.
    pub(super) fn settle(&mut self, id: u64, outcome: Outcome, now: u64) {
        let Some(Open {
            key,
            action,
            invoked,
        }) = self.open.remove(&id)
        else {
            return;
        };
        self.outcomes.insert(id, outcome);
        let (op, returned) = match (action, outcome) {
            (_, Outcome::Refused) => return,
            (_, Outcome::Unknown) if action.reads_only() => return,
            (
                Client::Write(value) | Client::WriteAsNewest(value) | Client::WriteLarge(value, _),
                _,
            ) => {
                let returned = (outcome == Outcome::Written).then_some(now);
                (Op::Write(value), returned)
            }
            (Client::Increment, Outcome::Number(answer)) => {
                (Op::Increment(Some(answer)), Some(now))
            }
            (Client::Increment, _) => (Op::Increment(None), None),
            (Client::Read, Outcome::Value(value)) => (Op::Read(value), Some(now)),
            (Client::Swap { .. }, Outcome::Changed) => {
                self.changed += 1;
                return;
            }
            (Client::Swap { seen, new, .. }, _) => {
                let returned = (outcome == Outcome::Written).then_some(now);
                self.swapped += u64::from(returned.is_some());
                (Op::Swap { seen, new }, returned)
            }
            // The comparison failed, so the operation counts as a read.
            (Client::CompareAndSet { .. }, Outcome::Number(found)) => {
                (Op::Read(Some(found)), Some(now))
            }
            (Client::CompareAndSet { .. }, Outcome::Value(found)) => (Op::Read(found), Some(now)),
            (Client::CompareAndSet { seen, new }, _) => {
                let returned = (outcome == Outcome::Written).then_some(now);
                self.compared += u64::from(returned.is_some());
                (Op::Swap { seen, new }, returned)
            }
            (Client::Transfer { to, amount, .. }, _) => {
                self.acknowledged += u64::from(outcome != Outcome::Unknown);
                return self.accounts.note_transfer(id, (key, to), amount, outcome);
            }
            (Client::Audit, Outcome::Sum(sum)) => return self.accounts.note_sum(id, sum),
            (Client::Watch, Outcome::Watched) => return,
            (_, other) => panic!("{action:?} was answered {other:?}"),
        };
        self.acknowledged += u64::from(returned.is_some());
        self.events.entry(key).or_default().push(Event {
            op,
            invoked,
            returned,
        });
    }

    /// Records that a register has lost its value with its Region.
    pub(super) fn note_loss(&mut self, key: u8, now: u64) {
        self.events.entry(key).or_default().push(Event {
            op: Op::Clear,
            invoked: now,
            returned: Some(now),
        });
    }

    /// Gives every unanswered operation an unknown outcome.
    pub(super) fn settle_open(&mut self, now: u64) {
        for id in self.open.keys().copied().collect::<Vec<_>>() {
            self.settle(id, Outcome::Unknown, now);
        }
    }

    /// Excludes all operations so far from later checks.
    pub(super) fn forget(&mut self) {
        self.open.clear();
        self.events.clear();
    }

    /// Number of operations so far.
    pub(super) fn asked(&self) -> u64 {
        self.next
    }

    /// How an operation ended, if it has.
    pub(super) fn outcome(&self, id: u64) -> Option<Outcome> {
        self.outcomes.get(&id).copied()
    }

    pub(super) fn is_open(&self, id: u64) -> bool {
        self.open.contains_key(&id)
    }

    /// Panics unless each key's history is linearizable. Operations still open count as unknown.
    pub(super) fn assert_linearizable(&mut self, seed: u64, now: u64) {
        self.settle_open(now);
        for (key, events) in &mut self.events {
            if is_linearizable(events) {
                continue;
            }
            events.sort_by_key(|event| event.invoked);
            let list: Vec<String> = events.iter().map(|event| format!("{event:?}")).collect();
            panic!(
                "seed {seed}: register {key} is not linearizable:\n{}",
                list.join("\n")
            );
        }
    }
}

/// The name of a register.
pub(super) fn key_name(key: u8) -> String {
    format!("register:{key}")
}

/// Builds the request for an operation.
pub(super) fn request(id: u64, key: u8, action: Client) -> Request {
    let mut commands = BytesMut::new();
    let name = key_name(key);
    let (mut needs_level, mut transaction) = (level::FIRST, None);
    match action {
        Client::WriteAsNewest(value) => {
            needs_level = level::NEWEST;
            let text = value.to_string();
            framing::push(&mut commands, &[b"PFADD", b"estimate", text.as_bytes()]);
            framing::push(&mut commands, &[b"PFDEBUG", b"TODENSE", b"estimate"]);
            framing::push(&mut commands, &[b"SET", name.as_bytes(), text.as_bytes()]);
        }
        Client::Write(value) => {
            change_collections(&mut commands, value);
            framing::push(
                &mut commands,
                &[b"SET", name.as_bytes(), value.to_string().as_bytes()],
            );
        }
        Client::WriteLarge(value, bytes) => {
            framing::push(&mut commands, &[b"SET", b"large", &vec![b'x'; bytes]]);
            framing::push(
                &mut commands,
                &[b"SET", name.as_bytes(), value.to_string().as_bytes()],
            );
        }
        Client::Increment => framing::push(&mut commands, &[b"INCR", name.as_bytes()]),
        Client::Swap { new, .. } => {
            transaction = Some(Transaction::default());
            let text = new.to_string();
            framing::push(&mut commands, &[b"SET", name.as_bytes(), text.as_bytes()]);
        }
        Client::CompareAndSet { seen, new } => {
            let seen = seen.map_or(String::new(), |seen| seen.to_string());
            let new = new.to_string();
            let args = [name.as_bytes(), seen.as_bytes(), new.as_bytes()];
            push_script(&mut commands, COMPARE_AND_SET, 1, &args);
        }
        Client::Transfer {
            to,
            amount,
            by_script: true,
        } => {
            push_scripted_transfer(&mut commands, id, (key, to), amount);
        }
        Client::Transfer { to, amount, .. } => {
            transaction = Some(Transaction::default());
            push_transfer(&mut commands, id, (key, to), amount);
        }
        Client::Read => framing::push(&mut commands, &[b"GET", name.as_bytes()]),
        Client::Watch | Client::Audit => {}
    }
    Request {
        db: 0,
        protocol: 2,
        commands: commands.freeze(),
        needs_level: needs_level.0,
        transaction: transaction.map(Box::new),
        ..Request::default()
    }
}

const COMPARE_AND_SET: &str = "
    local found = redis.call('GET', KEYS[1])
    if (found or '') == ARGV[1] then
        return redis.call('SET', KEYS[1], ARGV[2])
    end
    return tonumber(found)";

/// Appends an EVAL. The first `keys` of `args` are keys.
pub(super) fn push_script(commands: &mut BytesMut, script: &str, keys: u8, args: &[&[u8]]) {
    let count = keys.to_string();
    let eval: [&[u8]; 3] = [b"EVAL", script.as_bytes(), count.as_bytes()];
    framing::push(commands, &[&eval, args].concat());
}

/// Appends changes of collections to a write. Digests compare their state, whether it came from the log, a snapshot or a checkpoint.
/// There are a few changes of each, so that collections grow large, lose random members, and disappear.
fn change_collections(commands: &mut BytesMut, value: u64) {
    let text = value.to_string();
    let text = text.as_bytes();
    let name = |kind: &str| format!("{kind}:{}", value % 3).into_bytes();
    let (list, set, hash) = (name("list"), name("set"), name("hash"));
    let (zset, stream) = (name("zset"), name("stream"));
    let member = (value % 37).to_string();
    let long = vec![b'x'; (value % 41) as usize * 10];
    framing::push(commands, &[b"RPUSH", &list, text, &long]);
    framing::push(commands, &[b"SADD", &set, text, &long, member.as_bytes()]);
    framing::push(
        commands,
        &[b"HSET", &hash, member.as_bytes(), text, text, &long],
    );
    framing::push(
        commands,
        &[b"ZADD", &zset, text, member.as_bytes(), b"1", text],
    );
    framing::push(
        commands,
        &[b"XADD", &stream, b"MAXLEN", b"~", b"20", b"*", text, &long],
    );
    framing::push(commands, &[b"XGROUP", b"CREATE", &stream, b"g", b"0"]);
    framing::push(
        commands,
        &[
            b"XREADGROUP",
            b"GROUP",
            b"g",
            member.as_bytes(),
            b"COUNT",
            b"2",
            b"STREAMS",
            &stream,
            b">",
        ],
    );
    match value % 13 {
        0 => framing::push(commands, &[b"DEL", &list, &hash, &zset, &stream]),
        1..4 => framing::push(commands, &[b"SPOP", &set]),
        4..6 => framing::push(commands, &[b"SPOP", &set, b"3"]),
        6 => framing::push(commands, &[b"RENAME", &set, b"set:other"]),
        7 => framing::push(commands, &[b"LPOP", &list, b"2"]),
        8 => framing::push(commands, &[b"HDEL", &hash, member.as_bytes()]),
        9 => framing::push(
            commands,
            &[b"SDIFFSTORE", b"difference", &set, b"set:other"],
        ),
        10 => framing::push(commands, &[b"LTRIM", &list, b"1", b"-2"]),
        11 => framing::push(commands, &[b"ZPOPMIN", &zset, b"3"]),
        12 => framing::push(
            commands,
            &[b"XAUTOCLAIM", &stream, b"g", b"other", b"0", b"0"],
        ),
        _ => {}
    }
}
