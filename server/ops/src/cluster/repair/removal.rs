//! The first step of a repair: the damaged node asks a member to remove it.
//!
//! It asks only if that member belongs to its own cluster, has a leader, and knows this node at this address. So a survivor never joins a
//! second cluster, and a damaged copy never removes its original. RAFT.NODE REMOVE itself checks that each Region keeps its quorum.

use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use base::config::Settings;
use os::outbound::Outbound;
use os::tls::Tls;
use tokio::sync::watch;

use super::Stage;
use crate::cluster::join::{self, JoinError};
use crate::cluster::record::{Membership, shown_identity};

/// How long the node waits for a quorum: long enough for the other nodes to start, and to elect a leader.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The pause between two rounds of attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Part of the error with which the leader refuses to remove a node that is already removed.
const NOT_A_MEMBER: &str = "is not a member";

/// The end of the step.
pub(super) enum Removal {
    /// The node is no member any more, as the member at this client address reports.
    Done { through: String },
    /// The node is still a member, for this reason.
    Declined(String),
}

/// Continues from `stage`. Fails if the cluster may have removed the node, but does not confirm that.
pub(super) fn run(
    settings: &Settings,
    tls: &Tls,
    own: &Membership,
    stage: Stage,
    progress: &watch::Sender<String>,
) -> anyhow::Result<Removal> {
    let mut remover = Remover {
        settings,
        own,
        stage,
        progress,
        deadline: Instant::now() + TIMEOUT,
    };
    loop {
        let mut reasons = Vec::new();
        for address in addresses(settings, own) {
            let attempt = join::connect(settings, tls, &address).map_err(anyhow::Error::from);
            match attempt.and_then(|mut member| remover.ask(&mut member)) {
                Ok(()) => return Ok(Removal::Done { through: address }),
                Err(error) => reasons.push(format!("{address}: {error:#}")),
            }
        }
        if Instant::now() >= remover.deadline {
            let reason = format!("no member has removed it ({})", reasons.join("; "));
            ensure!(
                remover.stage == Stage::Damaged,
                "{reason}. Its data is untouched. If the cluster needs this node for its quorum, put the damaged file back and start \
                 with self-repair no, or recover another node with RAFT.RECOVER"
            );
            return Ok(Removal::Declined(reason));
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

/// The client addresses at which members may be: the configured ones first.
fn addresses(settings: &Settings, own: &Membership) -> Vec<String> {
    let peers = settings.cluster_peers.iter();
    let peers = peers.filter(|peer| peer.store_id.get() != settings.node_id);
    let configured = peers
        .map(|peer| peer.client_address())
        .chain(settings.join.clone());
    let mut all = Vec::new();
    for address in configured.chain(own.others.clone()) {
        if !all.contains(&address) {
            all.push(address);
        }
    }
    all
}

struct Remover<'a> {
    settings: &'a Settings,
    own: &'a Membership,
    stage: Stage,
    progress: &'a watch::Sender<String>,
    deadline: Instant,
}

impl Remover<'_> {
    /// `Ok` if this member knows that the node was removed. An error says why not.
    fn ask(&mut self, member: &mut Outbound<'_>) -> anyhow::Result<()> {
        let info = join::call(member, &["INFO", "raft"])?;
        let info = RaftInfo(info.as_str().unwrap_or_default());
        let identity = info.field("raft_cluster_identity");
        ensure!(
            identity.unwrap_or(&shown_identity(None)) == self.own.identity,
            "it belongs to another cluster"
        );
        ensure!(
            info.field("raft_leader_id").is_some_and(|id| id != "0"),
            "it has no leader"
        );
        let id = self.own.store;
        let Some(known_at) = info.rest_after(&format!(":node={id},address=")) else {
            ensure!(
                self.stage != Stage::Damaged,
                "it does not list node {id} as a member"
            );
            // A member that lags, or that waits for its first snapshot, may not know this node. Only the leader's answer is proof.
            return self.remove(member);
        };
        let here = join::own_address(self.settings, member.local_ip()?)?;
        ensure!(
            here.starts_with(&format!("{known_at}@")),
            "node {id} is at {known_at}, so this data directory may be a copy"
        );
        ensure!(
            info.rest_after(&format!(":id={id},state=")) == Some("disconnected"),
            "another process runs as node {id}"
        );
        self.remove(member)
    }

    fn remove(&mut self, member: &mut Outbound<'_>) -> anyhow::Result<()> {
        let (dir, id) = (&self.settings.dir, self.own.store.to_string());
        let stage_before = self.stage;
        if self.stage == Stage::Damaged {
            Stage::Removing
                .write(dir)
                .context("cannot record the removal")?;
            self.stage = Stage::Removing;
        }
        match join::call(member, &["RAFT.NODE", "REMOVE", &id]) {
            Ok(_) => Ok(()),
            Err(JoinError::ForGood(refusal))
                if stage_before != Stage::Damaged && refusal.to_string().contains(NOT_A_MEMBER) =>
            {
                Ok(())
            }
            Err(JoinError::ForGood(refusal)) => {
                // An earlier attempt may still take effect.
                if stage_before == Stage::Damaged {
                    Stage::clear(dir)?;
                    self.stage = Stage::Damaged;
                }
                Err(refusal)
            }
            // A placed cluster first copies the node's Regions, which may take longer than any timeout.
            Err(JoinError::Now(error)) if is_still_running(&error) => {
                let line = format!("repairing: waiting until the cluster has removed node {id}");
                tracing::info!("{line}");
                self.progress.send_replace(line);
                self.deadline = Instant::now() + TIMEOUT;
                Err(anyhow!("the removal is not finished"))
            }
            Err(JoinError::Now(error)) => bail!(error),
        }
    }
}

fn is_still_running(error: &anyhow::Error) -> bool {
    use std::io::ErrorKind::{TimedOut, WouldBlock};
    let io = error.downcast_ref::<std::io::Error>();
    io.is_some_and(|io| matches!(io.kind(), TimedOut | WouldBlock))
        || error.to_string().starts_with("UNCERTAIN")
}

/// The text of `INFO raft`.
struct RaftInfo<'a>(&'a str);

impl<'a> RaftInfo<'a> {
    fn field(&self, name: &str) -> Option<&'a str> {
        let mut lines = self.0.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    /// The text between `marker` and the next comma.
    fn rest_after(&self, marker: &str) -> Option<&'a str> {
        self.0.split_once(marker)?.1.split(',').next()
    }
}
