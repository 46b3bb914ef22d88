//! A task that the next start must do first. A process records the task in the data directory and then ends. The task needs a restart
//! because it affects the directory itself, which a running node has open.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use base::config::Settings;
use base::process::folders;
use prost::Message;
use storage::engine::Engines;
use storage::proto::standby::Promotion;
use storage::proto::store::{StoreAddress, StoreIdent};

use super::join::Joined;
use super::{identity, promotion};

const FILE: &str = "next-start";
const RECOVER: &[u8] = b"recover";
const JOIN: &[u8] = b"join ";
const REFUSE: &[u8] = b"refuse ";
const FOUND: &[u8] = b"found";
const PROMOTE: &[u8] = b"promote ";
const ANEW: &[u8] = b"anew";

/// The directories of a node's data.
pub(super) const DATA: [&str; 4] = ["kv", "raft", "snapshots", folders::REGIONS];

/// The task for the next start.
pub enum NextStart {
    /// Become a cluster of its own: see [`storage::peer_storage::recover`].
    Recover,
    /// Become a member of the promoted standby site: see [`super::promotion`].
    Promote(Promotion),
    /// Become an empty member of a cluster that has already given this node an id.
    Join(Joined),
    /// Belong to the cluster that the configuration names, having never taken part in another: see
    /// [`storage::peer_storage::vacant`].
    Found,
    /// Begin with an empty directory.
    Anew,
    /// Refuse to serve, with this reason: another process has taken its place.
    Refuse(String),
}

/// Records the task durably.
pub fn note(dir: &Path, what: &NextStart) -> io::Result<()> {
    let bytes = match what {
        NextStart::Recover => RECOVER.to_vec(),
        NextStart::Promote(promotion) => [PROMOTE, &promotion.encode_to_vec()].concat(),
        NextStart::Found => FOUND.to_vec(),
        NextStart::Anew => ANEW.to_vec(),
        NextStart::Refuse(reason) => [REFUSE, reason.as_bytes()].concat(),
        NextStart::Join(joined) => {
            let mut bytes = JOIN.to_vec();
            bytes.extend(joined.ident().encode_length_delimited_to_vec());
            for member in &joined.members {
                bytes.extend(member.encode_length_delimited_to_vec());
            }
            bytes
        }
    };
    folders::write_durably(dir, FILE, &bytes)
}

/// Exits, and makes later starts with this data directory fail too.
pub fn refuse(dir: &Path, reason: &str) -> ! {
    if let Err(error) = note(dir, &NextStart::Refuse(reason.to_owned())) {
        tracing::error!(
            "cannot record in {} that this directory must not be used again: {error}",
            dir.display()
        );
    }
    raftstore::refuse_to_serve(reason)
}

/// Reads the recorded task.
fn read(dir: &Path) -> anyhow::Result<Option<NextStart>> {
    let bytes = match fs::read(path(dir)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).context(path(dir).display().to_string()),
    };
    parse(&bytes)
        .with_context(|| format!("{} is damaged: remove it", path(dir).display()))
        .map(Some)
}

fn parse(bytes: &[u8]) -> Option<NextStart> {
    match bytes {
        RECOVER => return Some(NextStart::Recover),
        FOUND => return Some(NextStart::Found),
        ANEW => return Some(NextStart::Anew),
        _ => {}
    }
    if let Some(reason) = bytes.strip_prefix(REFUSE) {
        return Some(NextStart::Refuse(
            String::from_utf8_lossy(reason).into_owned(),
        ));
    }
    if let Some(promotion) = bytes.strip_prefix(PROMOTE) {
        return Promotion::decode(promotion).ok().map(NextStart::Promote);
    }
    let mut rest = bytes.strip_prefix(JOIN)?;
    let ident = StoreIdent::decode_length_delimited(&mut rest).ok()?;
    let mut members = Vec::new();
    while !rest.is_empty() {
        members.push(StoreAddress::decode_length_delimited(&mut rest).ok()?);
    }
    Some(NextStart::Join(Joined {
        store: storage::ids::StoreId(ident.store_id),
        cluster_id: ident.cluster_id.as_ref().try_into().ok()?,
        members,
    }))
}

/// Removes the data if the task demands it, and returns true then. Fails if the data must not be used. Call it before opening the engines.
pub fn clear(dir: &Path) -> anyhow::Result<bool> {
    let what = read(dir)?;
    if let Some(NextStart::Refuse(reason)) = what {
        anyhow::bail!(
            "{reason}. If that is wrong, and the conflict is resolved, remove {} and start again",
            path(dir).display()
        );
    }
    if !matches!(what, Some(NextStart::Join(_) | NextStart::Anew)) {
        return Ok(false);
    }
    for name in DATA {
        folders::remove_if_there(&dir.join(name))?;
    }
    Ok(true)
}

/// Runs the task and deletes its record. Safe to repeat after a crash.
pub fn run(settings: &Settings, engines: &Engines) -> anyhow::Result<()> {
    match read(&settings.dir)? {
        // With `Refuse`, `clear` has already ended this start.
        None | Some(NextStart::Refuse(_)) => return Ok(()),
        Some(NextStart::Recover) => identity::recover(settings, engines)?,
        Some(NextStart::Promote(it)) => promotion::run(settings, engines, &it)?,
        Some(NextStart::Found) => identity::bootstrap_again(settings, engines)?,
        Some(NextStart::Anew) => {}
        Some(NextStart::Join(joined)) => {
            identity::become_member(settings, engines, joined)?;
        }
    }
    fs::remove_file(path(&settings.dir))?;
    Ok(File::open(&settings.dir)?.sync_all()?)
}

fn path(dir: &Path) -> PathBuf {
    dir.join(FILE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_for_the_next_start_round_trip() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(read(dir.path()).expect("nothing there").is_none());
        note(dir.path(), &NextStart::Recover).expect("written");
        assert!(matches!(
            read(dir.path()).expect("read"),
            Some(NextStart::Recover)
        ));
        let member = StoreAddress {
            store_id: 1,
            host: "a".to_owned(),
            port: 1,
            bus_port: 2,
            tls_port: 0,
            announced: None,
        };
        let joined = Joined {
            store: storage::ids::StoreId(4),
            cluster_id: [9; 16],
            members: vec![member.clone()],
        };
        note(dir.path(), &NextStart::Join(joined)).expect("written");
        let Some(NextStart::Join(joined)) = read(dir.path()).expect("read") else {
            panic!("it is to join")
        };
        assert_eq!((joined.store.get(), joined.cluster_id), (4, [9; 16]));
        assert_eq!(joined.members, [member]);
        note(dir.path(), &NextStart::Refuse("because".to_owned())).expect("written");
        let refused = clear(dir.path()).expect_err("refused");
        assert!(refused.to_string().starts_with("because. If that is wrong"));
        fs::write(path(dir.path()), b"recove").expect("written");
        assert!(read(dir.path()).is_err());
    }
}
