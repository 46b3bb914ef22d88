//! Transactions over several slots, and the checker of their strict serializability. The simulation and `torture` share both.
//!
//! Each transaction appends its id to some *logs* and reads the lengths of others. A log is a list or a string, in a slot of its own.
//! At the end, the logs give the order of all writes, as in Elle (Kingsbury and Alvaro, 2020). Together with the reads and with real
//! time, that order must have no cycle.

use std::collections::BTreeMap;

use resp::Frame;

/// The number of logs. The even ones are lists, and the odd ones strings.
pub const LOGS: u64 = 6;

/// The digits of an id.
const ID_BYTES: usize = 8;

/// Appends `ARGV[1]` to the logs that it declares.
const DECLARING: &str = "local lengths = {}
    for i, key in ipairs(KEYS) do lengths[i] = redis.call(ARGV[i + 1], key, ARGV[1]) end
    return lengths";

/// Appends `ARGV[1]` to the list that it declares, and then to the string that the new length chooses.
const STRAYING: &str = "local length = redis.call('rpush', KEYS[1], ARGV[1])
    return {length, redis.call('append', ARGV[2] .. (length % 3 * 2 + 1), ARGV[1])}";

/// How a transaction is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// One command that appends.
    Append,
    /// One command that reads a length.
    Read,
    /// MULTI: appends to two logs, and reads a third.
    Multi,
    /// MULTI: reads three logs.
    ReadingMulti,
    /// MULTI behind WATCH: reads the watched log, and appends to two others.
    Watching,
    /// A script that declares its two logs.
    Declaring,
    /// A script that finds its second log by what it reads.
    Straying,
    /// MGET of all strings. It need not be serializable, but must show no transaction in part.
    Mget,
}

/// One transaction of a client.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// How it is sent.
    pub form: Form,
    id: u64,
    prefix: String,
    /// Three different logs.
    logs: [u64; 3],
}

/// The length of a log, as a transaction has seen it.
#[derive(Clone, Copy, Debug)]
struct Seen {
    log: u64,
    length: usize,
    /// The last element is the transaction's own.
    has_appended: bool,
}

#[derive(Debug)]
enum Outcome {
    Unknown,
    Refused,
    Done { ended_ns: u64, seen: Vec<Seen> },
}

#[derive(Debug)]
struct Operation {
    form: Form,
    began_ns: u64,
    /// The logs that it appends to, as far as they are known in advance.
    targets: Vec<u64>,
    outcome: Outcome,
}

/// The transactions on one set of logs.
pub struct History {
    prefix: String,
    /// By id.
    operations: Vec<Operation>,
    /// Acknowledged writes may be lost. They must still be whole or absent.
    pub may_lose_writes: bool,
    /// The logs that `memory-only` has emptied, each with the last time of that. A transaction may lack its part in them.
    emptied: BTreeMap<u64, u64>,
}

impl Form {
    const ALL: [Self; 8] = [
        Self::Append,
        Self::Read,
        Self::Multi,
        Self::ReadingMulti,
        Self::Watching,
        Self::Declaring,
        Self::Straying,
        Self::Mget,
    ];

    /// Whether its commands go between MULTI and EXEC.
    pub fn is_multi(self) -> bool {
        matches!(self, Self::Multi | Self::ReadingMulti | Self::Watching)
    }

    fn appends(self) -> usize {
        match self {
            Self::Read | Self::ReadingMulti | Self::Mget => 0,
            Self::Append => 1,
            Self::Multi | Self::Watching | Self::Declaring | Self::Straying => 2,
        }
    }
}

fn is_list(log: u64) -> bool {
    log.is_multiple_of(2)
}

fn words<const N: usize>(words: [&str; N]) -> Vec<String> {
    words.map(str::to_owned).into()
}

impl Transaction {
    fn key(&self, log: u64) -> String {
        format!("{}{log}", self.prefix)
    }

    /// The key that [`Form::Watching`] watches, and the command that reads it before MULTI.
    pub fn watched(&self) -> (String, Vec<String>) {
        (self.key(self.logs[2]), self.read(self.logs[2]))
    }

