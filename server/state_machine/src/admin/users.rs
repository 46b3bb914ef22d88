//! Executes changes of the users, and keeps their parsed form up to date.

use std::sync::Arc;

use base::acl::Users;
use keyspace::dataset::{Dataset, StoredUsers};
use resp::{Protocol, Writer};
use storage::proto::command::UsersMessage;

use crate::{Execution, Machine};

impl Machine {
    /// Parses all users of the data set.
    pub(crate) fn note_users(&self, dataset: &Dataset) -> storage::Result<()> {
        let stored = dataset.catalog().users().whole();
        self.publish_users(Users::decode(&stored)?, &stored);
        Ok(())
    }

    /// Parses only `change`, if that leads from the applied users to those of the data set.
    pub(crate) fn note_changed_users(
        &self,
        dataset: &Dataset,
        change: &StoredUsers,
    ) -> storage::Result<()> {
        if change.version == dataset.catalog().users().version()
            && let Some(users) = self.applied_users.load().after(change)?
        {
            self.publish_users(users, change);
            return Ok(());
        }
        self.note_users(dataset)
    }

    fn publish_users(&self, users: Users, stored: &StoredUsers) {
        let users = Arc::new(users);
        self.applied_users.store(Arc::clone(&users));
        self.users.learn(Arc::clone(&users), stored);
        self.waits.remove_revoked(&self.users, &users);
    }
}

impl Execution<'_, '_> {
    /// Replies 1 if the users are changed, and 0 if another change came first.
    pub(crate) fn replace_users(&mut self, change: &UsersMessage) -> storage::Result<()> {
        let is_replaced = self.txn.replace_users(change.version, &change.table);
        if is_replaced {
            self.txn.note_reply(&change.table);
            let (version, table) = (change.version + 1, change.table.clone());
            self.machine
                .note_changed_users(self.txn.dataset(), &StoredUsers { version, table })?;
        }
        Writer::new(&mut self.replies, Protocol::Resp2).integer(is_replaced.into());
        Ok(())
    }
}
