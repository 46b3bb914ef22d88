//! What the commands on expiring fields of hashes and expiring members of sets share. Both are *elements*.

pub(crate) mod expire;
pub(crate) mod options;

use keyspace::dataset::{Object, View};
use keyspace::types::Kind;

use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

/// The words and events in which the commands of hashes and sets differ.
pub(crate) struct Family {
    pub(crate) kind: Kind,
    /// The word before the number of elements.
    pub(crate) keyword: &'static str,
    /// One element, as errors name it.
    noun: &'static str,
    /// The number of elements, as one of the errors names it.
    count_name: &'static str,
    expire_event: &'static str,
    persist_event: &'static str,
    delete_event: &'static str,
}

pub(crate) const FIELDS: Family = Family {
    kind: Kind::Hash,
    keyword: "FIELDS",
    noun: "field",
    count_name: "numFields",
    expire_event: "hexpire",
    persist_event: "hpersist",
    delete_event: "hdel",
};

pub(crate) const MEMBERS: Family = Family {
    kind: Kind::Set,
    keyword: "MEMBERS",
    noun: "member",
    count_name: "numMembers",
    expire_event: "sexpire",
    persist_event: "spersist",
    delete_event: "srem",
};

impl Family {
    /// Whether `key` exists. Refuses another type.
    pub(crate) fn exists(&self, ctx: &mut WriteContext<'_, '_>, key: &[u8]) -> CommandResult<bool> {
        let object = ctx.txn.lookup(key)?;
        self.check(object.as_ref()).map(|()| object.is_some())
    }

    fn check(&self, object: Option<&Object<'_>>) -> CommandResult {
        match object.is_some_and(|it| it.kind() != self.kind) {
            true => Err(CommandError::WRONG_TYPE),
            false => Ok(()),
        }
    }

    /// An error whose text names the elements as `{keyword}` or `{noun}`.
    #[cold]
    fn error(&self, text: &str) -> CommandError {
        let text = text
            .replace("{keyword}", self.keyword)
            .replace("{count}", self.count_name);
        CommandError::reply(text.replace("{noun}", self.noun))
    }
}

/// When an element of a hash or set expires. `None` if it is missing.
pub(crate) fn expiry_of(view: &View<'_>, object: &Object<'_>, name: &[u8]) -> Option<Option<u64>> {
    let hasher = |name: &[u8]| view.element_hash(name);
    match object.set() {
        Some(set) => set.expiry_of(name, hasher),
        None => Some(object.hash()?.get_expiring(name, hasher)?.1),
    }
}