    fn read(&self, log: u64) -> Vec<String> {
        words([if is_list(log) { "LLEN" } else { "STRLEN" }, &self.key(log)])
    }

    /// Its commands, without WATCH, MULTI and EXEC.
    pub fn commands(&self) -> Vec<Vec<String>> {
        let (id, [a, b, c]) = (format!("{:0ID_BYTES$}", self.id), self.logs);
        let name = |log| if is_list(log) { "RPUSH" } else { "APPEND" };
        let append = |log| words([name(log), &self.key(log), &id]);
        match self.form {
            Form::Append => vec![append(a)],
            Form::Read => vec![self.read(a)],
            Form::Multi | Form::Watching => vec![append(a), append(b), self.read(c)],
            Form::ReadingMulti => self.logs.map(|log| self.read(log)).into(),
            Form::Declaring => vec![words([
                "EVAL",
                DECLARING,
                "2",
                &self.key(a),
                &self.key(b),
                &id,
                name(a),
                name(b),
            ])],
            Form::Straying => vec![words([
                "EVAL",
                STRAYING,
                "1",
                &self.key(a & !1),
                &id,
                &self.prefix,
            ])],
            Form::Mget => vec![words(["MGET", &self.key(1), &self.key(3), &self.key(5)])],
        }
    }

    fn seen(&self, reply: &Frame) -> Vec<Seen> {
        let replies = reply.as_slice().unwrap_or(std::slice::from_ref(reply));
        let number = |reply: &Frame| match (self.form, reply.as_integer()) {
            (Form::Mget, _) => reply.as_str().map_or(0, str::len),
            (_, Some(number)) => number as usize,
            (_, None) => panic!("{self:?} got {reply:?}"),
        };
        let logs = match self.form {
            Form::Straying => [self.logs[0] & !1, number(&replies[0]) as u64 % 3 * 2 + 1, 0],
            Form::Mget => [1, 3, 5],
            _ => self.logs,
        };
        let seen = |(nth, (reply, log))| Seen {
            log,
            length: number(reply) / if is_list(log) { 1 } else { ID_BYTES },
            has_appended: nth < self.form.appends(),
        };
        replies.iter().zip(logs).enumerate().map(seen).collect()
    }
}

impl History {
    /// A history of the logs whose keys begin with `prefix`.
    pub fn new(prefix: String) -> Self {
        Self {
            prefix,
            operations: Vec::new(),
            may_lose_writes: false,
            emptied: BTreeMap::new(),
        }
    }

    /// Records that the logs whose keys pass `is_lost` were emptied at `now_ns`.
    pub fn note_loss(&mut self, is_lost: impl Fn(&str) -> bool, now_ns: u64) {
        let logs = (0..LOGS).filter(|log| is_lost(&format!("{}{log}", self.prefix)));
        self.emptied.extend(logs.map(|log| (log, now_ns)));
    }

    /// Whether some writes may be missing, so that new logs would be checked more strictly.
    pub fn has_losses(&self) -> bool {
        self.may_lose_writes || !self.emptied.is_empty()
    }

    /// Draws a transaction that is sent at `now_ns`. `below` draws a number. Its outcome is unknown until [`Self::end`].
    pub fn begin(&mut self, now_ns: u64, mut below: impl FnMut(u64) -> u64) -> Transaction {
        let form = Form::ALL[below(Form::ALL.len() as u64) as usize];
        let mut logs: Vec<_> = (0..LOGS).collect();
        let logs = [(); 3].map(|()| logs.swap_remove(below(logs.len() as u64) as usize));
        self.operations.push(Operation {
            form,
            began_ns: now_ns,
            targets: match form {
                Form::Straying => vec![logs[0] & !1],
                _ => logs[..form.appends()].to_vec(),
            },
            outcome: Outcome::Unknown,
        });
        Transaction {
            form,
            id: self.operations.len() as u64 - 1,
            prefix: self.prefix.clone(),
            logs,
        }
    }

