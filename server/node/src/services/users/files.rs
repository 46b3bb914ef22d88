//! Keeps the users in step with this node's `aclfile`, `user` lines and `requirepass`.
//!
//! The node records in its data directory what it last loaded from them. At the next start it applies what was edited since
//! ([`Users::apply_edits`]), and reports what still differs. A node without that record, such as one that joins or has lost its disk, cannot
//! tell an edit from an outdated file. It applies nothing.

use std::time::Duration;

use base::acl::{Definitions, Difference, Users};
use base::process::folders;
use commands::error::{CommandError, CommandResult};
use os::logging::list;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::start::until_changed;
use super::{RETRY_INTERVAL, change, confirm};
use crate::services::Shared;

/// The record: a line with the directory's `birth`, then the [`Definitions`].
const RECORD: &str = "loaded-users";

/// How long clients wait after a start for the edits. A cluster's node may find no leader, and its operator must still reach it.
const WAIT_IN_CLUSTER: Duration = Duration::from_secs(3);
const WAIT_ALONE: Duration = Duration::from_secs(60);

/// A report names at most this many differences.
const MAX_NAMED: usize = 10;

/// The state of this node's files. `None` until the start has read them.
#[derive(Debug, Default)]
pub(super) struct Files(Mutex<Option<State>>);

#[derive(Debug)]
struct State {
    loaded: Definitions,
    /// The files have edits that wait for a leader.
    is_pending: bool,
    /// What differed from the users in force after the start.
    differences: Vec<Difference>,
}

/// Whether this node has, or may get, other members.
fn is_cluster(shared: &Shared) -> bool {
    shared.store.transport().is_some()
}

/// Whether the nodes of a cluster define users in their files, as this one does. Otherwise changes need no marks, each of which
/// replicates all users.
pub(super) fn may_be_edited(shared: &Shared) -> bool {
    let settings = shared.store.config.load();
    is_cluster(shared) && (!settings.aclfile.is_empty() || settings.users != Users::default())
}

/// Applies the edits since the last start. Returns what was loaded then, if that is known. It may never return.
pub(super) async fn apply_edits(shared: &Shared) -> Option<Definitions> {
    let (settings, directory) = (shared.store.config.snapshot(), &shared.store.users);
    let requirepass = settings.requirepass.expose();
    let mut now = Definitions::new(settings.users.clone(), requirepass, directory.version());
    let before = read(shared);
    match &before {
        Some(before) if now.is_edit_of(before) => {
            set_state(shared, before.clone(), true);
            let edit = |users: &mut Users| {
                let old = users.clone();
                users.apply_edits(before, &now, is_cluster(shared));
                Ok(old.changes_to(users))
            };
            let changes = until_changed(shared, true, edit).await;
            tracing::info!("applied the edits of aclfile, user lines and requirepass: {changes}");
            now.version = directory.version();
            record(shared, now);
        }
        Some(before) => set_state(shared, before.clone(), false),
        None => record(shared, now),
    }
    before
}

