//! Checks that the data directory is complete before the node uses any part of it, so that a start that fails destroys nothing.
//!
//! Each engine verifies its own files ([`LsmEngine::verify`]). This module checks that no engine is missing as a whole, and implements
//! `accept-data-loss`.

use std::path::{Path, PathBuf};

use base::config::{AppendFsync, Settings};
use base::process::folders;
use storage::engine::Engine;
use storage::engine::lsm::LsmEngine;
use storage::error::{ACCEPT_LOSS, ADVICE};
use storage::ids::{FIRST_REGION, RegionId};
use storage::peer_storage::bootstrap;
use storage::peer_storage::life::{self, Life};

use super::next_start::{self, NextStart};

/// Which of the Root's engines have any contents.
#[derive(Clone, Copy, Debug)]
pub struct Contents {
    /// Whether the kv engine has any.
    pub has_data: bool,
    /// Whether the raft engine has any.
    pub has_log: bool,
}

/// The directory of the raft engine.
pub fn of_log(settings: &Settings) -> PathBuf {
    settings.dir.join("raft")
}

/// The directory of a Region's kv engine.
pub fn of_data(settings: &Settings, region: RegionId) -> PathBuf {
    folders::of_region(&settings.dir, region).join("kv")
}

/// Verifies the files of the Root's engines. Call it before any engine is opened.
pub fn verify(settings: &Settings) -> storage::Result<Contents> {
    let has_data = LsmEngine::verify(&of_data(settings, FIRST_REGION), false)?;
    let (log, unsynced_tail) = (
        of_log(settings),
        settings.appendfsync != AppendFsync::Always,
    );
    if settings.accept_data_loss && has_data {
        LsmEngine::give_up_lost_writes(&log, unsynced_tail, || accept_loss(settings))?;
    }
    let has_log = LsmEngine::verify(&log, unsynced_tail)?;
    Ok(Contents { has_data, has_log })
}

/// Verifies that the data of each Region in the log exists, and is complete. Call it before any kv engine is opened.
pub fn check_data(
    settings: &Settings,
    contents: Contents,
    raft: &dyn Engine,
) -> storage::Result<()> {
    if !contents.has_data && bootstrap::has_taken_part(raft, FIRST_REGION)? {
        return Err(lost(
            &of_data(settings, FIRST_REGION),
            "this node's data",
            "",
        ));
    }
    // The directory of a Region in any other stage may be half created or half deleted.
    for (region, _) in life::read(raft)?
        .iter()
        .filter(|(_, it)| it.life == Life::Made)
    {
        let data = of_data(settings, *region);
        if !LsmEngine::verify(&data, false)? {
            return Err(lost(&data, &format!("Region {region}"), ""));
        }
    }
    Ok(())
}

/// Verifies that the Root's data needs no log: it is empty, or comes from a backup. Call it instead of [`check_data`] if there is no log.
pub fn check_without_log(settings: &Settings, kv: &dyn Engine) -> storage::Result<()> {
    match bootstrap::read_ident(kv)? {
        None => Ok(()),
        Some(_) if settings.accept_data_loss => accept_loss(settings),
        Some(_) => Err(lost(&of_log(settings), "the Raft log", ACCEPT_LOSS)),
    }
}

fn lost(path: &Path, contents: &str, last_resort: &str) -> storage::Error {
    let path = path.display();
    let text = format!(
        "{path} is missing or empty. It holds {contents}. If you have a copy, put it back. Otherwise, {ADVICE}. {last_resort}"
    );
    storage::Error::corrupt("data directory", text.trim_end())
}

/// Makes this start a recovery. The node has forgotten acknowledged writes and perhaps its votes, so it must never rejoin its cluster.
fn accept_loss(settings: &Settings) -> storage::Result<()> {
    if !folders::listed(&settings.dir)?.is_empty() {
        return Err(storage::Error::Foreign(format!(
            "the Raft log in {} has lost writes, and accept-data-loss does not apply to a sharded node, whose Regions would disagree \
             about their slots: {ADVICE}",
            of_log(settings).display()
        )));
    }
    tracing::warn!(
        "the Raft log in {} has lost acknowledged writes. This node continues without them, because accept-data-loss is set. Remove \
         that directive now",
        of_log(settings).display()
    );
    Ok(next_start::note(&settings.dir, &NextStart::Recover)?)
}
