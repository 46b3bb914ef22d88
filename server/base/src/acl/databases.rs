//! Limits on the databases of a request: the directive `databases`, and Valkey's rules `db=0,1` and `resetdbs`.

use std::collections::BTreeSet;

use commands::databases::{DbUse, Scope};
use commands::error::{CommandError, CommandResult};
use storage::ids::{DB_COUNT, DbIndex};
use storage::proto::command::Request;

use super::error::{Denial, Mistake};
use super::profile::Profile;

/// How many databases a client may use. The data always has [`DB_COUNT`], so nodes may differ in this: a request carries the number of its
/// client's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DbCount(u8);

impl Default for DbCount {
    fn default() -> Self {
        Self(DB_COUNT)
    }
}

impl DbCount {
    /// `None` unless `count` is from 1 to [`DB_COUNT`].
    pub fn new(count: u8) -> Option<Self> {
        (1..=DB_COUNT).contains(&count).then_some(Self(count))
    }

    /// The count that applies to the commands of this request.
    #[inline]
    pub fn of(request: &Request) -> Self {
        let configured = u8::try_from(request.databases).ok();
        configured.and_then(Self::new).unwrap_or_default()
    }

    /// The number.
    pub fn get(self) -> u8 {
        self.0
    }

    /// Whether all databases are allowed.
    #[inline]
    pub fn is_all(self) -> bool {
        self.0 == DB_COUNT
    }

    /// Refuses a request that names a higher database.
    #[inline]
    pub fn check(self, command: &DbUse, args: &[&[u8]]) -> CommandResult {
        if self.is_all()
            || (command.named)(args)
                .iter()
                .all(|(_, db)| *db < self.0.into())
        {
            Ok(())
        } else {
            Err(CommandError::DB_OUT_OF_RANGE)
        }
    }
}

/// The databases that a selector allows. As in Valkey, a rule may name databases that do not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Databases(BTreeSet<i32>);

impl Databases {
    /// Parses comma-separated numbers.
    pub(super) fn parse(list: &[u8]) -> Result<Self, Mistake> {
        let number = |digits: &[u8]| {
            let text = std::str::from_utf8(digits).map_err(|_| Mistake::Syntax)?;
            let number: i128 = text.parse().map_err(|_| Mistake::Syntax)?;
            let db = i32::try_from(number).ok().filter(|db| *db >= 0);
            db.ok_or(Mistake::NoSuchDatabase)
        };
        let numbers: Result<_, _> = list.split(|byte| *byte == b',').map(number).collect();
        numbers.map(Self)
    }

    /// The rule as text.
    pub(super) fn describe(&self) -> Vec<u8> {
        if self.0.is_empty() {
            return b"resetdbs".to_vec();
        }
        let numbers: Vec<_> = self.0.iter().map(i32::to_string).collect();
        format!("db={}", numbers.join(",")).into_bytes()
    }

    /// Checks the databases that a request names and works on. The command itself refuses one that does not exist.
    pub(super) fn check(
        &self,
        command: &Profile,
        args: &[&[u8]],
        selected: DbIndex,
    ) -> Result<(), Denial> {
        let mut existing = 0..i32::from(DB_COUNT);
        let mut named = (command.spec.databases.named)(args).into_iter();
        if let Some((at, _)) = named.find(|(_, db)| existing.contains(db) && !self.0.contains(db)) {
            return Err(Denial::Database(Some(at)));
        }
        let is_allowed = match command.spec.databases.scope {
            Scope::None => true,
            Scope::Selected => self.0.contains(&selected.get().into()) || !command.works_on_data(),
            Scope::All => existing.all(|db| self.0.contains(&db)),
        };
        is_allowed.then_some(()).ok_or(Denial::Database(None))
    }
}
