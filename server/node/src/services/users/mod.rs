//! How a change of users reaches all nodes before it is acknowledged.
//!
//! **A change** is made by the client's node: it edits the newest users, and proposes the result on the condition that their version is
//! still the same. So only hashes of passwords enter the log. It then announces the result to all other nodes.
//! Both messages have only the changed users. A node that has missed an earlier change asks the leader.
//!
//! **A lease** covers the nodes that do not answer. A node trusts its users for half a second after it has asked the leader for them, and
//! the change waits that long. A node without the lease asks again before it runs a data command. It fetches the users themselves, so a
//! node that is far behind in the log still serves its clients. The response also carries the pause ([`crate::store::pause`]).
//!
//! **With `read-leases no`,** the default, an answer counts only for the requests that had arrived before the question left. Most commands
//! do not wait for it (`client::unconfirmed`). Reads with CLIENT STALENESS still use the lease.
//!
//! **If the Root's leader is missing or slow,** any Region with slots renews the lease: a change is acknowledged only once all have it.
//!
//! **Without any leader**, commands that need no leader use the last known users. An operator can always reach a node that is cut off.
//! Messages and other pushes wait for a leader, unless the users were never changed. Secrets always do ([`confirm_caller`]).
//!
//! **After a restart** those are the users of the committed log. So a change of an existing user is followed by an empty entry, with which
//! a majority stores the commit index.

pub mod files;
mod questions;
mod secrets;
mod start;

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use keyspace::dataset::StoredUsers;
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::level::PREVIOUS;
use storage::proto::command::{Request, UsersAction, UsersMessage, Voucher};
use tokio::time::{Instant, sleep, timeout};

pub use self::secrets::{confirm_caller, withhold_secrets};
pub use self::start::seed;
use super::{Shared, clients};
use crate::region::failure::{AGAIN, Failure};
use crate::route::Target;
use crate::rpc::Fallback;
use crate::rpc::remote::sync_users;
use crate::store::{pause, unreadable};
use base::acl::{AclRefusal, Users};
use base::config::Secret;
use base::session::{Client, Session};
use commands::error::{CommandError, CommandResult};
use os::beat;
use raftstore::clock::monotonic_ns;
use storage::proto::remote::UsersAnswer;

/// How long a node trusts the leader's answer.
const LEASE_NS: u64 = 500_000_000;
/// The lease of the other nodes, with a margin for the drift of clocks. It covers changes of the users and of the pause.
pub(super) const LEASE: Fallback = Fallback::Lease(Duration::from_nanos(LEASE_NS + LEASE_NS / 10));
/// After the leader has failed to answer, commands that need no leader do not ask it for this long.
const GIVEN_UP_NS: u64 = 1_000_000_000;
/// How long a change waits for a blocked client to apply it.
const BLOCKED_TIMEOUT: Duration = Duration::from_millis(1_100);
/// Limits three waits: for the Root's leader alone, for the users in a command that needs no leader, and for idle connections in a change.
const TIMEOUT: Duration = Duration::from_millis(250);
/// The time between two checks of the connections that a change waits for.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(1);
/// The time between two attempts to make the users current while there is no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The most attempts of a change when other nodes' changes come first. Then it is refused.
const MAX_TRIES: usize = 64;

/// This node's lease on its users. Times are readings of the monotonic clock.
#[derive(Debug, Default)]
pub struct UsersLease {
    /// When the newest question that was answered has left; 0 before the first.
    asked_ns: AtomicU64,
    questions: questions::Questions,
    /// From this time on, the next command renews the lease in the background.
    renew_ns: AtomicU64,
    /// The leader did not answer. Until this time, commands that need no leader do not wait for it again.
    given_up_until_ns: AtomicU64,
    /// The log that this process found has been executed.
    is_replayed: AtomicBool,
    /// Lets this node make one change at a time.
    changing: tokio::sync::Mutex<()>,
    files: files::Files,
}

impl UsersLease {
    /// Whether a leader has answered this process. Until then, the node may not know of a pause either.
    pub fn has_any_answer(&self) -> bool {
        self.asked_ns.load(Ordering::Acquire) > 0
    }

    fn is_valid(&self, now_ns: u64) -> bool {
        let asked_ns = self.asked_ns.load(Ordering::Acquire);
        asked_ns > 0 && now_ns < asked_ns + LEASE_NS
    }
}

/// A time by which a request had arrived. The clock is read at the first use, because most requests need none.
#[derive(Default)]
pub struct Arrival(OnceCell<u64>);

impl Arrival {
    /// A reading of the monotonic clock.
    pub fn ns(&self) -> u64 {
        *self.0.get_or_init(monotonic_ns)
    }
}

