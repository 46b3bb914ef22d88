//! Bank accounts between which clients move money. No fault may create or destroy any.
//!
//! A transfer is one transaction or script: it debits, credits, and appends its id to a ledger. All balances start at 0, so their sum is
//! always 0. At the end, the ledger must explain every balance.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use keyspace::dataset::View;
use state_machine::{Machine, framing};
use storage::ids::{DbIndex, RegionId};
use storage::shard::slot_of;

use super::World;
use super::client::{Outcome, push_script};

/// The number of accounts.
pub(super) const ACCOUNTS: u8 = 4;

/// The key of the ledger, a string of transfer ids.
const LEDGER: &str = "{bank}:ledger";

/// Money that went from one account to another, or may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    from: u8,
    to: u8,
    amount: u8,
    is_certain: bool,
}

/// The clients' operations on accounts, and their outcomes.
#[derive(Debug, Default)]
pub(super) struct Accounts {
    transfers: BTreeMap<u64, Transfer>,
    /// Operations that saw a sum other than 0.
    wrong: BTreeMap<u64, i64>,
    /// The last operation that began before a Reset.
    pub(super) may_be_lost_up_to: u64,
}

impl Accounts {
    pub(super) fn note_transfer(
        &mut self,
        id: u64,
        (from, to): (u8, u8),
        amount: u8,
        outcome: Outcome,
    ) {
        let transfer = Transfer {
            from,
            to,
            amount,
            is_certain: outcome != Outcome::Unknown,
        };
        self.transfers.insert(id, transfer);
    }

    pub(super) fn note_sum(&mut self, id: u64, sum: i64) {
        if sum != 0 {
            self.wrong.insert(id, sum);
        }
    }

    /// Panics unless the transfers explain the balances and the ledger of this replica.
    pub(super) fn assert_explain(&self, seed: u64, machine: &Machine) {
        let (balances, ledger) = read(machine);
        if let Err(wrong) = self.judge(&balances, &ledger) {
            panic!("seed {seed}: {wrong}");
        }
    }

    /// Checks these balances and this ledger. The error says what is wrong.
    fn judge(&self, balances: &[i64], ledger: &[u64]) -> Result<(), String> {
        if let Some((id, sum)) = self.wrong.first_key_value() {
            return Err(format!("operation {id} saw accounts that sum up to {sum}"));
        }
        let mut done = BTreeSet::new();
        let mut expected = vec![0; usize::from(ACCOUNTS)];
        for id in ledger {
            if !done.insert(id) {
                return Err(format!("transfer {id} was executed twice"));
            }
            let Some(transfer) = self.transfers.get(id) else {
                return Err(format!("transfer {id} was refused, and executed"));
            };
            expected[usize::from(transfer.from)] -= i64::from(transfer.amount);
            expected[usize::from(transfer.to)] += i64::from(transfer.amount);
        }
        let mut certain = self
            .transfers
            .range(self.may_be_lost_up_to + 1..)
            .filter(|(_, it)| it.is_certain);
        if let Some((id, _)) = certain.find(|(id, _)| !done.contains(id)) {
            return Err(format!("transfer {id} was acknowledged, and is lost"));
        }
        match balances == expected {
            true => Ok(()),
            false => Err(format!(
                "the accounts have {balances:?}, the transfers come to {expected:?}"
            )),
        }
    }
}

/// The key of an account. All accounts are in the ledger's slot.
pub(super) fn account(number: u8) -> String {
    format!("{{bank}}:{number}")
}

/// Appends the commands of a transfer.
pub(super) fn push_transfer(commands: &mut BytesMut, id: u64, (from, to): (u8, u8), amount: u8) {
    let amount = amount.to_string();
    let (from, to) = (account(from), account(to));
    framing::push(commands, &[b"DECRBY", from.as_bytes(), amount.as_bytes()]);
    framing::push(commands, &[b"INCRBY", to.as_bytes(), amount.as_bytes()]);
    let entry = format!("{id} ");
    framing::push(commands, &[b"APPEND", LEDGER.as_bytes(), entry.as_bytes()]);
}

const TRANSFER: &str = "
    redis.call('DECRBY', KEYS[1], ARGV[1])
    redis.call('INCRBY', KEYS[2], ARGV[1])
    return redis.call('APPEND', KEYS[3], ARGV[2])";

/// Appends a transfer as one script.
pub(super) fn push_scripted_transfer(
    commands: &mut BytesMut,
    id: u64,
    (from, to): (u8, u8),
    amount: u8,
) {
    let (from, to) = (account(from), account(to));
    let (amount, entry) = (amount.to_string(), format!("{id} "));
    let args = [&from, &to, LEDGER, &amount, &entry].map(str::as_bytes);
    push_script(commands, TRANSFER, 3, &args);
}

pub(super) fn text(view: &View<'_>, key: &str) -> Option<String> {
    let object = view.lookup(key.as_bytes()).expect("the engine works")?;
    let text = object.string().expect("a string");
    Some(String::from_utf8(text.to_vec()).expect("digits"))
}

/// Reads the balances and the ledger.
fn read(machine: &Machine) -> (Vec<i64>, Vec<u64>) {
    let dataset = machine.dataset().read();
    let view = dataset.view(DbIndex(0), dataset.now_ms());
    let balance = |number| {
        let text = text(&view, &account(number));
        text.map_or(0, |text| text.parse().expect("a number"))
    };
    let ledger = text(&view, LEDGER).unwrap_or_default();
    let entries = ledger.split_whitespace();
    (
        (0..ACCOUNTS).map(balance).collect(),
        entries.map(|id| id.parse().expect("a number")).collect(),
    )
}

/// The sum of all balances.
pub(super) fn sum(machine: &Machine) -> i64 {
    read(machine).0.iter().sum()
}

impl World {
    /// Panics unless every transfer was executed completely and once, or not at all, in line with its reply. All members must have the
    /// same data.
    pub fn assert_accounts(&self) {
        let mut history = self.scene.history.borrow_mut();
        history.settle_open(self.scene.tasks.time_ns());
        let (member, slot) = (self.any_store(), slot_of(LEDGER.as_bytes()));
        let bank = RegionId(member.root().owners().of(slot).region);
        let mut stores = std::iter::once(member).chain(self.scene.running());
        let machine = stores
            .find_map(|it| it.machine(bank))
            .expect("a listed Region");
        history
            .accounts
            .assert_explain(self.scene.options.seed, &machine);
    }
}
