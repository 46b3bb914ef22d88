//! Notices that the data directory is not where it was, so that a copy of a stopped cluster does not continue its original's series.
//!
//! A file records the directory's *location*: which directory it is, and the node's address. A node that starts at another location writes
//! nothing into its old series until one of two things settles the matter:
//!
//! * Another member saves an entry of the current term. That member is in its place, so only this node has moved.
//! * This node leads, and no member does so. It begins a new series, and the earlier ones become [disputed](lineage::dispute_all).
//!
//! A container may get another host name and IP address at each start, so these do not count there. Its port and DNS name do.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;

use base::process::folders;
use node::services::Shared;
use storage::ids::Term;

use crate::transfer::backup::lineage;
use crate::transfer::backup::place::Proposed;

/// In the data directory. Each line is a name and a value.
const FILE: &str = "backup-location";

/// How Linux names the process namespace that is outside of all containers.
const HOST_NAMESPACE: &str = "pid:[4026531836]";

/// Whether this node's data directory is known to be the one that has written its series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::transfer::backup) enum Origin {
    /// It is, or its cluster has settled the matter.
    Confirmed,
    /// The location has changed: the directory was moved or copied.
    Displaced,
    /// A version that records no location has written the series.
    Unrecorded,
}

impl Origin {
    /// Compares the location with the recorded one, at the start.
    pub(in crate::transfer::backup) fn examine(shared: &Shared) -> Self {
        let now = Location::of(shared);
        let recorded = match Location::read(shared) {
            Ok(recorded) => recorded.filter(|it| it.get("node") == now.get("node")),
            Err(error) => {
                tracing::warn!(
                    "backup: cannot read {FILE}, so the data directory may be a copy: {error}"
                );
                return Self::Displaced;
            }
        };
        match recorded {
            None if !lineage::known(shared).own.is_empty() => Self::Unrecorded,
            Some(recorded) if let Some(what) = now.difference(&recorded) => {
                tracing::info!("backup: this node was moved or copied: its {what} has changed");
                Self::Displaced
            }
            Some(recorded) if recorded == now => Self::Confirmed,
            _ => Self::record(shared),
        }
    }

    pub(in crate::transfer::backup) fn is_confirmed(self) -> bool {
        self == Self::Confirmed
    }

    /// Weighs the `last` saved entry of a series, which this node's log has too. `led_term` is the current term, if it has a leader.
    pub(in crate::transfer::backup) fn weigh(
        &mut self,
        shared: &Shared,
        last: Proposed,
        led_term: Option<Term>,
    ) {
        // A copy is younger than the entries that it was given.
        let is_old_enough =
            || lineage::born_ms(shared).is_none_or(|born_ms| born_ms <= last.unix_ms);
        if led_term == Some(last.term) || *self == Self::Unrecorded && is_old_enough() {
            self.confirm(shared);
        }
    }

    /// Makes the present location the recorded one.
    pub(in crate::transfer::backup) fn confirm(&mut self, shared: &Shared) {
        if !self.is_confirmed() {
            *self = Self::record(shared);
        }
    }

    fn record(shared: &Shared) -> Self {
        let (dir, location) = (&shared.store.config.load().dir, Location::of(shared));
        // Backups matter most when the disk is full, so they go on.
        if let Err(error) = folders::write_durably(dir, FILE, location.0.as_bytes()) {
            tracing::warn!("backup: cannot write {}: {error}", dir.join(FILE).display());
        }
        Self::Confirmed
    }
}

/// The text of the file. It lacks the facts that are unknown or unstable.
#[derive(PartialEq, Eq)]
struct Location(String);

impl Location {
    fn of(shared: &Shared) -> Self {
        let settings = shared.store.config.snapshot();
        // The data directory itself may be the root of a volume, and all of those look alike.
        let log = fs::metadata(settings.dir.join("raft")).ok();
        let machine = fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let machine = machine.map(|name| name.trim().to_owned());
        let is_container =
            !fs::read_link("/proc/self/ns/pid").is_ok_and(|it| it == *HOST_NAMESPACE);
        let host = settings.advertised(shared.store.id).map(|it| it.host);
        let host = host.filter(|host| is_telling(host, machine.as_deref(), is_container));
        let facts = [
            ("node", Some(hex::encode(lineage::stamp(shared)))),
            ("created", lineage::born_ms(shared).map(|it| it.to_string())),
            ("inode", log.map(|it| it.ino().to_string())),
            ("port", Some(settings.client_port().to_string())),
            ("address", host),
            ("machine", machine.filter(|_| !is_container)),
        ];
        let mut text = String::new();
        for (name, value) in facts {
            if let Some(value) = value {
                let _ = writeln!(text, "{name} {value}");
            }
        }
        Self(text)
    }

    /// `None` if there is no file.
    fn read(shared: &Shared) -> io::Result<Option<Self>> {
        match fs::read_to_string(shared.store.config.load().dir.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => Ok(Some(Self(text?))),
        }
    }

    fn get(&self, name: &str) -> Option<&str> {
        (self.0.lines()).find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
    }

    /// What differs, among the facts that both have.
    fn difference(&self, other: &Self) -> Option<&'static str> {
        let differs = |name| Some(self.get(name)? != other.get(name)?);
        // Inode numbers repeat on a new volume, and some file systems change them at each mount.
        if differs("created").or_else(|| differs("inode")) == Some(true) {
            return Some("data directory");
        }
        (["port", "address", "machine"].into_iter()).find(|name| differs(name) == Some(true))
    }
}

/// Whether the `host` that a node announces distinguishes it from a copy, and outlasts a restart.
fn is_telling(host: &str, machine: Option<&str>, is_container: bool) -> bool {
    match host.parse::<IpAddr>() {
        Ok(address) => !is_container && !address.is_loopback(),
        Err(_) => host != "localhost" && !(is_container && machine == Some(host)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_a_container_only_a_dns_name_counts() {
        let in_container = |host| is_telling(host, Some("3f9c1a"), true);
        assert!(!in_container("10.0.3.7") && !in_container("3f9c1a"));
        assert!(in_container("tinykv-0.tinykv.staging.svc"));
        assert!(is_telling("10.0.3.7", Some("db1"), false));
        assert!(!is_telling("127.0.0.1", Some("db1"), false));
    }

    #[test]
    fn the_inode_counts_where_the_creation_time_is_unknown() {
        let difference =
            |one: &str, other: &str| Location(one.into()).difference(&Location(other.into()));
        let directory = Some("data directory");
        assert_eq!(
            difference("created 1\ninode 5", "created 2\ninode 5"),
            directory
        );
        assert_eq!(difference("created 1\ninode 5", "created 1\ninode 6"), None);
        assert_eq!(difference("created 1\ninode 5", "inode 6"), directory);
        assert_eq!(difference("machine a", "machine b"), Some("machine"));
        assert_eq!(difference("port 1\nmachine a", "port 1"), None);
    }
}