/// Whether this node knows every change that was acknowledged before a request's arrival.
#[inline]
pub fn are_current(shared: &Arc<Shared>, arrival: &Arrival) -> bool {
    shared.regions.root().has_lease() || has_answer(shared, arrival)
}

/// Whether the leader's last answer still counts.
fn has_answer(shared: &Arc<Shared>, arrival: &Arrival) -> bool {
    match shared.store.read_leases.are_on() {
        true => are_recent(shared),
        false => {
            let lease = &shared.users_lease;
            lease.asked_ns.load(Ordering::Acquire) > arrival.ns() && lease.is_valid(monotonic_ns())
        }
    }
}

/// Whether the lease holds, by this node's clock. Renews it in the background when that is due.
pub fn are_recent(shared: &Arc<Shared>) -> bool {
    let (lease, now_ns) = (&shared.users_lease, monotonic_ns());
    if !lease.is_valid(now_ns) {
        return false;
    }
    let claim = |due_ns| (now_ns >= due_ns).then_some(u64::MAX);
    if lease
        .renew_ns
        .try_update(Ordering::Relaxed, Ordering::Relaxed, claim)
        .is_ok()
    {
        let own = Arc::clone(shared);
        shared
            .store
            .background
            .spawn(async move { fetch(&own, own.regions.root().leader()).await });
    }
    true
}

/// Makes the users current. Waits through an election, as a data command does.
pub async fn confirm(shared: &Shared) -> CommandResult {
    let root = Target::Replica(Arc::clone(shared.regions.root()));
    let attempt = |leader| fetch(shared, leader);
    let confirmed = shared.regions.retry_at_leader(&root, attempt).await;
    confirmed.or_else(|failure| ensure_bootstrapped(shared).and(Err(failure.into())))
}

/// Fails while this node is not part of a cluster. The error tells the operator what to do.
pub fn ensure_bootstrapped(shared: &Shared) -> CommandResult {
    match shared.store.cluster_identity.bootstrap_gate().wait() {
        Some(wait) => Err(CommandError::reply(format!("CLUSTERDOWN {wait}"))),
        None => Ok(()),
    }
}

/// Makes the users current if they are not, and if the leader answers at once. Returns whether they are.
pub async fn make_current(shared: &Arc<Shared>) -> bool {
    are_current(shared, &Arrival::default()) || try_confirm(shared).await
}

/// Makes the users current, however long that takes.
pub async fn until_current(shared: &Arc<Shared>) {
    while !make_current(shared).await {
        beat::next(RETRY_INTERVAL).await;
    }
}

/// Makes the users current if the leader answers at once. Otherwise they are those of this node's committed log.
pub async fn try_confirm(shared: &Shared) -> bool {
    let is_confirmed = ask_leader(shared).await;
    if !is_confirmed {
        until_replayed(shared).await;
    }
    is_confirmed
}

/// After a start, waits until the Root has executed the entries that are known to be committed. Its checkpoint may have a deleted user.
async fn until_replayed(shared: &Shared) {
    let (is_replayed, root) = (&shared.users_lease.is_replayed, shared.regions.root());
    if is_replayed.load(Ordering::Relaxed) || shared.store.users.version() == 0 {
        return;
    }
    let committed = root.status().commit_index;
    while root.status().applied_index < committed && !root.is_witness() {
        sleep(RETRY_INTERVAL / 10).await;
    }
    is_replayed.store(true, Ordering::Relaxed);
}

async fn ask_leader(shared: &Shared) -> bool {
    let (lease, begun_ns) = (&shared.users_lease, monotonic_ns());
    let given_up_until_ns = &lease.given_up_until_ns;
    if begun_ns < given_up_until_ns.load(Ordering::Relaxed) {
        return false;
    }
    let is_answered = || lease.asked_ns.load(Ordering::Acquire) > begun_ns;
    let ask = async { fetch(shared, shared.regions.root().leader()).await.is_ok() };
    let shared_fetch = (lease.questions).share(begun_ns, monotonic_ns, is_answered, ask);
    let fetched = timeout(TIMEOUT, shared_fetch).await;
    if fetched.is_err() {
        given_up_until_ns.store(monotonic_ns() + GIVEN_UP_NS, Ordering::Relaxed);
    }
    fetched == Ok(true)
}

async fn fetch(shared: &Shared, leader: Option<StoreId>) -> Result<(), Failure> {
    let root = Target::Replica(Arc::clone(shared.regions.root()));
    // A frozen leader of the Root must not stop all Regions. A leader that is only slow must not make every node ask every other.
    let of_own_regions = async {
        sleep(TIMEOUT).await;
        fetch_from_any(shared, |it| it.replica().is_some()).await
    };
    let fetched = tokio::select! {
        biased;
        fetched = fetch_from(shared, &root, leader) => fetched,
        true = of_own_regions => Ok(()),
    };
    match fetched.is_err() && fetch_from_any(shared, |_| true).await {
        true => Ok(()),
        false => fetched,
    }
}

