//! Accounts between which money moves: whatever fails, none is made or lost, and nobody owes more than he may.
//!
//! A transfer is one transaction: it takes, gives, and writes itself into a ledger. It watches the account that it takes from, whose
//! balance it has read. Or it is one script, which looks at the balance itself. At the end the ledger must explain every balance.

use std::collections::HashMap;

use rand::RngExt as _;
use resp::Frame;
use tests::process::Client;

use crate::torture::check::check_pushes;
use crate::torture::load::{Answer, End, Push, Seen, Worker};

/// Few, so that transfers meet.
const ACCOUNTS: usize = 4;

/// What an account may owe: all begin with nothing.
const CREDIT: i64 = 50;

/// The largest transfer.
const MOST: i64 = 20;

/// Moves money if the account has enough; otherwise it answers nothing.
const TRANSFER: &str = "local balance = tonumber(redis.call('get', KEYS[1])) or 0
    if balance - ARGV[1] < -ARGV[2] then return false end
    redis.call('decrby', KEYS[1], ARGV[1])
    redis.call('incrby', KEYS[2], ARGV[1])
    redis.call('rpush', KEYS[3], ARGV[3])
    return balance";

/// Money that went from one account to another, or may have.
pub(crate) struct Transfer {
    from: usize,
    to: usize,
    amount: i64,
    /// Into the ledger.
    entry: Push,
}

fn names(tag: &str) -> [String; ACCOUNTS] {
    std::array::from_fn(|account| format!("account:{tag}:{account}"))
}

fn ledger(tag: &str) -> String {
    format!("ledger:{tag}")
}

/// Balances as they were read; an account that is not there has nothing.
fn balances(frame: &Frame) -> Option<Vec<i64>> {
    let number = |item: &Frame| match item.is_null() {
        true => Some(0),
        false => item.as_str()?.parse().ok(),
    };
    let balances: Vec<i64> = frame
        .as_slice()?
        .iter()
        .map(number)
        .collect::<Option<_>>()?;
    (balances.len() == ACCOUNTS).then_some(balances)
}

/// What is wrong with balances that were read at one moment.
fn judge(frame: &Frame) -> Option<String> {
    let right = balances(frame).is_some_and(|balances| {
        balances.iter().sum::<i64>() == 0 && balances.iter().all(|balance| *balance >= -CREDIT)
    });
    (!right).then(|| {
        format!("balances of accounts that sum up to 0 and owe {CREDIT} at most: {frame:?}")
    })
}

impl Worker {
    /// Moves money if the account has enough; false if the connection is of no more use.
    pub(crate) fn transfer(&mut self, client: &mut Client) -> bool {
        let names = names(&self.tag);
        let (from, to, amount) = self.draw_transfer();
        if !self.watch(client, &names[from]) {
            return false;
        }
        let End::Done(balance) = self.ask(client, &["GET", &names[from]]) else {
            return false;
        };
        let balance = balance
            .as_str()
            .map_or(0, |text| text.parse().expect("a number"));
        if balance - amount < -CREDIT {
            return matches!(self.ask(client, &["UNWATCH"]), End::Done(_));
        }
        self.hesitate();
        let number = self.unique();
        let (text, ledger) = (amount.to_string(), ledger(&self.tag));
        let answer = self.timed(|worker| {
            let commands: [&[&str]; 3] = [
                &["DECRBY", &names[from], &text],
                &["INCRBY", &names[to], &text],
                &["RPUSH", &ledger, &number.to_string()],
            ];
            worker.exec(client, &commands)
        });
        let Some(answer) = answer else { return true };
        if self.is_off(&answer) {
            return true;
        }
        if let Some(reply) = &answer.reply {
            let left = reply
                .as_slice()
                .and_then(|replies| replies.first()?.as_integer());
            if left != Some(balance - amount) {
                self.seen.wrong = Some(format!(
                    "{amount} of a watched balance of {balance}: {reply:?}"
                ));
            }
        }
        self.note_transfer((from, to, amount), number, &answer);
        answer.reply.is_some()
    }

