//! How a locked-out operator regains access: a node is started with an *order*, an option that changes the users.
//!
//! An order acts once, although its option may stay in a unit file that all nodes share. So the users carry a *mark* for each node that was
//! last started with the option. The first mark is replicated together with the change itself. A node removes its mark when it starts
//! without the option. The order can act again when no mark is left.

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::ids::StoreId;

use super::selector::ChannelsDefault;
use super::user::{PasswordHash, User};
use super::users::{DEFAULT_USER, Users};

/// A mark is stored as a disabled user whose name has this prefix. So members of older versions can read it, and keep it.
pub(super) const MARK: &str = "\u{1f}done:";

/// The values of `acl-replace`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclReplace {
    /// No order.
    No,
    /// Replace the users, unless clients without a password would gain access.
    Yes,
    /// Replace the users, even if clients without a password gain access.
    Open,
}

/// A change of users that a node's start options ask for.
pub enum StartupOrder<'a> {
    /// `acl-replace`
    Replace {
        /// The new users.
        configured: &'a Users,
        /// Clients without a password may gain access.
        may_open: bool,
    },
    /// `acl-reset-password`
    ResetPassword {
        /// The name of the user.
        user: &'a str,
        /// The new password, or why its file cannot be read. The file may be gone once the order has acted.
        password: Result<Vec<u8>, String>,
    },
}

impl StartupOrder<'_> {
    /// The directive that gives this order.
    pub fn directive(&self) -> &'static str {
        match self {
            Self::Replace { .. } => "acl-replace",
            Self::ResetPassword { .. } => "acl-reset-password",
        }
    }

    /// Identifies the order: orders with the same name count as one.
    fn name(&self) -> String {
        match self {
            Self::Replace { .. } => self.directive().to_owned(),
            Self::ResetPassword { user, .. } => format!("{}:{user}", self.directive()),
        }
    }
}

/// The marks. Each has a node and the name of an order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CompletedOrders(BTreeSet<(StoreId, String)>);

impl CompletedOrders {
    fn parse(name: &[u8]) -> Option<(StoreId, String)> {
        let mark = std::str::from_utf8(name).ok()?.strip_prefix(MARK)?;
        let (store, order) = mark.split_once(':')?;
        Some((StoreId(store.parse().ok()?), order.to_owned()))
    }

    pub(super) fn is_mark(name: &[u8]) -> bool {
        Self::parse(name).is_some()
    }

    /// Adds the mark that this user name encodes. False if it names a real user.
    pub(super) fn take_in(&mut self, name: &[u8]) -> bool {
        Self::parse(name).map(|mark| self.0.insert(mark)).is_some()
    }

    pub(super) fn encode(&self) -> impl Iterator<Item = Vec<u8>> {
        let names = self
            .0
            .iter()
            .map(|(store, order)| format!("{MARK}{store}:{order}"));
        names.map(|name| User::new(name.as_bytes(), ChannelsDefault::None).encode())
    }
}

impl Users {
    /// Whether this order has acted.
    pub fn has_applied(&self, order: &StartupOrder<'_>) -> bool {
        let name = order.name();
        self.done.0.iter().any(|(_, done)| *done == name)
    }

    /// Whether this node has a mark.
    pub fn has_mark_of(&self, store: StoreId) -> bool {
        self.done.0.iter().any(|(marked, _)| *marked == store)
    }

    /// Replaces the marks of `store`. Also takes over the marks that removed nodes have left for the same orders.
    pub fn mark(
        &mut self,
        store: StoreId,
        orders: &[StartupOrder<'_>],
        was_removed: impl Fn(StoreId) -> bool,
    ) {
        let names: Vec<_> = orders.iter().map(StartupOrder::name).collect();
        let is_replaced = |marked, name: &String| {
            marked == store || (names.contains(name) && was_removed(marked))
        };
        self.done
            .0
            .retain(|(marked, name)| !is_replaced(*marked, name));
        self.done
            .0
            .extend(names.into_iter().map(|name| (store, name)));
    }

    /// The users after carrying out the `orders` that have not acted yet. The error says what to do.
    pub fn with_orders_applied(
        &self,
        orders: &[StartupOrder<'_>],
        requirepass: &str,
    ) -> Result<Self, String> {
        let (mut users, mut may_open) = (self.clone(), false);
        for order in orders.iter().filter(|order| !self.has_applied(order)) {
            match order {
                StartupOrder::Replace {
                    configured,
                    may_open: may,
                } => {
                    users.replace_all(configured);
                    let own = PasswordHash::of_requirepass(requirepass);
                    users.share_requirepass(own.as_ref(), false);
                    may_open = *may;
                }
                StartupOrder::ResetPassword { user, password } => {
                    users.reset_password(user.as_bytes(), &password.clone()?)?
                }
            }
        }
        let before = self.with_requirepass(self.default_user(), "");
        if may_open || !opens(&before, &users.with_requirepass(users.default_user(), "")) {
            return Ok(users);
        }
        if requirepass.is_empty() {
            return Err("acl-replace would let clients in without a password. Set requirepass, or configure the user default with a \
                        password or as off. If you want an open cluster, use acl-replace open"
                .to_owned());
        }
        // Other nodes may have no `requirepass`.
        users.reset_password(DEFAULT_USER, requirepass.as_bytes())?;
        Ok(users)
    }

    fn reset_password(&mut self, name: &[u8], password: &[u8]) -> Result<(), String> {
        if self.get(name).is_none() {
            return Err(format!(
                "acl-reset-password names the unknown user {}. The users are {}",
                name.escape_ascii(),
                list(self.iter().map(|user| user.name()))
            ));
        }
        let rule = [b">", password].concat();
        let set = self.set(name, &[b"resetpass", &rule], ChannelsDefault::None, "");
        set.map_err(|error| error.without_secrets())
    }

    /// Names the users that differ in `after`, for the log.
    pub fn changes_to(&self, after: &Self) -> String {
        let missing = |of: &Self, other: &Self| {
            list(
                of.iter()
                    .map(|user| user.name())
                    .filter(|name| other.get(name).is_none()),
            )
        };
        let changed = self
            .iter()
            .filter(|user| after.get(user.name()).is_some_and(|new| new != *user));
        format!(
            "deletes users: {}; changes: {}; adds: {}",
            missing(self, after),
            list(changed.map(|user| user.name())),
            missing(after, self)
        )
    }
}

/// Whether a client without a password gains any right when `before` becomes `after`. True if in doubt.
fn opens(before: &User, after: &User) -> bool {
    let had_as_much = before.is_unrestricted() || before.selectors() == after.selectors();
    after.accepts(None) && !(before.accepts(None) && had_as_much)
}

fn list<'n>(names: impl Iterator<Item = &'n Bytes>) -> String {
    let names: Vec<_> = names.map(|name| name.escape_ascii().to_string()).collect();
    match names.is_empty() {
        true => "(none)".to_owned(),
        false => names.join(", "),
    }
}
