//! The file `members`: what a node must know about its cluster before it opens its storage engines, or if it cannot open them.
//!
//! Each line is a name and a value. The file may be missing or out of date, because older releases do not write it. So nothing in it is
//! taken as proof: a repair asks the members before it acts.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs};

use base::config::peers;
use base::process::folders;
use node::services::Shared;
use os::beat;
use storage::ids::StoreId;

const FILE: &str = "members";

/// Time between two checks whether the membership has changed.
const INTERVAL: Duration = Duration::from_secs(1);

/// The same for the first seconds of a process, in which a new node learns its identity and the members.
const EARLY_INTERVAL: Duration = Duration::from_millis(20);
const EARLY_PERIOD: Duration = Duration::from_secs(5);

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MemberRecord {
    pub(super) membership: Membership,
    /// The bus addresses in `cluster-peers` at the last start.
    pub(super) listed: BTreeSet<String>,
    /// Stored bus addresses that must not be dialed: see [`super::former_addresses`].
    pub(super) former: BTreeSet<String>,
}

/// This node's place in its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Membership {
    pub(super) store: StoreId,
    /// The cluster's identity, as `INFO` shows it.
    pub(super) identity: String,
    /// The client addresses of the other members.
    pub(super) others: Vec<String>,
}

impl MemberRecord {
    /// An empty record if there is no file.
    pub(super) fn read(dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => Ok(Self::parse(&String::from_utf8_lossy(&bytes))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(io::Error::other(format!("{}: {error}", path.display()))),
        }
    }

    /// Applies `change`, and writes the file if that has any effect.
    pub(super) fn update(dir: &Path, change: impl FnOnce(&mut Self)) -> io::Result<()> {
        let before = Self::read(dir)?;
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(());
        }
        folders::write_durably(dir, FILE, after.to_string().as_bytes()).map_err(|error| {
            io::Error::other(format!(
                "cannot write {}: {error}",
                dir.join(FILE).display()
            ))
        })
    }

    fn parse(text: &str) -> Self {
        let values = |name: &'static str| {
            let lines = text.lines();
            lines.filter_map(move |line| {
                Some(line.strip_prefix(name)?.strip_prefix(' ')?.to_owned())
            })
        };
        let value = |name| values(name).next().unwrap_or_default();
        Self {
            membership: Membership {
                store: StoreId(value("node").parse().unwrap_or(0)),
                identity: value("identity"),
                others: values("member").collect(),
            },
            listed: values("listed").collect(),
            former: values("former").collect(),
        }
    }
}

impl fmt::Display for MemberRecord {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = &self.membership;
        writeln!(out, "node {}\nidentity {}", own.store, own.identity)?;
        (own.others.iter().map(|it| ("member", it)))
            .chain(self.listed.iter().map(|it| ("listed", it)))
            .chain(self.former.iter().map(|it| ("former", it)))
            .try_for_each(|(name, value)| writeln!(out, "{name} {value}"))
    }
}

impl Membership {
    fn of(shared: &Shared) -> Self {
        let (own, members) = (shared.store.id, shared.regions.root().members());
        let uses_tls = shared.store.config.load().tls.links();
        let others = members.list.iter();
        let others = others.filter(|member| member.store != own && !member.host.is_empty());
        Self {
            store: own,
            identity: shown_identity(shared.store.cluster_identity.settled()),
            others: others
                .map(|member| match member.tls_port {
                    port if uses_tls && port != 0 => peers::host_port(&member.host, port),
                    _ => peers::host_port(&member.host, member.port),
                })
                .collect(),
        }
    }
}

/// A cluster's identity as `INFO` shows it.
pub fn shown_identity(identity: Option<u64>) -> String {
    identity.map_or_else(|| "none".to_owned(), |number| format!("{number:016x}"))
}

/// Writes each change of the membership to the file. A failed write is repeated.
pub async fn keep_current(shared: &Arc<Shared>) -> ! {
    if shared.store.transport().is_none() {
        std::future::pending::<!>().await;
    }
    let (mut written, mut has_warned) = (Membership::default(), false);
    loop {
        let current = Membership::of(shared);
        if current != written {
            let (dir, new) = (shared.store.config.load().dir.clone(), current.clone());
            let write = move || MemberRecord::update(&dir, |record| record.membership = new);
            let result = tokio::task::spawn_blocking(write).await;
            match result.unwrap_or_else(|error| Err(error.into())) {
                Ok(()) => (written, has_warned) = (current, false),
                Err(_) if has_warned => {}
                Err(error) => {
                    tracing::warn!("{error}");
                    has_warned = true;
                }
            }
        }
        let is_early = shared.store.started.elapsed() < EARLY_PERIOD;
        beat::next(if is_early { EARLY_INTERVAL } else { INTERVAL }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_round_trips() {
        let dir = tempfile::tempdir().expect("a directory");
        let record = MemberRecord {
            membership: Membership {
                store: StoreId(3),
                identity: shown_identity(Some(7)),
                others: vec!["a:1".to_owned(), "[::1]:2".to_owned()],
            },
            listed: ["a:3".to_owned()].into(),
            former: ["b:3".to_owned(), "c:3".to_owned()].into(),
        };
        assert_eq!(
            MemberRecord::read(dir.path()).expect("no file"),
            MemberRecord::default()
        );
        MemberRecord::update(dir.path(), |it| it.clone_from(&record)).expect("written");
        assert_eq!(MemberRecord::read(dir.path()).expect("a file"), record);
    }
}
