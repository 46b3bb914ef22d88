//! Which connections CLIENT LIST shows and CLIENT KILL closes. Both take all filters of Valkey 9.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;

use base::session::{Client, ids};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use storage::ids::{DB_COUNT, StoreId};

use super::line;
use crate::services::Shared;

/// The letters that Valkey accepts after FLAGS. Some stand for states that no client has here.
const FLAGS: &str = "ABEIMNOPRSTUbcdeirtux";

/// The letters that are accepted after CAPA.
const CAPABILITIES: &str = "r";

/// Selects the connections that satisfy all given conditions.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ClientFilter {
    /// The ids to select, in the order of the output.
    ids: Option<Vec<u64>>,
    excluded_ids: Vec<u64>,
    /// Each test with its required result: false after `NOT-`.
    tests: Vec<(Test, bool)>,
    /// Excludes the caller's connection.
    skips_caller: bool,
}

impl ClientFilter {
    /// `[filter value ...]`
    pub(super) fn of_list(args: &mut Args<'_>) -> CommandResult<Self> {
        let mut filter = Self::default();
        while !args.is_empty() {
            let name = name(args)?;
            if name != "ID" {
                filter.add(&name, args)?;
                continue;
            }
            let ids = numbers(args);
            if ids.is_empty() || args.remaining() == 1 {
                return Err(CommandError::reply("ERR Invalid client ID"));
            }
            // No connection has a negative id.
            let ids = ids.into_iter().filter_map(|id| u64::try_from(id).ok());
            filter.ids.get_or_insert_default().extend(ids);
        }
        Ok(filter)
    }

    /// `ip:port`, or `filter value [filter value ...]`
    pub(super) fn of_kill(args: &mut Args<'_>) -> CommandResult<Self> {
        let mut filter = Self::default();
        if args.remaining() == 1 {
            filter.add("ADDR", args)?;
            return Ok(filter);
        }
        filter.skips_caller = true;
        while !args.is_empty() {
            let name = name(args)?;
            filter.add(&name, args)?;
        }
        Ok(filter)
    }

    /// Takes the value of a filter. It replaces that of an earlier filter of the same name, except for NOT-ID.
    fn add(&mut self, name: &str, args: &mut Args<'_>) -> CommandResult {
        match name {
            "ID" => self.ids = Some(positive_ids(args)?),
            "NOT-ID" => self.excluded_ids.extend(positive_ids(args)?),
            "SKIPME" => {
                self.skips_caller = args.flag("YES");
                if !self.skips_caller && !args.flag("NO") {
                    return Err(CommandError::SYNTAX);
                }
            }
            _ => {
                let value = args.bytes()?;
                let (test, wanted) = (Test::parse(name, value)?, !name.starts_with("NOT-"));
                let kind = (discriminant(&test), wanted);
                self.tests
                    .retain(|(test, wanted)| (discriminant(test), *wanted) != kind);
                self.tests.push((test, wanted));
            }
        }
        Ok(())
    }

    /// The user names that the filter mentions.
    pub fn users(&self) -> impl Iterator<Item = &[u8]> {
        self.tests.iter().filter_map(|(test, _)| match test {
            Test::User(name) => Some(&name[..]),
            _ => None,
        })
    }

    /// Whether the filter may match connections of the node `store`.
    pub(super) fn may_choose_of(&self, store: StoreId) -> bool {
        let ids = self.ids.as_ref();
        ids.is_none_or(|all| all.iter().any(|id| ids::may_be_of(*id, store)))
    }

    /// Returns this node's matching connections. `asked_by` is `None` for a client of another node.
    pub(super) fn choose(&self, shared: &Shared, asked_by: Option<u64>) -> Vec<Arc<Client>> {
        let mut chosen = match &self.ids {
            Some(ids) => ids
                .iter()
                .filter_map(|id| shared.clients.get(*id))
                .collect(),
            None => shared.clients.all(),
        };
        let spared = asked_by.filter(|_| self.skips_caller);
        chosen.retain(|client| {
            let passes = |(test, wanted): &(Test, bool)| test.holds(client, shared) == *wanted;
            Some(client.id) != spared
                && !self.excluded_ids.contains(&client.id)
                && self.tests.iter().all(passes)
        });
        chosen
    }

