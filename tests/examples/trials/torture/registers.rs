//! Registers whose history must be that of one register, two keys that are always written and read together, and a list.

use rand::RngExt as _;
use resp::Frame;
use tests::process::Client;
use tests::sim::linearizable::{Event, Op};

use crate::torture::load::{Answer, Push, Worker};

/// Registers of one cycle.
const REGISTERS: u64 = 5;

/// The register that is two keys.
const PAIR: u64 = REGISTERS;

/// Writes a register if it still has the value that was read, and answers which one it had.
const SWAP: &str = "local value = redis.call('get', KEYS[1])
    if (value or '') == ARGV[1] then redis.call('set', KEYS[1], ARGV[2]) end
    return value";

impl Worker {
    fn any_register(&mut self) -> (u64, String) {
        let register = self.random.random_range(0..REGISTERS);
        (register, format!("register:{}:{register}", self.cycle))
    }

    /// Reads or changes a register, or pushes to the list; false if the connection is of no more use.
    pub(crate) fn use_register(&mut self, client: &mut Client) -> bool {
        let (register, key) = self.any_register();
        let list = format!("list:{}", self.cycle);
        let value = self.unique();
        let text = value.to_string();
        let kind = self.random.random_range(0..10);
        let args: &[&str] = match kind {
            0..4 => &["GET", &key],
            4..6 => &["SET", &key, &text],
            6..8 => &["INCR", &key],
            _ => &["RPUSH", &list, &text],
        };
        let Some(answer) = self.timed(|worker| worker.ask(client, args)) else {
            return true;
        };
        let number = |frame: &Frame| frame.as_integer().and_then(|n| u64::try_from(n).ok());
        match kind {
            0..4 => return self.read(register, &answer).is_some(),
            4..6 => self.note(register, Op::Write(value), &answer),
            6..8 => {
                let counted = answer.reply.as_ref().and_then(number);
                self.note(register, Op::Increment(counted), &answer);
            }
            _ => self.seen.pushes.push(Push {
                number: value,
                invoked: answer.invoked,
                returned: answer.returned,
            }),
        }
        answer.reply.is_some()
    }

    /// Reads or writes both keys of the pair, with one command or one transaction.
    pub(crate) fn use_pair(&mut self, client: &mut Client) -> bool {
        let key = format!("register:{}:{PAIR}", self.tag);
        let other = format!("other:{}:{PAIR}", self.tag);
        let value = self.unique();
        let text = value.to_string();
        let writes = self.random.random();
        let in_transaction = self.random.random();
        let answer = self.timed(|worker| match (writes, in_transaction) {
            (true, true) => worker.exec(client, &[&["SET", &key, &text], &["SET", &other, &text]]),
            (true, false) => worker.ask(client, &["MSET", &key, &text, &other, &text]),
            (false, true) => worker.exec(client, &[&["GET", &key], &["GET", &other]]),
            (false, false) => worker.ask(client, &["MGET", &key, &other]),
        });
        let Some(answer) = answer else { return true };
        if !writes {
            return self.read(PAIR, &answer).is_some();
        }
        self.note(PAIR, Op::Write(value), &answer);
        answer.reply.is_some()
    }

    /// Counts a register up, unless somebody changes it meanwhile.
    pub(crate) fn swap(&mut self, client: &mut Client) -> bool {
        let (register, key) = self.any_register();
        if !self.watch(client, &key) {
            return false;
        }
        let read = self.timed(|worker| worker.ask(client, &["GET", &key]));
        let Some(seen) = read.and_then(|answer| self.read(register, &answer)) else {
            return false;
        };
        self.hesitate();
        let new = seen.unwrap_or(0) + 1;
        let text = new.to_string();
        let answer = self.timed(|worker| worker.exec(client, &[&["SET", &key, &text]]));
        let Some(answer) = answer else { return true };
        if self.is_off(&answer) {
            return true;
        }
        self.note(register, Op::Swap { seen, new }, &answer);
        answer.reply.is_some()
    }

    /// The same with a script that compares.
    pub(crate) fn swap_by_script(&mut self, client: &mut Client) -> bool {
        let (register, key) = self.any_register();
        let read = self.timed(|worker| worker.ask(client, &["GET", &key]));
        let Some(seen) = read.and_then(|answer| self.read(register, &answer)) else {
            return false;
        };
        self.hesitate();
        let new = seen.unwrap_or(0) + 1;
        let expected = seen.map_or_else(String::new, |seen| seen.to_string());
        let answer =
            self.timed(|worker| worker.eval(client, SWAP, &[&key], &[&expected, &new.to_string()]));
        let Some(answer) = answer else { return true };
        let had = answer.reply.as_ref().map(|reply| reply.as_str());
        if had.is_some_and(|had| had.unwrap_or_default() != expected) {
            // It has only read.
            return self.read(register, &answer).is_some();
        }
        self.note(register, Op::Swap { seen, new }, &answer);
        answer.reply.is_some()
    }

    /// Whether a transaction was not executed because something watched has changed.
    pub(crate) fn is_off(&mut self, answer: &Answer) -> bool {
        let is_off = answer.reply.as_ref().is_some_and(Frame::is_null);
        self.seen.off += u64::from(is_off);
        self.seen.held += u64::from(answer.reply.is_some() && !is_off);
        is_off
    }

    fn note(&mut self, register: u64, op: Op, answer: &Answer) {
        let events = self.seen.registers.entry(register).or_default();
        events.push(Event {
            op,
            invoked: answer.invoked,
            returned: answer.returned,
        });
    }

    /// Notes what was read; none if there is no answer.
    fn read(&mut self, register: u64, answer: &Answer) -> Option<Option<u64>> {
        let value = self.one_value(answer.reply.as_ref()?);
        let value = value.map(|text| text.parse().expect("a number"));
        self.note(register, Op::Read(value), answer);
        Some(value)
    }

    /// The value that was read; of the pair the one that both keys must have.
    fn one_value<'a>(&mut self, frame: &'a Frame) -> Option<&'a str> {
        let Some([one, other]) = frame.as_slice() else {
            return frame.as_str();
        };
        if one.as_str() != other.as_str() {
            let text = "two keys that are always written together differed";
            self.seen.wrong = Some(format!("{text}: {frame:?}"));
        }
        one.as_str()
    }
}
