//! Questions and orders to one server of the source, on a connection beside the link. Every call blocks.
//!
//! A *fence* makes a server refuse writes for good, and leaves its data alone. A plain server becomes a replica of no server. A node of a
//! Redis Cluster refuses that, so it is told to need more replicas than it can have.

use std::io::BufRead;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use resp::{Frame, FrameDecoder};
use storage::proto::shard::Address;
use storage::{level, rdb};

use super::nodes::Nodes;
use super::{NO_PORT, login};
use crate::os::outbound::Outbound;
use crate::services::Shared;

/// The longest wait for a reply. For a cluster's node it is shorter, because there are others to ask.
const REPLY_LIMIT: Duration = Duration::from_secs(5);
const NODE_REPLY_LIMIT: Duration = Duration::from_secs(2);

/// A longer reply is an error. The longest is that to FUNCTION DUMP.
const MAX_REPLY_BYTES: usize = 64 << 20;

/// Every Sentinel subscribes to this channel on the servers that it watches.
const SENTINEL_CHANNEL: &str = "__sentinel__:hello";

/// The fence of a cluster's node adds [`FENCE`] to this setting. So any Store can lift it, without knowing the value before.
const MIN_REPLICAS: &str = "min-replicas-to-write";
const FENCE: u64 = 1_000_000;

/// What to do if the primary does not let its writers be stopped.
const OR_STOP_WRITERS: &str =
    "Allow it, or stop all writers yourself and send RAFT.SWITCH WRITERS-STOPPED";

/// What to do if it does not even tell its state.
const OR_BY_HAND: &str = "Allow it, or stop all writers and Sentinels, wait until slave_repl_offset is at the primary's master_repl_offset, \
    and send REPLICAOF NO ONE";

const ALLOW: &str = "Allow it for masteruser";

/// The server has answered with an error, so the command had no effect.
#[derive(Debug, thiserror::Error)]
#[error("{server} refuses {command} with \"{error}\". {advice}")]
pub(super) struct Refused {
    server: String,
    command: String,
    error: String,
    advice: &'static str,
}

impl Refused {
    pub(super) fn is_of_plain_server(&self) -> bool {
        self.error.contains("cluster support disabled")
    }
}

/// The server's INFO replication.
pub(super) struct Standing {
    pub(super) is_replica: bool,
    pub(super) stream_id: String,
    pub(super) offset: u64,
}

/// Whether a server is as [`Source::fence`] leaves it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fence {
    Open,
    Closed,
    /// It takes writes all the same. With the reason, and what to do.
    Leaks(&'static str),
}

/// See the module's page.
pub(super) struct Source<'a> {
    shared: &'a Shared,
    pub(super) address: Address,
    is_of_cluster: bool,
    /// Made again after a failure, so that a pause can still be lifted.
    connection: Option<Outbound<'static>>,
}

impl<'a> Source<'a> {
    pub(super) fn plain(shared: &'a Shared, address: Address) -> Self {
        Self {
            shared,
            address,
            is_of_cluster: false,
            connection: None,
        }
    }

    pub(super) fn of_cluster(shared: &'a Shared, address: &Address) -> Self {
        Self {
            is_of_cluster: true,
            ..Self::plain(shared, address.clone())
        }
    }

    /// For messages.
    pub(super) fn name(&self) -> String {
        match self.is_of_cluster {
            true => format!("{} {}", self.address.host, self.address.port),
            false => "the primary".to_owned(),
        }
    }

    pub(super) fn standing(&mut self) -> anyhow::Result<Standing> {
        let info = self.ask(&["INFO", "replication"], OR_BY_HAND)?;
        let offset = field(&info, "master_repl_offset").and_then(|offset| offset.parse().ok());
        Ok(Standing {
            is_replica: field(&info, "role") != Some("master"),
            stream_id: field(&info, "master_replid").unwrap_or_default().to_owned(),
            offset: offset.context("the primary's INFO has no master_repl_offset")?,
        })
    }

    /// How many Sentinels watch it.
    pub(super) fn sentinels(&mut self) -> anyhow::Result<i64> {
        let reply = self.ask(&["PUBSUB", "NUMSUB", SENTINEL_CHANNEL], OR_BY_HAND)?;
        let count = reply.as_slice().and_then(|pair| pair.get(1)?.as_integer());
        count.context("the primary's PUBSUB NUMSUB has no number")
    }

    pub(super) fn nodes(&mut self) -> anyhow::Result<Nodes> {
        let reply = self.ask(&["CLUSTER", "NODES"], ALLOW)?;
        Nodes::parse(reply.as_str().unwrap_or_default(), &self.address)
    }

    /// The code of its libraries of functions.
    pub(super) fn libraries(&mut self) -> anyhow::Result<Vec<Vec<u8>>> {
        if !self.is_redis_7()? {
            return Ok(Vec::new());
        }
        let payload = self.ask(&["FUNCTION", "DUMP"], ALLOW)?;
        rdb::restore_functions(payload.as_bytes().unwrap_or_default(), level::NEWEST)
            .map_err(|_| anyhow!("the functions of {} cannot be read", self.name()))
    }