    /// Puts the lines of several nodes into the order that was asked for.
    pub(super) fn arrange(&self, lines: String) -> String {
        let Some(ids) = &self.ids else {
            return lines;
        };
        let by_id = lines.split_inclusive('\n').filter_map(|line| {
            let id = line.strip_prefix("id=")?.split(' ').next()?;
            Some((id.parse().ok()?, line))
        });
        let by_id: BTreeMap<u64, &str> = by_id.collect();
        let lines = ids.iter().filter_map(|id| by_id.get(id).copied());
        lines.collect()
    }
}

/// The name of the next filter, in upper case. A value must follow.
fn name(args: &mut Args<'_>) -> CommandResult<String> {
    if args.remaining() < 2 {
        return Err(CommandError::SYNTAX);
    }
    Ok(text(args.bytes()?).to_ascii_uppercase())
}

/// Takes arguments as long as they are numbers.
fn numbers(args: &mut Args<'_>) -> Vec<i64> {
    let next = || {
        args.peek()
            .and_then(parse_i64)
            .and_then(|_| args.int().ok())
    };
    std::iter::from_fn(next).collect()
}

fn positive_ids(args: &mut Args<'_>) -> CommandResult<Vec<u64>> {
    let ids = numbers(args);
    if ids.is_empty() || ids.iter().any(|id| *id <= 0) {
        return Err(CommandError::reply(
            "ERR client-id should be greater than 0",
        ));
    }
    Ok(ids.into_iter().map(i64::unsigned_abs).collect())
}

/// One condition on a connection.
#[derive(Debug, PartialEq, Eq)]
enum Test {
    Class(Class),
    User(Vec<u8>),
    Address(String),
    LocalAddress(String),
    Ip(String),
    Name(String),
    Library(String),
    LibraryVersion(String),
    Db(u8),
    /// The connection has all of these flags.
    Flags(String),
    /// The connection has all of these capabilities.
    Capabilities(String),
    MinAgeSeconds(u64),
    MinIdleSeconds(u64),
}

impl Test {
    fn parse(name: &str, value: &[u8]) -> CommandResult<Self> {
        Ok(match name.strip_prefix("NOT-").unwrap_or(name) {
            "TYPE" => Self::Class(Class::parse(value)?),
            "USER" => Self::User(value.to_vec()),
            "ADDR" => Self::Address(text(value)),
            "LADDR" => Self::LocalAddress(text(value)),
            "IP" => Self::Ip(text(value)),
            "NAME" => Self::Name(text(value)),
            "LIB-NAME" => Self::Library(text(value)),
            "LIB-VER" => Self::LibraryVersion(text(value)),
            "DB" => Self::Db(database(name, value)?),
            "FLAGS" => Self::Flags(letters(name, value, "flags", FLAGS)?),
            "CAPA" => Self::Capabilities(letters(name, value, "capa", CAPABILITIES)?),
            _ if name == "MAXAGE" => Self::MinAgeSeconds(seconds("maxage", value)?),
            _ if name == "IDLE" => Self::MinIdleSeconds(seconds("idle", value)?),
            _ => return Err(CommandError::SYNTAX),
        })
    }

    fn holds(&self, client: &Client, shared: &Shared) -> bool {
        // An empty name is no name.
        let is_named = |given: &str, wanted: &str| !given.is_empty() && given == wanted;
        let has_all = |given: &str, wanted: &str| wanted.chars().all(|it| given.contains(it));
        match self {
            Self::Class(class) => Class::of(client) == *class,
            Self::User(user) => client.names.read().user == *user,
            Self::Address(address) => client.address.remote == *address,
            Self::LocalAddress(address) => client.address.local == *address,
            Self::Ip(ip) => client.address.host().trim_matches(['[', ']']) == ip,
            Self::Name(name) => is_named(&client.names.read().name, name),
            Self::Library(name) => is_named(&client.names.read().library, name),
            Self::LibraryVersion(name) => is_named(&client.names.read().library_version, name),
            Self::Db(db) => client.db() == *db,
            Self::Flags(flags) => has_all(&line::flags(client, shared), flags),
            Self::Capabilities(letters) => has_all(line::capabilities(client), letters),
            Self::MinAgeSeconds(seconds) => client.age_seconds() >= *seconds,
            Self::MinIdleSeconds(seconds) => client.idle_seconds() >= *seconds,
        }
    }
}