/// Asks the Regions other than the Root for which `is_asked` is true. Returns false if none of them renews the lease.
async fn fetch_from_any(shared: &Shared, is_asked: impl Fn(&Target) -> bool) -> bool {
    let targets = shared.regions.targets();
    let others = targets
        .iter()
        .filter(|it| it.id() != FIRST_REGION && is_asked(it));
    let fetches = others.map(|target| async move {
        let fetched = fetch_from(shared, target, target.leader()).await;
        fetched.inspect_err(|_| shared.regions.find_leader(target))
    });
    let fetches: FuturesUnordered<_> = fetches.collect();
    fetches
        .any(|fetched| std::future::ready(fetched.is_ok()))
        .await
}

/// Waits until this node's replica of a Region has all acknowledged changes of users.
async fn catch_up_by(
    shared: &Shared,
    id: RegionId,
    voucher: Option<Voucher>,
) -> Result<(), raftstore::Error> {
    let region = shared
        .regions
        .get(id)
        .ok_or(raftstore::Error::RegionNotFound)?;
    if !voucher.is_some_and(|it| region.is_vouched_for(it)) {
        region.until_current().await?;
    }
    // A change may skip a Region without slots.
    match id == FIRST_REGION || !region.shard().slots().is_empty() {
        true => Ok(()),
        false => Err(raftstore::Error::RegionNotFound),
    }
}

async fn fetch_from(
    shared: &Shared,
    target: &Target,
    leader: Option<StoreId>,
) -> Result<(), Failure> {
    let (region, begun_ns) = (target.id(), monotonic_ns());
    let leader = leader.ok_or(AGAIN)?;
    if leader == shared.store.id {
        catch_up_by(shared, region, None).await?;
    } else {
        let known = StoredUsers {
            version: shared.store.users.version(),
            ..StoredUsers::default()
        };
        let fetch = UsersMessage {
            voucher: target.replica().map(|it| it.voucher()),
            ..message(UsersAction::Fetch, known)
        };
        let question = sync_users(region, fetch);
        let asked = question.call(&shared.store, leader);
        let answer = target.answer_of(leader, asked).await?;
        (answer.pause).inspect(|known| pause::learn(&shared.store, known));
        let newer = StoredUsers::decode(&answer.users);
        if newer.is_some_and(|users| !learn(shared, &users)) {
            return Err(AGAIN);
        }
    }
    let lease = &shared.users_lease;
    lease
        .renew_ns
        .store(begun_ns + LEASE_NS / 2, Ordering::Relaxed);
    lease.asked_ns.fetch_max(begun_ns, Ordering::Release);
    Ok(())
}

/// Returns false if this node lacks the version to which the changes apply.
fn learn(shared: &Shared, stored: &StoredUsers) -> bool {
    let is_known = shared.store.users.learn_stored(stored);
    is_known.unwrap_or_else(unreadable)
}

fn message(action: UsersAction, StoredUsers { version, table }: StoredUsers) -> UsersMessage {
    UsersMessage {
        action: action.into(),
        version,
        table,
        voucher: None,
    }
}

/// Answers another node's Fetch or Announce.
pub async fn answer(
    shared: &Shared,
    message: &UsersMessage,
    region: RegionId,
) -> raftstore::Result<UsersAnswer> {
    let (version, table) = (message.version, message.table.clone());
    let newer = if message.action() == UsersAction::Announce {
        if !learn(shared, &StoredUsers { version, table }) {
            try_confirm(shared).await;
            if shared.store.users.version() < version {
                // The announcer then waits until this node's lease has ended.
                return Err(raftstore::Error::Busy);
            }
        }
        until_connections_follow(shared).await;
        None
    } else {
        catch_up_by(shared, region, message.voucher).await?;
        shared.store.users.newer_than(version)
    };
    Ok(UsersAnswer {
        pause: Some(shared.store.pause.known()),
        users: newer.map(|it| it.encode()).unwrap_or_default(),
    })
}

/// Changes the users. When this returns, the change holds on every node. `edit` may run several times.
pub async fn change<T>(
    shared: &Shared,
    edit: impl Fn(&mut Users) -> CommandResult<T>,
) -> CommandResult<T> {
    let checked = |users: &mut Users| {
        let before = users.clone();
        let result = edit(users)?;
        users.check_limits(&before)?;
        if files::may_be_edited(shared) {
            users.mark_replaced(&before);
        }
        Ok(result)
    };
    change_without_limits(shared, checked).await
}