    /// Records the reply to the command or to EXEC. `watched` is the reply to the read behind WATCH.
    pub fn end(
        &mut self,
        transaction: &Transaction,
        reply: &Frame,
        watched: Option<&Frame>,
        now_ns: u64,
    ) {
        self.operations[transaction.id as usize].outcome = match reply {
            Frame::Error(text) if text.starts_with(b"UNCERTAIN") => Outcome::Unknown,
            Frame::Error(text) if text.ends_with(b"not executed") => Outcome::Refused,
            Frame::NullArray | Frame::Null => Outcome::Refused,
            reply => {
                let last = reply.as_slice().and_then(<[_]>::last);
                assert!(
                    watched.is_none_or(|it| Some(it) == last),
                    "a watched key has changed: {transaction:?} read {watched:?}, then got {reply:?}"
                );
                Outcome::Done {
                    ended_ns: now_ns,
                    seen: transaction.seen(reply),
                }
            }
        };
    }

    /// Records that a transaction was not executed.
    pub fn refuse(&mut self, transaction: &Transaction) {
        self.operations[transaction.id as usize].outcome = Outcome::Refused;
    }

    /// The number of transactions over several slots that have written and were acknowledged.
    pub fn acknowledged(&self) -> u64 {
        let counts =
            |it: &&Operation| it.form.appends() > 1 && matches!(it.outcome, Outcome::Done { .. });
        self.operations.iter().filter(counts).count() as u64
    }

    /// The commands that read the whole logs, for [`Self::check`].
    pub fn final_reads(&self) -> Vec<Vec<String>> {
        let read = |log| match (is_list(log), format!("{}{log}", self.prefix)) {
            (true, key) => words(["LRANGE", &key, "0", "-1"]),
            (false, key) => words(["GET", &key]),
        };
        (0..LOGS).map(read).collect()
    }

    /// Checks the history against the replies to [`Self::final_reads`], once no transaction is under way. The error names the violation.
    pub fn check(&self, replies: &[Frame]) -> Result<(), String> {
        let logs: Vec<_> = replies.iter().map(ids_of).collect();
        let places = self.check_whole(&logs)?;
        self.check_emptied(&logs)?;
        if self.may_lose_writes {
            return Ok(());
        }
        let mut order = Order::new(&self.operations);
        for ids in &logs {
            ids.windows(2).for_each(|pair| order.add(pair[0], pair[1]));
        }
        for (id, operation) in self.operations.iter().enumerate() {
            let Outcome::Done { seen, .. } = &operation.outcome else {
                continue;
            };
            let mut seen = seen.clone();
            seen.retain(|it| !self.emptied.contains_key(&it.log));
            for Seen {
                log,
                length,
                has_appended,
            } in &seen
            {
                let (before, behind) =
                    logs[*log as usize]
                        .split_at_checked(*length)
                        .ok_or(format!(
                            "not serializable: {id} has seen a write that is lost: {operation:?}"
                        ))?;
                if *has_appended && before.last() != Some(&id) {
                    return Err(format!(
                        "not serializable: the write of {id} is lost: {operation:?}"
                    ));
                }
                if operation.form == Form::Mget {
                    check_not_in_part(&seen, before, &places)?;
                    continue;
                }
                before
                    .last()
                    .iter()
                    .for_each(|writer| order.add(**writer, id));
                behind
                    .first()
                    .iter()
                    .for_each(|writer| order.add(id, **writer));
            }
        }
        let describe = |id: usize| format!("{id}: {:?}", self.operations[id]);
        order.cycle().map_or(Ok(()), |ids| {
            Err(format!(
                "not serializable: a cycle of {:#?}",
                Vec::from_iter(ids.into_iter().map(describe))
            ))
        })
    }

    /// Checks that an emptied log has no write that was acknowledged before.
    fn check_emptied(&self, logs: &[Vec<usize>]) -> Result<(), String> {
        for (log, emptied_ns) in &self.emptied {
            let is_older = |id: &&usize| matches!(self.operations[**id].outcome, Outcome::Done { ended_ns, .. } if ended_ns < *emptied_ns);
            if let Some(id) = logs[*log as usize].iter().find(is_older) {
                return Err(format!("a lost key has returned: log {log} has {id}"));
            }
        }
        Ok(())
    }

