//! The documentation for COMMAND DOCS and COMMAND INFO.
//!
//! The row of a data command begins with its [`Doc`], a constant in its family's `docs.rs`. The tables here document the commands of
//! connections and operators, whose rows are in `node` and `ops`: one table per group, sorted by name.
//!
//! Names, types, tokens, key specifications, tips and categories are those of Redis 7.2, on which clients rely.

mod acl;
mod argument;
mod cluster;
mod connection;
mod fieldsets;
mod pubsub;
mod raft;
mod replication;
mod reply;
mod scripting;
mod server;
pub(crate) mod shared;
mod stats;
mod transactions;

use storage::level::{self, Level};

use crate::table::data_commands;

pub use argument::{Argument, ArgumentKind};
pub use cluster::instead_of;
pub use reply::{CATEGORIES, categories, write_docs, write_info};

/// Documentation of a command.
#[derive(Clone, Copy, Debug)]
pub struct Doc {
    /// The command's name, as in [`super::spec::Spec::name`].
    pub name: &'static str,
    /// The Redis version that introduced it.
    pub since: &'static str,
    /// See [`level_of`]. A data command has its level in its row instead.
    level: Level,
    /// One sentence.
    pub summary: &'static str,
    /// Its time complexity.
    pub complexity: Option<&'static str>,
    /// The version that deprecated it, and its replacement.
    pub deprecated: Option<(&'static str, &'static str)>,
    /// True for commands that are not meant for applications.
    pub system: bool,
    /// ACL categories that do not follow from its flags. `None`: the category of its group.
    pub categories: Option<&'static [&'static str]>,
    /// Hints for clients and proxies.
    pub tips: &'static [&'static str],
    /// Its arguments, in order.
    pub arguments: &'static [Argument],
}

impl Doc {
    /// The documentation of a command without arguments.
    pub const fn new(name: &'static str, since: &'static str, summary: &'static str) -> Self {
        Self {
            name,
            since,
            level: level::FIRST,
            summary,
            complexity: None,
            deprecated: None,
            system: false,
            categories: None,
            tips: &[],
            arguments: &[],
        }
    }

    const fn known_from(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Sets its time complexity.
    pub const fn complexity(mut self, complexity: &'static str) -> Self {
        self.complexity = Some(complexity);
        self
    }

    pub(crate) const fn deprecated(
        mut self,
        since: &'static str,
        replaced_by: &'static str,
    ) -> Self {
        self.deprecated = Some((since, replaced_by));
        self
    }

    /// Marks it as not meant for applications.
    pub const fn system(mut self) -> Self {
        self.system = true;
        self
    }

    /// Replaces the ACL category of its group.
    pub const fn categories(mut self, categories: &'static [&'static str]) -> Self {
        self.categories = Some(categories);
        self
    }

    /// Sets its hints for clients.
    pub const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    /// Sets its arguments.
    pub const fn arguments(mut self, arguments: &'static [Argument]) -> Self {
        self.arguments = arguments;
        self
    }
}

static TABLES: &[&[Doc]] = &[
    connection::DOCS,
    fieldsets::DOCS,
    cluster::DOCS,
    server::DOCS,
    raft::DOCS,
    replication::DOCS,
    transactions::DOCS,
    scripting::DOCS,
    pubsub::DOCS,
    acl::DOCS,
    stats::DOCS,
];

/// The documentation of the command of this name (lower case, `container|subcommand` for subcommands).
pub fn of(name: &str) -> Option<&'static Doc> {
    if let Some(row) = data_commands().by_full_name(name) {
        return row.spec.doc;
    }
    TABLES.iter().find_map(|table| {
        table
            .binary_search_by_key(&name, |doc| doc.name)
            .ok()
            .map(|at| &table[at])
    })
}

/// The level from which all members know the command `name`; `None` if there is no such command. Scripts and ACL rules must not see a
/// command earlier, or replicas would differ. A subcommand is never older than its container.
pub fn level_of(name: &str) -> Option<Level> {
    let own = match data_commands().by_full_name(name) {
        Some(row) => row.spec.level,
        None => of(name)?.level,
    };
    let container = name.split_once('|').and_then(|(name, _)| level_of(name));
    container.max(Some(own))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FAMILIES;
    use crate::spec::DataCommand;

    fn documented() -> impl Iterator<Item = &'static DataCommand> {
        let rows = FAMILIES.iter().copied().flatten();
        rows.flat_map(|row| std::iter::once(row).chain(row.subcommands))
    }

    #[test]
    fn tables_are_sorted_and_names_unique() {
        for table in TABLES {
            assert!(table.windows(2).all(|pair| pair[0].name < pair[1].name));
        }
        let of_rows = documented().filter_map(|row| row.spec.doc);
        for doc in TABLES.iter().copied().flatten().chain(of_rows) {
            assert!(
                std::ptr::eq(of(doc.name).expect("found by name"), doc),
                "{} is there twice",
                doc.name
            );
            assert!(
                doc.summary.ends_with('.') && doc.since.split('.').count() == 3,
                "{}",
                doc.name
            );
        }
        assert!(of("nosuchcommand").is_none());
    }

    /// Fails for a new command that lacks its level: `since` in its row, or `known_from` in a table here.
    #[test]
    fn released_levels_gain_no_command() {
        let names = TABLES.iter().copied().flatten().map(|doc| doc.name);
        let names = names.chain(documented().map(|row| row.spec.name));
        let levels: Vec<_> = names.filter_map(level_of).collect();
        let known = |at| levels.iter().filter(|level| level.0 <= at).count();
        assert_eq!(
            [0, 6, 14, 15, 16, 17].map(known),
            [308, 381, 437, 455, 484, 495]
        );
    }

    #[test]
    fn every_data_command_is_documented() {
        for row in documented() {
            assert!(
                of(row.spec.name).is_some(),
                "{} is not documented",
                row.spec.name
            );
        }
    }

    /// The documented arguments allow the number that the arity requires, and agree with a fixed arity.
    #[test]
    fn arguments_agree_with_arity() {
        for row in documented().filter(|row| row.subcommands.is_empty()) {
            let doc = of(row.spec.name).expect("documented");
            let name_words = row.spec.name.split('|').count();
            let least = name_words + doc.arguments.iter().map(Argument::least).sum::<usize>();
            // As in Redis, these have an error of their own for a missing FIELDS.
            let unchecked = usize::from(["ft.add", "ft.safeadd"].contains(&row.spec.name));
            assert_eq!(
                row.spec.arity.unsigned_abs() as usize,
                least - unchecked,
                "{}",
                row.spec.name
            );
            let fixed = doc.arguments.iter().all(Argument::is_fixed);
            assert_eq!(row.spec.arity > 0, fixed, "{}", row.spec.name);
        }
    }

    #[test]
    fn key_arguments_refer_to_key_specs() {
        for row in documented() {
            let doc = of(row.spec.name).expect("documented");
            let specs: usize = row.spec.key_specs.iter().map(reply::times_shown).sum();
            let arguments = doc.arguments.iter().flat_map(Argument::with_nested);
            let last = arguments.filter_map(Argument::key_spec).max();
            assert_eq!(last.map_or(0, |last| last + 1), specs, "{}", row.spec.name);
        }
    }
}
