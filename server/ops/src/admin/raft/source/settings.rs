//! Compares the source's memory, settings and users with this node's.

use base::acl::{DEFAULT_USER, Outlook, SourceUser};
use base::config::kind::Choice;
use storage::ids::{DB_COUNT, DbIndex};

use super::Check;
use super::connection::{SourceError, SourceResult, shown};
use super::server::major_version;
use crate::admin::info::text::human;
use crate::transfer::replicaof::users;

/// With a smaller backlog, a busy source drops the writes that the link misses during an election here.
const MIN_BACKLOG_BYTES: u64 = 16 << 20;

const NO_EVICTION: &str = "noeviction";

/// The policy and the limit of a server that evicts.
type Cache = (String, u64);

fn cache(policy: &str, maxmemory_bytes: u64) -> Option<Cache> {
    (policy != NO_EVICTION && maxmemory_bytes > 0).then(|| (shown(policy), maxmemory_bytes))
}

fn describe(cache: Option<&Cache>) -> String {
    match cache {
        Some((policy, bytes)) => format!("evicts by {policy} above {}", human(*bytes)),
        None => "evicts nothing".to_owned(),
    }
}

/// The suffix for a figure from [`Check::for_each_node`].
fn of_node(check: &Check<'_>) -> &'static str {
    if check.masters > 1 {
        " for each node here"
    } else {
        ""
    }
}

pub(super) fn eviction(check: &mut Check<'_>) -> SourceResult<()> {
    let (info, settings) = (check.info()?, check.shared.store.config.snapshot());
    let theirs = cache(
        info.text("maxmemory_policy")?,
        check.for_each_node(info.number("maxmemory")?),
    );
    let ours = cache(settings.maxmemory_policy.name(), settings.cache_limit().1);
    let (there, here) = (describe(theirs.as_ref()), describe(ours.as_ref()));
    let text = format!(
        "the source {there}{}, and this cluster {here}",
        theirs.as_ref().map_or("", |_| of_node(check))
    );
    match (theirs, ours) {
        (None, None) => check.report.fine("neither side evicts keys"),
        (None, Some((_, bytes))) => {
            let advice = "Set maxmemory-policy noeviction for this cluster, or it deletes keys that the source keeps. See docs/sizing.md.";
            match check.for_each_node(info.number("used_memory")?) > bytes {
                true => check.report.obstacle(text, advice),
                false => check.report.warning(text, advice),
            }
        }
        (Some(theirs), Some(ours)) if theirs.0 == ours.0 && theirs.1 <= ours.1 => {
            check.report.fine(text);
        }
        (Some((policy, bytes)), ours) => {
            let (directive, _) = settings.cache_limit();
            let otherwise = match ours {
                Some(_) => "it keeps other or fewer keys",
                None => "its data grows until the disks are full",
            };
            let advice = format!(
                "Set {directive} {bytes} and maxmemory-policy {policy} for this cluster before the copy, or {otherwise}. See \
                 docs/sizing.md."
            );
            check.report.warning(text, advice);
        }
    }
    Ok(())
}

pub(super) fn size(check: &mut Check<'_>) -> SourceResult<()> {
    let regions = check.shared.regions.each();
    let own_keys: u64 = regions
        .iter()
        .map(|region| {
            let dataset = region.memory();
            (0..DB_COUNT)
                .map(|db| dataset.view(DbIndex(db), 0).len())
                .sum::<u64>()
        })
        .sum();
    if own_keys > 0 {
        check.report.warning(
            format!("this cluster has keys, which the copy deletes: {own_keys}"),
            "Make sure that nobody needs them, or back them up first.",
        );
    }
    let used = check.for_each_node(check.info()?.number("used_memory")?);
    let settings = check.shared.store.config.snapshot();
    let maxdisk = settings.maxdisk_bytes;
    if (1..used).contains(&maxdisk) && !settings.maxmemory_policy.evicts() {
        let (used, maxdisk) = (human(used), human(maxdisk));
        check.report.obstacle(
            format!("the source uses {used} of memory{}, and maxdisk is {maxdisk}", of_node(check)),
            "Raise maxdisk before the copy. The copy does not stop at the limit, so writes may be refused right after the switch.",
        );
    }
    let free = check.shared.store.reserve.check();
    let free = free.map_err(|error| SourceError::Other(format!("this node's disk: {error}")))?;
    let text = format!(
        "the source uses {} of memory{}, and this node has {} of free disk",
        human(used),
        of_node(check),
        human(free)
    );
    // The data passes through the log.
    match free / 2 < used {
        true => check.report.warning(
            text,
            "Give each node at least twice the source's size as free disk: see docs/sizing.md.",
        ),
        false => check.report.fine(text),
    }
    Ok(())
}

pub(super) fn backlog(check: &mut Check<'_>) -> SourceResult<()> {
    let bytes = check.info()?.number("repl_backlog_size")?;
    let text = format!(
        "the source's replication backlog holds {} of writes",
        human(bytes)
    );
    match bytes < MIN_BACKLOG_BYTES {
        true => check.report.warning(
            text,
            "Raise repl-backlog-size and client-output-buffer-limit replica on the source, or the copy may start again and again: \
             see docs/migration.md.",
        ),
        false => check.report.fine(text),
    }
    Ok(())
}

pub(super) fn events(check: &mut Check<'_>) -> SourceResult<()> {
    const NAME: &str = "notify-keyspace-events";
    let reply = check.source.list(&["CONFIG", "GET", NAME])?;
    let theirs = reply.get(1).and_then(|value| value.as_str());
    let theirs = shown(theirs.ok_or_else(|| SourceError::unexpected_reply("CONFIG GET"))?);
    let ours = check.own_setting(NAME);
    // `A` includes neither the channel flags nor the classes of missed, new, overwritten and retyped keys.
    let is_here =
        |class| ours.contains(class) || ours.contains('A') && !"KESTIVmnoc".contains(class);
    match theirs.chars().all(is_here) {
        true => check
            .report
            .fine("this cluster sends all keyspace events that the source sends"),
        false => check.report.warning(
            format!("the source has {NAME} {theirs}, and this cluster sends fewer events"),
            format!("Set {NAME} for this cluster, or subscribers will miss events."),
        ),
    }
    Ok(())
}

pub(super) fn users(check: &mut Check<'_>) -> SourceResult<()> {
    // Users came with Redis 6.
    let major = check.info().and_then(|info| major_version(&info));
    let theirs = match major {
        Ok(..6) => users::of_old_server(check.shared),
        _ => users::parse(&check.source.list(&["ACL", "LIST"])?)
            .ok_or_else(|| SourceError::unexpected_reply("ACL LIST"))?,
    };
    let (own, settings) = (
        check.shared.store.users.newest(),
        check.shared.store.config.snapshot(),
    );
    // The report shows no other name.
    let users_with = |outlook| {
        let has_it = |it: &&SourceUser| own.outlook(it, settings.requirepass.expose()) == outlook;
        let names = Vec::from_iter(theirs.iter().filter(has_it).map(|it| &it.name[..]));
        match names.len() {
            0 => None,
            count if names.contains(&DEFAULT_USER) => Some(format!("{count}, including default")),
            count => Some(count.to_string()),
        }
    };
    let report = &mut check.report;
    if let Some(users) = users_with(Outlook::OtherPassword) {
        report.obstacle(
            format!("users whose passwords on the source do not work here: {users}"),
            "Compare ACL LIST on both sides. Add the passwords here with ACL SETUSER, or with CONFIG SET requirepass for default.",
        );
    }
    if let Some(users) = users_with(Outlook::Unsupported) {
        report.obstacle(
            format!("users that cannot be copied, because a rule does not exist here: {users}"),
            "Create them here with ACL SETUSER, which names the rule.",
        );
    }
    if let Some(users) = users_with(Outlook::NeedsPassword) {
        report.unchecked(
            format!("users that need no password on the source, but need one here: {users}"),
            "Make sure that their clients get the password, and add SKIP-USERS to RAFT.SWITCH.",
        );
    }
    if let Some(users) = users_with(Outlook::OtherRules) {
        report.warning(
            format!("users that have other rules here: {users}"),
            "Compare ACL LIST on both sides. RAFT.SWITCH changes no user that exists here.",
        );
    }
    report.otherwise_fine(match users_with(Outlook::Missing) {
        Some(users) => format!("users that RAFT.SWITCH will copy: {users}"),
        None => "all users of the source can log in here".to_owned(),
    });
    Ok(())
}