    /// Checks that these logs have all writes of each transaction, or none. Returns the places of the writes.
    fn check_whole(&self, logs: &[Vec<usize>]) -> Result<Places, String> {
        let mut places = Places::new();
        for (log, ids) in (0..).zip(logs) {
            ids.iter()
                .enumerate()
                .for_each(|(at, id)| places.entry(*id).or_default().push((log, at)));
        }
        for (id, found) in &places {
            let operation = &self.operations[*id];
            if matches!(operation.outcome, Outcome::Refused) {
                return Err(format!(
                    "a refused transaction has written: {id} is at {found:?}"
                ));
            }
            let is_explained = |log: &u64| {
                self.emptied.contains_key(log) || found.iter().any(|(other, _)| other == log)
            };
            let is_whole = match self.emptied.is_empty() {
                true => found.len() == operation.form.appends(),
                false => {
                    found.len() <= operation.form.appends()
                        && operation.targets.iter().all(is_explained)
                }
            };
            if !is_whole {
                return Err(format!(
                    "a transaction is not whole: {id} is at {found:?}: {operation:?}"
                ));
            }
        }
        Ok(places)
    }
}

/// The log and the position of each write, by its transaction.
type Places = BTreeMap<usize, Vec<(u64, usize)>>;

fn ids_of(log: &Frame) -> Vec<usize> {
    let text = match log {
        Frame::Error(_) => panic!("a final read has failed: {log:?}"),
        Frame::Array(elements) => elements.iter().filter_map(Frame::as_str).collect(),
        string => string.as_str().unwrap_or_default().to_owned(),
    };
    let id = |at: usize| text[at..at + ID_BYTES].parse().expect("an id");
    (0..text.len()).step_by(ID_BYTES).map(id).collect()
}

/// Checks that an MGET which shows these writers shows their writes in its other logs too.
fn check_not_in_part(seen: &[Seen], writers: &[usize], places: &Places) -> Result<(), String> {
    let is_missed =
        |(log, at): &(u64, usize)| seen.iter().any(|it| it.log == *log && it.length <= *at);
    match writers.iter().find(|id| places[id].iter().any(is_missed)) {
        Some(id) => Err(format!(
            "MGET shows a part of the transaction {id}: {seen:?}"
        )),
        None => Ok(()),
    }
}

/// Which transactions come before which. Behind their nodes is a chain with a node for each reply, which stands for real time.
struct Order {
    successors: Vec<Vec<usize>>,
    transactions: usize,
}

impl Order {
    fn new(operations: &[Operation]) -> Self {
        let end = |(id, it): (usize, &Operation)| match it.outcome {
            Outcome::Done { ended_ns, .. } => Some((ended_ns, id)),
            _ => None,
        };
        let mut ends: Vec<_> = operations.iter().enumerate().filter_map(end).collect();
        ends.sort_unstable();
        let first = operations.len();
        let mut order = Self {
            successors: vec![Vec::new(); first + ends.len()],
            transactions: first,
        };
        for (nth, (_, id)) in ends.iter().enumerate() {
            order.add(*id, first + nth);
            order.add(first + nth.saturating_sub(1), first + nth);
        }
        for (id, operation) in operations.iter().enumerate() {
            if let Some(nth) = ends
                .partition_point(|(ended_ns, _)| *ended_ns < operation.began_ns)
                .checked_sub(1)
            {
                order.add(first + nth, id);
            }
        }
        order
    }

    fn add(&mut self, earlier: usize, later: usize) {
        if earlier != later {
            self.successors[earlier].push(later);
        }
    }

    /// The transactions of a cycle, if there is one.
    fn cycle(mut self) -> Option<Vec<usize>> {
        // A node without successors left is finished, or on the path.
        let mut is_on_path = vec![false; self.successors.len()];
        for start in 0..self.successors.len() {
            let mut path = vec![start];
            while let Some(&node) = path.last() {
                let next = self.successors[node].pop();
                is_on_path[node] = next.is_some();
                match next {
                    Some(next) if is_on_path[next] => {
                        let cycle = path.into_iter().skip_while(|it| *it != next);
                        return Some(cycle.filter(|it| *it < self.transactions).collect());
                    }
                    Some(next) => path.push(next),
                    None => drop(path.pop()),
                }
            }
        }
        None
    }
}