/// [`change`] for the start options, with which a locked-out operator regains access.
async fn change_without_limits<T>(
    shared: &Shared,
    edit: impl Fn(&mut Users) -> CommandResult<T>,
) -> CommandResult<T> {
    let result = commit(shared, edit).await?;
    let (directory, newest) = (&shared.store.users, shared.store.users.newest());
    // Without a change, it announces only the version.
    let users = (directory.last_change()).unwrap_or_else(|| newest.encode_since(&newest));
    let change = sync_users(FIRST_REGION, message(UsersAction::Announce, users));
    change.until_all_have(&shared.store, LEASE).await;
    until_connections_follow(shared).await;
    Ok(result)
}

/// Waits for the connections that must apply a change before their next command. Blocked clients that have lost their rights leave the
/// leader's queue, so a later write gives them nothing. Idle ones close, so CLIENT LIST and PUBSUB no longer count them.
async fn until_connections_follow(shared: &Shared) {
    let (version, begun) = (shared.store.users.version(), Instant::now());
    // A client that does not read its replies may never apply the change.
    let timeout = |client: &Client| match (client.blocked.is(), client.is_busy()) {
        (true, _) => BLOCKED_TIMEOUT,
        (false, false) => TIMEOUT,
        (false, true) => Duration::ZERO,
    };
    let is_awaited = |client: &Arc<Client>| {
        client.users_version() < version && begun.elapsed() < timeout(client)
    };
    while shared.clients.all().iter().any(is_awaited) {
        sleep(FOLLOW_INTERVAL).await;
    }
}

async fn commit<T>(
    shared: &Shared,
    edit: impl Fn(&mut Users) -> CommandResult<T>,
) -> CommandResult<T> {
    let _turn = shared.users_lease.changing.lock().await;
    for _ in 0..MAX_TRIES {
        confirm(shared).await?;
        let before = shared.store.users.newest();
        let mut users = Users::clone(&before);
        let result = edit(&mut users)?;
        if users == *before && !is_unreplicated(&users) {
            // This may repeat a change whose outcome was unknown, because it has not reached all Regions.
            if before.version() > 0 {
                shared.regions.spread_catalog().await?;
            }
            return Ok(result);
        }
        let stored = users.encode_since(&before);
        // Every replica would stop at an entry that does not decode.
        if before.after(&stored).ok().flatten().as_ref() != Some(&users) {
            return Err(CommandError::reply("ERR these rules cannot be stored"));
        }
        let selectors = users.named_in(&stored).flat_map(|user| user.selectors());
        let level = selectors
            .map(|it| it.needs_level())
            .fold(PREVIOUS, Ord::max);
        let request = Request {
            needs_level: level.0,
            takes_long: true,
            users: Some(Box::new(message(UsersAction::Replace, stored.clone()))),
            ..Request::default()
        };
        if shared.regions.log(request).await?.replies == ":1\r\n" {
            let may_revoke = stored.base().is_none()
                || stored.lines().any(|(name, _)| before.get(name).is_some());
            let version = stored.version + 1;
            learn(shared, &StoredUsers { version, ..stored });
            if may_revoke {
                // The change is committed, and is announced even if this entry is refused.
                let _ = shared.regions.log(Request::default()).await;
            }
            return Ok(result);
        }
    }
    Err(CommandError::reply(
        "TRYAGAIN other clients keep changing the users",
    ))
}

/// Whether these users come from this node's configuration.
fn is_unreplicated(users: &Users) -> bool {
    users.version() == 0 && *users != Users::default()
}

/// Wakes all connections at each change, so that idle and waiting ones lose their rights too.
pub async fn wake_at_changes(shared: Arc<Shared>) {
    let mut users = shared.store.users.subscribe();
    while users.changed().await.is_ok() {
        shared.clients.all().iter().for_each(|client| client.wake());
    }
}

/// Returns the users that a connection may log in as, and the `requirepass` that applies to it. A Sentinel port with its own login has only
/// the user `default`.
pub fn logins(shared: &Shared, is_sentinel: bool) -> (Arc<Users>, Secret) {
    let settings = shared.store.config.load();
    if is_sentinel && settings.sentinel_has_own_login() {
        return (Arc::default(), settings.sentinel_password.clone());
    }
    (shared.store.users.newest(), settings.requirepass.clone())
}

/// Brings the user of a connection up to date. The caller must determine `are_current` before this call.
#[inline]
pub fn follow(shared: &Shared, session: &mut Session, are_current: bool) {
    let directory = &shared.store.users;
    if session.login.is_outdated(directory) {
        session.follow_users(directory, shared.store.config.load().requirepass.expose());
    }
    if are_current {
        session.login.confirm();
    }
}

/// Records a connection's refusal in ACL LOG.
pub fn log(shared: &Shared, session: &Session, refusal: AclRefusal) {
    let client = clients::line::of(&session.client, shared);
    shared.store.users.log.add(refusal, client);
}
