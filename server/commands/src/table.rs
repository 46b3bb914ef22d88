//! Looks up commands and subcommands by name.

use std::sync::LazyLock;

use crate::name_index::NameIndex;
use crate::spec::{Command, DataHandler};

/// A look-up table of commands of one kind of handler.
pub struct Table<H: 'static>(NameIndex<&'static Command<H>>);

/// What a look-up found.
#[derive(Clone, Copy, Debug)]
pub enum Lookup<H: 'static> {
    /// The command or subcommand, and the position of its first argument.
    Found {
        /// The row.
        command: &'static Command<H>,
        /// 1, or 2 for a subcommand.
        args_from: usize,
    },
    /// The container has no such subcommand.
    UnknownSubcommand(&'static Command<H>),
    /// No such command.
    Unknown,
}

impl<H: Copy> Table<H> {
    /// A table of these rows. Panics if two rows have the same name.
    pub fn new(rows: impl Iterator<Item = &'static Command<H>>) -> Self {
        Self(NameIndex::new(rows.map(|row| (row.spec.name, row))))
    }

    /// The command of this name, ignoring case. Containers are found too.
    pub fn by_name(&self, name: &[u8]) -> Option<&'static Command<H>> {
        self.0.get(name)
    }

    /// The row whose [`Spec::name`](crate::spec::Spec::name) is exactly this, also of a subcommand.
    pub fn by_full_name(&self, name: &str) -> Option<&'static Command<H>> {
        let command = self.by_name(name.split('|').next()?.as_bytes())?;
        let mut rows = std::iter::once(command).chain(command.subcommands);
        rows.find(|row| row.spec.name == name)
    }

    /// Finds the command or subcommand that these arguments name.
    pub fn find(&self, args: &[&[u8]]) -> Lookup<H> {
        let Some(command) = args.first().and_then(|name| self.by_name(name)) else {
            return Lookup::Unknown;
        };
        match args.get(1) {
            Some(name) if !command.subcommands.is_empty() => match command.subcommand(name) {
                Some(subcommand) => Lookup::Found {
                    command: subcommand,
                    args_from: 2,
                },
                None => Lookup::UnknownSubcommand(command),
            },
            _ => Lookup::Found {
                command,
                args_from: 1,
            },
        }
    }

    /// Every row, in no particular order.
    pub fn rows(&self) -> impl Iterator<Item = &'static Command<H>> {
        self.0.values()
    }
}

/// All data commands.
pub fn data_commands() -> &'static Table<DataHandler> {
    static TABLE: LazyLock<Table<DataHandler>> = LazyLock::new(|| Table::new(crate::rows()));
    &TABLE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_commands_in_any_case() {
        let table = data_commands();
        for name in [&b"GET"[..], b"get", b"GeT"] {
            assert_eq!(table.by_name(name).map(|row| row.spec.name), Some("get"));
        }
        assert!(table.by_name(b"").is_none());
        assert!(table.by_name(b"nosuchcommand").is_none());
        assert!(table.by_name(&[b'x'; 10_000]).is_none());
        assert!(matches!(table.find(&[]), Lookup::Unknown));
    }

    #[test]
    fn every_row_is_in_the_table_and_consistent() {
        for row in crate::rows() {
            let name = row.spec.name;
            assert_eq!(
                data_commands()
                    .by_name(name.as_bytes())
                    .map(|found| found.spec.name),
                Some(name)
            );
            assert_eq!(name, name.to_ascii_lowercase());
            assert_ne!(row.spec.arity, 0, "{name}");
            assert_eq!(
                matches!(row.handler, DataHandler::Container),
                !row.subcommands.is_empty(),
                "{name}"
            );
            for sub in row.subcommands {
                assert!(
                    sub.spec.name.starts_with(&format!("{name}|")),
                    "{}",
                    sub.spec.name
                );
            }
        }
    }
}