    /// Makes its writers wait. The server ends that by itself after `length`.
    pub(super) fn pause(&mut self, length: Duration) -> anyhow::Result<()> {
        let length_ms = length.as_millis().to_string();
        self.order(&["CLIENT", "PAUSE", &length_ms, "WRITE"])
    }

    pub(super) fn unpause(&mut self) -> anyhow::Result<()> {
        self.order(&["CLIENT", "UNPAUSE"])
    }

    pub(super) fn fence(&mut self) -> anyhow::Result<()> {
        match self.is_of_cluster {
            true => self.add_to_min_replicas(FENCE),
            false => self.order(&["REPLICAOF", "127.0.0.1", &NO_PORT.to_string()]),
        }
    }

    pub(super) fn unfence(&mut self) -> anyhow::Result<()> {
        match self.is_of_cluster {
            true => self.add_to_min_replicas(0),
            false => self.order(&["REPLICAOF", "NO", "ONE"]),
        }
    }

    pub(super) fn look_at_fence(&mut self) -> anyhow::Result<Fence> {
        if !self.is_of_cluster {
            let info = self.ask(&["INFO", "replication"], OR_BY_HAND)?;
            return Ok(match field(&info, "slave_read_only") {
                _ if field(&info, "master_port") != Some(&NO_PORT.to_string()) => Fence::Open,
                Some("1") => Fence::Closed,
                _ => Fence::Leaks("as a replica. Set replica-read-only yes there"),
            });
        }
        Ok(if self.setting(MIN_REPLICAS)? < FENCE {
            Fence::Open
        } else if self.setting("min-replicas-max-lag")? == 0 {
            Fence::Leaks("without replicas. Set min-replicas-max-lag above 0 there")
        } else if !self.is_redis_7()? {
            Fence::Leaks(
                "from scripts, because it is older than Redis 7. Stop all writers yourself, and send RAFT.SWITCH WRITERS-STOPPED",
            )
        } else {
            Fence::Closed
        })
    }

    /// Sets [`MIN_REPLICAS`] to the operator's own value, plus `more`.
    fn add_to_min_replicas(&mut self, more: u64) -> anyhow::Result<()> {
        let value = self.setting(MIN_REPLICAS)? % FENCE + more;
        self.order(&["CONFIG", "SET", MIN_REPLICAS, &value.to_string()])
    }

    fn setting(&mut self, name: &str) -> anyhow::Result<u64> {
        let reply = self.ask(&["CONFIG", "GET", name], OR_STOP_WRITERS)?;
        let value = reply
            .as_slice()
            .and_then(|pair| pair.get(1)?.as_str()?.parse().ok());
        value.with_context(|| format!("{} does not tell its {name}", self.name()))
    }

    /// Also true of later versions, and of Valkey.
    fn is_redis_7(&mut self) -> anyhow::Result<bool> {
        let info = self.ask(&["INFO", "server"], ALLOW)?;
        let major = field(&info, "redis_version").and_then(|it| it.split('.').next()?.parse().ok());
        Ok(major.is_none_or(|major: u32| major >= 7))
    }

    fn order(&mut self, args: &[&str]) -> anyhow::Result<()> {
        self.ask(args, OR_STOP_WRITERS).map(drop)
    }

    /// An error reply is [`Refused`], with `advice`.
    fn ask(&mut self, args: &[&str], advice: &'static str) -> anyhow::Result<Frame> {
        let (server, command) = (self.name(), args.join(" "));
        let reply = self.exchange(args);
        let reply = reply.with_context(|| format!("{server} does not answer {command}"))?;
        if reply.is_error() {
            let error = reply.as_str().unwrap_or_default().trim_end().to_owned();
            return Err(anyhow!(Refused {
                server,
                command,
                error,
                advice
            }));
        }
        Ok(reply)
    }

    fn exchange(&mut self, args: &[&str]) -> anyhow::Result<Frame> {
        let address = (self.address.host.as_str(), self.address.port.try_into()?);
        let limit = if self.is_of_cluster {
            NODE_REPLY_LIMIT
        } else {
            REPLY_LIMIT
        };
        let mut server = match self.connection.take() {
            Some(server) => server,
            None => login::connect(self.shared, address, limit, &|| true)?,
        };
        server.send(args)?;
        let (mut decoder, mut received) = (FrameDecoder::new(), 0);
        let reply = loop {
            if let Some(reply) = decoder.next_frame()? {
                break reply;
            }
            let bytes = server.input().fill_buf()?;
            decoder.push(bytes);
            let len = bytes.len();
            server.input().consume(len);
            received += len;
            ensure!(received <= MAX_REPLY_BYTES, "the reply is too long");
        };
        self.connection = Some(server);
        Ok(reply)
    }
}

/// Of a reply to INFO.
fn field<'r>(info: &'r Frame, name: &str) -> Option<&'r str> {
    let mut lines = info.as_str()?.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}
