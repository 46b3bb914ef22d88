//! Finds every command by name: data, session and admin commands in one lookup, in any letter case, without allocation.

use base::acl::Profile;
use commands::key_specs::INSPECT;
use commands::name_index::NameIndex;
use commands::spec::{Command, DataCommand, DataHandler, Flags, Group, Spec};
use state_machine::{Call, Renames};

use super::{AdminCommand, SessionCommand};

/// A command that begins, ends or guards a transaction. The pipeline runner executes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Queues the following commands.
    Multi,
    /// Executes the queued commands.
    Exec,
    /// Discards the queued commands.
    Discard,
    /// EXEC does nothing if one of these keys changes.
    Watch,
    /// Forgets the watched keys.
    Unwatch,
}

/// The table row of a transaction command.
pub type TransactionCommand = Command<Verb>;

const ANY_TIME: Flags = Flags::NOSCRIPT
    .with(Flags::LOADING)
    .with(Flags::STALE)
    .with(Flags::FAST)
    .with(Flags::ALLOW_BUSY);

/// All transaction commands.
pub static TRANSACTION_COMMANDS: &[TransactionCommand] = &[
    TransactionCommand::new("multi", 1, Group::Transactions, Verb::Multi).flags(ANY_TIME),
    TransactionCommand::new("exec", 1, Group::Transactions, Verb::Exec).flags(
        Flags::NOSCRIPT
            .with(Flags::LOADING)
            .with(Flags::STALE)
            .with(Flags::SKIP_SLOWLOG),
    ),
    TransactionCommand::new("discard", 1, Group::Transactions, Verb::Discard).flags(ANY_TIME),
    TransactionCommand::new("watch", -2, Group::Transactions, Verb::Watch)
        .flags(ANY_TIME)
        .keys(&[INSPECT.from(1)]),
    TransactionCommand::new("unwatch", 1, Group::Transactions, Verb::Unwatch).flags(ANY_TIME),
];

