//! GROUPBY. A group keeps only the states of its reducers, not its rows.

use std::collections::{BTreeMap, BTreeSet, btree_map};

use bytes::Bytes;

use super::reducers::{Method, Reducer};
use super::state::State;
use super::{Role, check_count, property};
use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::part::Row;
use crate::request::MAX_ROWS;
use crate::source::Meter;
use crate::value::Value;

/// The memory of a group, besides its keys and states.
const GROUP_BYTES: usize = 120;

/// A GROUPBY step.
#[derive(Debug)]
pub(super) struct Grouping {
    keys: Vec<Bytes>,
    reducers: Vec<Reducer>,
    /// The properties that are loaded only for reducers. `COLLECT FIELDS *` leaves them out.
    pub(super) hidden: BTreeSet<Bytes>,
}

impl Grouping {
    pub(super) fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        let keys = args.list()?.rest();
        check_count(keys.len())?;
        let keys: Vec<_> = keys.iter().copied().map(property).collect();
        let (mut reducers, mut names) = (Vec::new(), BTreeSet::from_iter(keys.clone()));
        for count in 1.. {
            if !args.flag("REDUCE") {
                break;
            }
            check_count(count)?;
            let reducer = Reducer::parse(args)?;
            if names.insert(reducer.name.clone()) {
                reducers.push(reducer);
            } else if !reducers.contains(&reducer) {
                return Err(Error::coded(
                    "SEARCH_FIELD_DUP",
                    format!(
                        "Property `{}` specified more than once",
                        shown(&reducer.name)
                    ),
                ));
            }
        }
        Ok(Self {
            keys,
            reducers,
            hidden: BTreeSet::new(),
        })
    }

    pub(super) fn inputs(&self) -> impl Iterator<Item = (Bytes, Role)> {
        let reduced = self.reducers.iter().flat_map(Reducer::properties);
        let keys = self.keys.iter().map(|it| (it.clone(), Role::GroupKey));
        keys.chain(reduced.map(|it| (it.clone(), Role::Reduced)))
    }

    pub(super) fn outputs(&self) -> impl Iterator<Item = Bytes> {
        let reduced = self.reducers.iter().map(|it| &it.name);
        self.keys.iter().chain(reduced).cloned()
    }

    pub(super) fn collects(&self) -> bool {
        self.reducers.iter().any(|it| it.method == Method::Collect)
    }
}

/// The elements of a list, or else the value itself.
pub(super) fn elements(value: &Value) -> &[Value] {
    match value {
        Value::List(elements) if elements.is_empty() => &[Value::Null],
        Value::List(elements) => elements,
        value => std::slice::from_ref(value),
    }
}

struct Group {
    keys: Vec<Value>,
    states: Vec<State>,
}

impl Group {
    /// Its memory, without what its states hold by themselves.
    fn bytes(&self, rank: &[u8]) -> usize {
        let keys = self.keys.iter().map(Value::bytes);
        GROUP_BYTES + rank.len() + keys.sum::<usize>() + size_of_val(&self.states[..])
    }
}

/// The groups of the rows so far, by the ranks of their keys.
pub(super) struct Groups<'g> {
    grouping: &'g Grouping,
    groups: BTreeMap<Vec<u8>, Group>,
}

impl<'g> Groups<'g> {
    pub(super) fn new(grouping: &'g Grouping) -> Self {
        Self {
            grouping,
            groups: BTreeMap::new(),
        }
    }

    /// Adds a row, or an index's [share](Row::is_share) of a group. `place` is the row's rank among all rows.
    ///
    /// A row with a list for a key belongs to the group of each element.
    pub(super) fn add(&mut self, row: Row, place: &[u8], meter: &mut Meter<'_>) -> Result {
        let Grouping {
            keys,
            reducers,
            hidden,
        } = self.grouping;
        if row.is_share {
            let mut values = row.fields.into_iter().map(|(_, value)| value);
            let keys: Vec<_> = values.by_ref().take(keys.len()).collect();
            let states = self.states(&Vec::from_iter(&keys), meter)?;
            return states
                .iter_mut()
                .try_for_each(|it| it.merge(values.next().unwrap_or_default(), meter));
        }
        meter.spend(1, keys.iter().map(|it| row.lookup_ns(it)).sum())?;
        let choices: Vec<_> = keys.iter().map(|it| elements(row.get(it))).collect();
        let combinations = choices
            .iter()
            .map(|it| it.len())
            .fold(1, usize::saturating_mul);
        if combinations > MAX_ROWS {
            return Err(Error::too_many_rows());
        }
        for combination in 0..combinations {
            let mut nth = combination;
            let mut keys = Vec::with_capacity(choices.len());
            for values in &choices {
                keys.push(&values[nth % values.len()]);
                nth /= values.len();
            }
            let states = self.states(&keys, meter)?;
            // A list may name a group twice, and then the row counts twice.
            let place = [place, &(combination as u32).to_be_bytes()].concat();
            for (state, reducer) in states.iter_mut().zip(reducers) {
                state.add(reducer, &row, &place, hidden, meter)?;
            }
        }
        Ok(())
    }

    /// The states of the group with these keys, which is made if it is new.
    fn states(&mut self, keys: &[&Value], meter: &mut Meter<'_>) -> Result<&mut [State]> {
        let bytes = keys.iter().map(|it| it.bytes()).sum::<usize>();
        if 2 * bytes > meter.room_bytes() {
            return Err(Error::too_much_memory());
        }
        meter.spend(200 + bytes, 1)?;
        let mut rank = Vec::new();
        keys.iter().for_each(|it| it.write_rank(false, &mut rank));
        let is_full = self.groups.len() == MAX_ROWS;
        let group = match self.groups.entry(rank) {
            btree_map::Entry::Occupied(entry) => entry.into_mut(),
            btree_map::Entry::Vacant(_) if is_full => return Err(Error::too_many_rows()),
            btree_map::Entry::Vacant(entry) => {
                let group = Group {
                    keys: keys.iter().map(|it| it.canonical()).collect(),
                    states: self.grouping.reducers.iter().map(State::new).collect(),
                };
                meter.hold(group.bytes(entry.key()))?;
                entry.insert(group)
            }
        };
        // Equal keys may be shown differently. The least one wins, whichever comes first.
        for (kept, key) in group.keys.iter_mut().zip(keys) {
            if matches!(kept, Value::Pair(_)) || matches!(key, Value::Pair(_)) {
                meter.spend(kept.bytes(), 1)?;
                if key.shown().order(kept.shown()).is_lt() {
                    meter.hold(key.bytes())?;
                    meter.release(std::mem::replace(kept, key.canonical()).bytes());
                }
            }
        }
        Ok(&mut group.states)
    }

    /// A row for each group, in the order of their keys: its result, or this index's share. The memory of the rows is held.
    pub(super) fn finish(self, is_share: bool, meter: &mut Meter<'_>) -> Result<Vec<Row>> {
        let mut rows = Vec::with_capacity(self.groups.len());
        for (rank, group) in self.groups {
            meter.release(group.bytes(&rank));
            let mut values = group.keys;
            for (state, reducer) in group.states.into_iter().zip(&self.grouping.reducers) {
                values.push(match is_share {
                    true => state.into_share(meter)?,
                    false => state.finish(reducer, meter)?,
                });
            }
            let names = self
                .grouping
                .outputs()
                .map(|it| if is_share { Bytes::new() } else { it });
            let row = Row {
                is_share,
                fields: names.zip(values).collect(),
                ..Row::default()
            };
            meter.hold(row.bytes())?;
            rows.push(row);
        }
        Ok(rows)
    }
}