/// Holds clients back after a start, so that they do not log in with a password that was just revoked.
pub async fn until_edits_apply(shared: &Shared) {
    let is_pending = || (shared.users_lease.files.0.lock().as_ref()).is_none_or(|it| it.is_pending);
    let applied = async {
        while is_pending() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    let limit = match is_cluster(shared) {
        true => WAIT_IN_CLUSTER,
        false => WAIT_ALONE,
    };
    let _ = timeout(limit, applied).await;
}

/// Finds and logs the definitions that are not in force. `before` is the result of [`apply_edits`]. It may never return.
pub(super) async fn compare(shared: &Shared, before: Option<Definitions>) {
    let settings = shared.store.config.snapshot();
    let nothing = Definitions::new(Users::default(), "", 0);
    let defines = |it: &Definitions| it.is_edit_of(&nothing);
    let is_needed = loaded(shared).is_ok_and(|it| defines(&it)) || before.iter().any(defines);
    if !is_needed && settings.aclfile.is_empty() {
        return;
    }
    while confirm(shared).await.is_err() {
        sleep(RETRY_INTERVAL).await;
    }
    let users = shared.store.users.newest();
    // Without a record, a user may have been deleted from the lines.
    let lists_all =
        !settings.aclfile.is_empty() || (before.is_none() && settings.users != Users::default());
    if let Some(state) = &mut *shared.users_lease.files.0.lock() {
        let (before, requirepass) = (
            before.as_ref().unwrap_or(&state.loaded),
            settings.requirepass.expose(),
        );
        state.differences = (state.loaded).differences(before, &users, requirepass, lists_all);
    }
    if let Some((problem, advice)) = not_in_force(shared) {
        tracing::warn!("{problem} {advice}");
    }
}

/// Says what this node's files define in vain, and what to do.
pub fn not_in_force(shared: &Shared) -> Option<(String, &'static str)> {
    let state = shared.users_lease.files.0.lock();
    let state = state.as_ref()?;
    if state.is_pending {
        return Some((
            "The edits of this node's aclfile, user lines or requirepass are not in force yet."
                .to_owned(),
            "They apply as soon as the cluster accepts writes.",
        ));
    }
    let (settings, users) = (shared.store.config.load(), shared.store.users.newest());
    let exists = |it: &&Difference| state.loaded.has(it, &users, settings.requirepass.expose());
    let named = Vec::from_iter(state.differences.iter().filter(exists).take(MAX_NAMED));
    (!named.is_empty()).then(|| {
        (
            format!("This node's configuration differs from the users in force: {}.", list(named)),
            "A start applies only what was edited since this node's last start, and never removes the need for a password. To enforce the \
             files, send ACL LOAD, ACL SETUSER, ACL DELUSER or CONFIG SET requirepass. To keep the users, send ACL SAVE or update the files.",
        )
    })
}

/// ACL LOAD: replaces all users by those of the `aclfile`.
pub async fn load(shared: &Shared, file: Users) -> CommandResult {
    let loaded = loaded(shared)?;
    let replace = |users: &mut Users| {
        users.replace_all(&file);
        if is_cluster(shared) {
            users.mark_edits(&loaded.users, &file);
        }
        Ok(())
    };
    change(shared, replace).await?;
    record_file(shared, loaded, file);
    Ok(())
}

/// ACL SAVE: has `write` put the users into the `aclfile`.
pub async fn save(shared: &Shared, write: impl FnOnce(&Users) -> CommandResult) -> CommandResult {
    let loaded = loaded(shared)?;
    // The file may be copied to other nodes, where it is an edit.
    let mark = |users: &mut Users| {
        let saved = users.clone();
        if is_cluster(shared) {
            users.mark_edits(&loaded.users, &saved);
        }
        Ok(saved)
    };
    let saved = change(shared, mark).await?;
    write(&saved)?;
    let mut file = Users::default();
    file.replace_all(&saved);
    record_file(shared, loaded, file);
    Ok(())
}

/// CONFIG SET: makes this node's `requirepass` the password of `default`, on all nodes.
pub async fn follow_requirepass(shared: &Shared) -> CommandResult {
    let settings = shared.store.config.snapshot();
    let set = |users: &mut Users| {
        users.set_requirepass(settings.requirepass.expose(), is_cluster(shared));
        Ok(())
    };
    let newest = shared.store.users.newest();
    let mut after = Users::clone(&newest);
    set(&mut after)?;
    match is_cluster(shared) || after != *newest {
        true => change(shared, set).await,
        false => Ok(()),
    }
}

/// What this node last loaded. Fails while edits are pending, which would later override the caller's.
fn loaded(shared: &Shared) -> CommandResult<Definitions> {
    match &*shared.users_lease.files.0.lock() {
        Some(state) if !state.is_pending => Ok(state.loaded.clone()),
        _ => Err(CommandError::reply(
            "TRYAGAIN this node is still applying the users in its configuration",
        )),
    }
}

fn record_file(shared: &Shared, mut loaded: Definitions, file: Users) {
    (loaded.users, loaded.version) = (file, shared.store.users.version());
    record(shared, loaded);
}

fn set_state(shared: &Shared, loaded: Definitions, is_pending: bool) {
    let mut state = shared.users_lease.files.0.lock();
    let differences = state.take().map(|it| it.differences).unwrap_or_default();
    *state = Some(State {
        loaded,
        is_pending,
        differences,
    });
}

fn heading(shared: &Shared) -> String {
    format!("{}\n", shared.store.birth)
}

/// `None` if there is no record, or it is from before the data was replaced.
fn read(shared: &Shared) -> Option<Definitions> {
    let bytes = std::fs::read(shared.store.config.load().dir.join(RECORD)).ok()?;
    Definitions::decode(bytes.strip_prefix(heading(shared).as_bytes())?)
}

fn record(shared: &Shared, loaded: Definitions) {
    let settings = shared.store.config.snapshot();
    let bytes = [heading(shared).into_bytes(), loaded.encode()].concat();
    if !settings.is_disposable
        && let Err(error) = folders::write_durably(&settings.dir, RECORD, &bytes)
    {
        tracing::warn!(
            "cannot write {RECORD} in {}: {error}. After you edit the users in this node's files, check ACL LIST",
            settings.dir.display()
        );
    }
    set_state(shared, loaded, false);
}