/// The kind of a command, with its table row.
#[derive(Clone, Copy)]
pub enum CommandHandler {
    /// Runs on the Region's memory.
    Data(&'static DataCommand),
    /// Runs on the connection.
    Session(&'static SessionCommand),
    /// Runs on the node's shared state.
    Admin(&'static AdminCommand),
    /// Controls the connection's transaction.
    Transaction(&'static TransactionCommand),
}

/// A command or subcommand.
pub struct RegistryEntry {
    /// Its specification.
    pub spec: &'static Spec,
    /// The facts that permission checks need.
    pub profile: Profile,
    /// Its kind and handler.
    pub runs: CommandHandler,
    /// Its position among all entries, for statistics.
    pub id: usize,
    /// The ids of its subcommands, if it is a container.
    pub subcommands: std::ops::Range<usize>,
}

impl RegistryEntry {
    /// Whether it is this transaction command.
    #[inline]
    pub fn is(&self, verb: Verb) -> bool {
        matches!(self.runs, CommandHandler::Transaction(command) if command.handler == verb)
    }

    /// Whether it runs a script or function.
    #[inline]
    pub fn runs_script(&self) -> bool {
        matches!(self.runs, CommandHandler::Data(command) if matches!(command.handler, DataHandler::Program(_)))
    }

    /// Whether it is PUBLISH or SPUBLISH.
    #[inline]
    pub fn publishes(&self) -> bool {
        matches!(self.runs, CommandHandler::Admin(command) if command.traits.publishes)
    }

    /// Its call with these arguments, if it is a data command. `first` is the position of the first argument after the name.
    #[inline]
    pub fn call<'a>(&self, args: &'a [&'a [u8]], first: usize) -> Option<Call<'a>> {
        match self.runs {
            CommandHandler::Data(command) => Some(Call {
                command,
                args,
                first,
            }),
            _ => None,
        }
    }
}

/// The result of a lookup.
#[derive(Clone, Copy)]
pub enum Lookup<'r> {
    /// The command or subcommand, and the position of its first argument.
    Command(&'r RegistryEntry, usize),
    /// This container has no such subcommand.
    UnknownSubcommand(&'r RegistryEntry),
    /// No such command.
    Unknown,
}

/// All commands.
pub struct Registry {
    entries: Vec<RegistryEntry>,
    /// The ids of containers and plain commands.
    ids: NameIndex<usize>,
    /// `rename-command`: the ids of renamed commands, each with its new name. `None` disables the command.
    renamed: Vec<(usize, Option<String>)>,
    /// The same, for scripts.
    renames: Renames,
}

/// Why a command cannot be renamed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenameError {
    /// Another command has the new name.
    #[error("a command with this name already exists")]
    NameTaken,
    /// The name is a typo, which would leave the command enabled.
    #[error("No such command in rename-command")]
    NoSuchCommand,
}

impl Registry {
    /// Registers all data and transaction commands, and the rows of these tables. Such a row may be a subcommand of another kind of
    /// command. Panics if two commands have the same name.
    pub fn new(session: &[&'static [SessionCommand]], admin: &[&'static [AdminCommand]]) -> Self {
        let mut registry = Self {
            entries: Vec::new(),
            ids: NameIndex::new(std::iter::empty()),
            renamed: Vec::new(),
            renames: Renames::default(),
        };
        let (session, admin) = (
            session.iter().copied().flatten(),
            admin.iter().copied().flatten(),
        );
        let is_subcommand = |spec: &Spec| spec.name.contains('|');
        let subcommands: Vec<_> = (session
            .clone()
            .map(|row| (&row.spec, CommandHandler::Session(row))))
        .chain(
            admin
                .clone()
                .map(|row| (&row.spec, CommandHandler::Admin(row))),
        )
        .filter(|(spec, _)| is_subcommand(spec))
        .collect();
        for row in commands::rows() {
            registry.add(row, CommandHandler::Data, &subcommands);
        }
        for row in session.filter(|row| !is_subcommand(&row.spec)) {
            registry.add(row, CommandHandler::Session, &subcommands);
        }
        for row in admin.filter(|row| !is_subcommand(&row.spec)) {
            registry.add(row, CommandHandler::Admin, &[]);
        }
        for row in TRANSACTION_COMMANDS {
            registry.add(row, CommandHandler::Transaction, &[]);
        }
        let named = registry.entries.iter().map(|it| (it.spec.name, it.id));
        registry.ids = NameIndex::new(named.filter(|(name, _)| !name.contains('|')));
        registry
    }

    /// Adds a command, then its own subcommands, then those of `others` that are subcommands of it.
    fn add<H>(
        &mut self,
        row: &'static Command<H>,
        runs: impl Fn(&'static Command<H>) -> CommandHandler,
        others: &[(&'static Spec, CommandHandler)],
    ) {
        let id = self.entries.len();
        self.push(&row.spec, runs(row));
        for sub in row.subcommands {
            self.push(&sub.spec, runs(sub));
        }
        for &(spec, runs) in others {
            let names = spec.name.split_once('|');
            if names.is_some_and(|(container, _)| container == row.spec.name) {
                self.push(spec, runs);
            }
        }
        self.entries[id].subcommands = id + 1..self.entries.len();
    }

    fn push(&mut self, spec: &'static Spec, runs: CommandHandler) {
        let id = self.entries.len();
        self.entries.push(RegistryEntry {
            spec,
            profile: Profile::of(spec),
            runs,
            id,
            subcommands: id..id,
        });
    }

    /// Renames a command. An empty name disables it. A command that only Redis or Valkey has is ignored.
    pub fn rename(&mut self, command: &str, name: &str) -> Result<(), RenameError> {
        let Some(id) = self.by_name(command.as_bytes()).map(|entry| entry.id) else {
            if command.contains(['|', '@'])
                || !base::acl::exists_anywhere(&command.to_ascii_lowercase())
            {
                return Err(RenameError::NoSuchCommand);
            }
            tracing::warn!("rename-command {command}: there is no such command here");
            return Ok(());
        };
        let is_same = command.eq_ignore_ascii_case(name);
        if !name.is_empty() && !is_same && self.by_name(name.as_bytes()).is_some() {
            return Err(RenameError::NameTaken);
        }
        self.renamed.retain(|(renamed, _)| *renamed != id);
        self.renamed
            .push((id, Some(name.to_owned()).filter(|name| !name.is_empty())));
        let pairs = self
            .renamed
            .iter()
            .map(|(id, new)| (self.entries[*id].spec.name, new.as_deref().unwrap_or("")));
        self.renames = Renames::new(pairs);
        Ok(())
    }

    /// The names by which scripts call commands.
    pub fn renames(&self) -> &Renames {
        &self.renames
    }

    /// Whether any command is renamed.
    pub fn has_renamed(&self) -> bool {
        !self.renamed.is_empty()
    }

    /// The command of this name.
    pub fn by_name(&self, name: &[u8]) -> Option<&RegistryEntry> {
        let entry = self.by_own_name(name);
        if self.renamed.is_empty() {
            return entry;
        }
        let is_its = |new: &Option<String>| {
            new.as_ref()
                .is_some_and(|new| new.as_bytes().eq_ignore_ascii_case(name))
        };
        let renamed = self.renamed.iter().find(|(_, new)| is_its(new));
        match renamed {
            Some((id, _)) => self.entries.get(*id),
            None => entry.filter(|entry| self.renamed.iter().all(|(id, _)| *id != entry.id)),
        }
    }

    /// The command of this name, whatever `rename-command` says.
    pub fn by_own_name(&self, name: &[u8]) -> Option<&RegistryEntry> {
        self.entries.get(self.ids.get(name)?)
    }

    /// The command or `container|subcommand` of this full name.
    pub fn by_full_name(&self, name: &[u8]) -> Option<&RegistryEntry> {
        match name.iter().position(|byte| *byte == b'|') {
            None => self.by_name(name),
            Some(bar) => self.subcommand(self.by_name(&name[..bar])?, &name[bar + 1..]),
        }
    }

    /// The subcommand of `container` of this name.
    pub fn subcommand(&self, container: &RegistryEntry, name: &[u8]) -> Option<&RegistryEntry> {
        self.subcommands(container)
            .find(|sub| sub.spec.last_name().as_bytes().eq_ignore_ascii_case(name))
    }

    /// The subcommands of a container. Empty for a plain command.
    pub fn subcommands(&self, container: &RegistryEntry) -> impl Iterator<Item = &RegistryEntry> {
        self.entries[container.subcommands.clone()].iter()
    }

    /// Finds the command or subcommand that these arguments name.
    pub fn find(&self, args: &[&[u8]]) -> Lookup<'_> {
        let Some(entry) = args.first().and_then(|name| self.by_name(name)) else {
            return Lookup::Unknown;
        };
        match args.get(1) {
            Some(name) if !entry.subcommands.is_empty() => match self.subcommand(entry, name) {
                Some(sub) => Lookup::Command(sub, 2),
                None => Lookup::UnknownSubcommand(entry),
            },
            _ => Lookup::Command(entry, 1),
        }
    }

    /// Every command and subcommand.
    pub fn entries(&self) -> &[RegistryEntry] {
        &self.entries
    }

    /// The top-level commands, except the ones that `rename-command` hides.
    pub fn commands(&self) -> impl Iterator<Item = &RegistryEntry> {
        self.entries.iter().filter(|entry| {
            !entry.spec.name.contains('|') && self.renamed.iter().all(|(id, _)| *id != entry.id)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Lookup, Registry};

    #[test]
    fn finds_commands_and_subcommands() {
        let registry = Registry::new(&crate::client::commands::FAMILIES, &[]);
        assert!(
            matches!(registry.find(&[b"gEt", b"k"]), Lookup::Command(entry, 1) if entry.spec.name == "get")
        );
        assert!(
            matches!(registry.find(&[b"PING"]), Lookup::Command(entry, 1) if entry.spec.name == "ping")
        );
        assert!(matches!(registry.find(&[b"nosuch"]), Lookup::Unknown));
        assert!(matches!(registry.find(&[]), Lookup::Unknown));
        for entry in registry.entries() {
            let found = registry
                .by_full_name(entry.spec.name.as_bytes())
                .expect("every entry is found");
            assert_eq!(found.id, entry.id, "{}", entry.spec.name);
        }
    }

    #[test]
    fn renamed_commands_are_found_by_their_new_names_alone() {
        let mut registry = Registry::new(&crate::client::commands::FAMILIES, &[]);
        let (commands, echo) = (
            registry.commands().count(),
            registry.by_name(b"echo").map(|entry| entry.id),
        );
        registry.rename("FLUSHALL", "").expect("hidden");
        registry.rename("Echo", "shout-7f3a").expect("renamed");
        registry.rename("BITCONVERT", "").expect("nothing to do");
        for typo in ["FLUSHAL", "config|set", "@admin"] {
            assert_eq!(
                registry.rename(typo, ""),
                Err(super::RenameError::NoSuchCommand)
            );
        }
        assert_eq!(
            registry.rename("get", "SET"),
            Err(super::RenameError::NameTaken)
        );
        assert!(registry.by_name(b"flushall").is_none() && registry.by_name(b"ECHO").is_none());
        assert_eq!(registry.by_name(b"Shout-7F3A").map(|entry| entry.id), echo);
        assert!(registry.by_name(b"get").is_some());
        assert_eq!(registry.commands().count(), commands - 2);
    }
}