fn integer(name: &str, value: &[u8]) -> CommandResult<i64> {
    let wrong = || CommandError::reply(format!("ERR {name} is not an integer or out of range"));
    parse_i64(value).ok_or_else(wrong)
}

fn seconds(name: &str, value: &[u8]) -> CommandResult<u64> {
    match integer(name, value)? {
        seconds @ 1.. => Ok(seconds.unsigned_abs()),
        _ => Err(CommandError::reply(format!(
            "ERR {name} should be greater than 0"
        ))),
    }
}

/// Parses a database number. Accepts any that some node may have, whatever `databases` says here.
fn database(name: &str, value: &[u8]) -> CommandResult<u8> {
    let last = DB_COUNT - 1;
    match u8::try_from(integer(name, value)?) {
        Ok(db) if db <= last => Ok(db),
        _ => Err(CommandError::reply(format!(
            "ERR {name} number should be between 0 and {last}"
        ))),
    }
}

fn letters(name: &str, value: &[u8], what: &str, known: &str) -> CommandResult<String> {
    let letters = text(value);
    if letters.chars().all(|letter| known.contains(letter)) {
        return Ok(letters);
    }
    let filter = if name.starts_with("NOT-") {
        name
    } else {
        "provided"
    };
    Err(CommandError::reply(format!(
        "ERR Unknown {what} found in the {filter} filter: {letters}"
    )))
}

/// Redis's classes of clients. No client here is a master: nodes and REPLICAOF have their own links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Normal,
    Master,
    Replica,
    PubSub,
}

impl Class {
    fn of(client: &Client) -> Self {
        match client.subscribed.is_any() {
            _ if client.is_replica() => Self::Replica,
            true => Self::PubSub,
            false => Self::Normal,
        }
    }

    fn parse(name: &[u8]) -> CommandResult<Self> {
        match name.to_ascii_lowercase().as_slice() {
            b"normal" => Ok(Self::Normal),
            b"master" | b"primary" => Ok(Self::Master),
            b"replica" | b"slave" => Ok(Self::Replica),
            b"pubsub" => Ok(Self::PubSub),
            _ => Err(CommandError::reply(format!(
                "ERR Unknown client type '{}'",
                text(name)
            ))),
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(words: &[&[u8]]) -> ClientFilter {
        let args = [&[b"client".as_slice(), b"list", b"id"], words].concat();
        ClientFilter::of_list(&mut Args::of_subcommand(&args)).expect("a list")
    }

    #[test]
    fn client_ids_select_the_nodes_to_ask() {
        let second = ((1_u64 << 40) + 7).to_string();
        let filter = ids(&[b"5", second.as_bytes(), b"-1"]);
        let asked = [1, 2, 3].map(|store| filter.may_choose_of(StoreId(store)));
        assert_eq!(asked, [true, true, false]);
        assert!(ClientFilter::default().may_choose_of(StoreId(3)));
        assert!(!ids(&[b"-1"]).may_choose_of(StoreId(1)));
    }

    #[test]
    fn lines_come_in_the_order_of_the_ids() {
        let lines = "id=1 a\nid=3 c\nid=2 b\n".to_owned();
        assert_eq!(ClientFilter::default().arrange(lines.clone()), lines);
        let filter = ids(&[b"2", b"9", b"1", b"2"]);
        assert_eq!(filter.arrange(lines), "id=2 b\nid=1 a\nid=2 b\n");
    }
}