    /// The same with a script.
    pub(crate) fn transfer_by_script(&mut self, client: &mut Client) -> bool {
        let names = names(&self.tag);
        let (from, to, amount) = self.draw_transfer();
        let number = self.unique();
        let ledger = ledger(&self.tag);
        let keys = [&names[from], &names[to], &ledger].map(String::as_str);
        let args = [amount.to_string(), CREDIT.to_string(), number.to_string()];
        let args = args.each_ref().map(String::as_str);
        let answer = self.timed(|worker| worker.eval(client, TRANSFER, &keys, &args));
        let Some(answer) = answer else { return true };
        if !answer.reply.as_ref().is_some_and(Frame::is_null) {
            self.note_transfer((from, to, amount), number, &answer);
        }
        answer.reply.is_some()
    }

    /// From where, to where, and how much.
    fn draw_transfer(&mut self) -> (usize, usize, i64) {
        let from = self.random.random_range(0..ACCOUNTS);
        let to = (from + self.random.random_range(1..ACCOUNTS)) % ACCOUNTS;
        (from, to, self.random.random_range(1..=MOST))
    }

    fn note_transfer(
        &mut self,
        (from, to, amount): (usize, usize, i64),
        number: u64,
        answer: &Answer,
    ) {
        self.seen.transfers.push(Transfer {
            from,
            to,
            amount,
            entry: Push {
                number,
                invoked: answer.invoked,
                returned: answer.returned,
            },
        });
    }

    /// Reads all accounts, with one command, one transaction or one script.
    pub(crate) fn audit(&mut self, client: &mut Client) -> bool {
        let names = names(&self.tag);
        let names = names.each_ref().map(String::as_str);
        let kind = self.random.random_range(0..3);
        let answer = self.timed(|worker| match kind {
            0 => worker.ask(client, &[&["MGET"], &names[..]].concat()),
            1 => {
                let reads = names.map(|name| ["GET", name]);
                worker.exec(client, &reads.each_ref().map(|read| &read[..]))
            }
            _ => worker.eval(
                client,
                "return redis.call('mget', unpack(KEYS))",
                &names,
                &[],
            ),
        });
        let Some(answer) = answer else { return true };
        if let Some(wrong) = answer.reply.as_ref().and_then(judge) {
            self.seen.wrong = Some(wrong);
        }
        answer.reply.is_some()
    }
}

/// The ledger has every transfer that was acknowledged, none twice and none that was refused, and explains the balances.
pub(crate) fn check(tag: &str, seen: &[Seen], client: &mut Client) -> Result<(), String> {
    let (names, ledger) = (names(tag), ledger(tag));
    let mut read = vec!["MGET"];
    read.extend(names.iter().map(String::as_str));
    // What was not answered may happen yet: all is read at one moment.
    let commands: [&[&str]; 4] = [
        &["MULTI"],
        &["LRANGE", &ledger, "0", "-1"],
        &read,
        &["EXEC"],
    ];
    let reply = commands
        .iter()
        .try_fold(Frame::Null, |_, command| client.call(command));
    let reply = reply.map_err(|error| format!("{ledger} cannot be read: {error}"))?;
    let Some([entries, accounts]) = reply.as_slice() else {
        return Err(format!("{ledger}: {reply:?}"));
    };
    let transfers = || seen.iter().flat_map(|seen| &seen.transfers);
    let pushes: Vec<&Push> = transfers().map(|transfer| &transfer.entry).collect();
    let done = check_pushes(&ledger, entries, &pushes)?;
    let known: HashMap<u64, &Transfer> = transfers()
        .map(|transfer| (transfer.entry.number, transfer))
        .collect();
    let mut expected = vec![0; ACCOUNTS];
    for transfer in done.iter().map(|number| known[number]) {
        expected[transfer.from] -= transfer.amount;
        expected[transfer.to] += transfer.amount;
    }
    match balances(accounts) == Some(expected.clone()) {
        true => Ok(()),
        false => Err(format!(
            "the transfers in {ledger} come to {expected:?}, the accounts have {accounts:?}"
        )),
    }
}
