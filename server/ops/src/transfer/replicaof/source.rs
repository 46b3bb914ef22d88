//! Sends commands to one server of the source, on a connection apart from the link. Every call blocks.

use std::io::BufRead;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bytes::{Bytes, BytesMut};
use keyspace::rdb;
use node::services::Shared;
use os::outbound::Outbound;
use resp::{Frame, FrameDecoder};
use storage::level;
use storage::proto::shard::Address;

use super::login;
use super::nodes::{RedisNode, RedisNodes};

/// The reply timeouts. A cluster's node gets the shorter one, because other nodes can be asked instead.
const REPLY_LIMIT: Duration = Duration::from_secs(5);
const NODE_REPLY_LIMIT: Duration = Duration::from_secs(2);

/// A longer reply is an error. FUNCTION DUMP has the longest.
const MAX_REPLY_BYTES: usize = 64 << 20;

/// The same for all replies to a pipeline. DUMP has the longest.
const MAX_PIPELINE_REPLY_BYTES: usize = 1 << 30;

/// A command with its arguments.
pub(super) type Command = Vec<Bytes>;

/// Counts the Sentinels that watch a server: each of them subscribes to this channel there.
pub(crate) const COUNT_SENTINELS: &[&str] = &["PUBSUB", "NUMSUB", "__sentinel__:hello"];

/// The advice if the primary refuses a command that stops its writers.
pub(super) const OR_STOP_WRITERS: &str =
    "Allow it, or stop all writers yourself and send RAFT.SWITCH WRITERS-STOPPED";

/// The advice if the primary refuses even to report its state.
pub(super) const OR_BY_HAND: &str = "Allow it, or stop all writers and Sentinels, wait until slave_repl_offset is at the primary's master_repl_offset, \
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

    pub(super) fn is_of_cluster_mode(&self) -> bool {
        self.error.contains("in cluster mode")
    }
}

/// The server's INFO replication.
pub(super) struct ReplicationInfo {
    pub(super) is_replica: bool,
    pub(super) stream_id: String,
    pub(super) offset: u64,
}

pub(super) struct PrimaryConnection<'a> {
    shared: &'a Shared,
    pub(super) address: Address,
    pub(super) name: String,
    reply_limit: Duration,
    /// Reopened after a failure, so that a pause can still be lifted.
    connection: Option<Outbound<'static>>,
}

impl<'a> PrimaryConnection<'a> {
    pub(super) fn plain(shared: &'a Shared, address: Address) -> Self {
        Self {
            shared,
            address,
            name: "the primary".to_owned(),
            reply_limit: REPLY_LIMIT,
            connection: None,
        }
    }

    /// A replica of this cluster.
    pub(super) fn of_replica(shared: &'a Shared, address: Address) -> Self {
        Self {
            name: format!("{} {}", address.host, address.port),
            ..Self::plain(shared, address)
        }
    }

    pub(super) fn of_cluster(shared: &'a Shared, address: &Address) -> Self {
        Self {
            name: format!("{} {}", address.host, address.port),
            reply_limit: NODE_REPLY_LIMIT,
            ..Self::plain(shared, address.clone())
        }
    }

    /// Uses the node's host name if that leads to this very node, or else its IP address.
    pub(super) fn of_node(shared: &'a Shared, node: &RedisNode) -> Self {
        if let Some(address) = &node.by_name {
            let mut source = Self::of_cluster(shared, address);
            if source.nodes().is_ok_and(|it| it.own.id == node.id) {
                return source;
            }
        }
        Self::of_cluster(shared, &node.address)
    }

    pub(super) fn standing(&mut self) -> anyhow::Result<ReplicationInfo> {
        let info = self.ask(&["INFO", "replication"], OR_BY_HAND)?;
        let offset = field(&info, "master_repl_offset").and_then(|offset| offset.parse().ok());
        Ok(ReplicationInfo {
            is_replica: field(&info, "role") != Some("master"),
            stream_id: field(&info, "master_replid").unwrap_or_default().to_owned(),
            offset: offset.context("the primary's INFO has no master_repl_offset")?,
        })
    }

    /// The number of Sentinels that watch the server.
    pub(super) fn sentinels(&mut self) -> anyhow::Result<i64> {
        let reply = self.ask(COUNT_SENTINELS, OR_BY_HAND)?;
        let count = reply.as_slice().and_then(|pair| pair.get(1)?.as_integer());
        count.context("the primary's PUBSUB NUMSUB has no number")
    }

    pub(super) fn nodes(&mut self) -> anyhow::Result<RedisNodes> {
        let reply = self.ask(&["CLUSTER", "NODES"], ALLOW)?;
        RedisNodes::parse(reply.as_str().unwrap_or_default(), &self.address)
    }

    /// The code of the server's function libraries.
    pub(super) fn libraries(&mut self) -> anyhow::Result<Vec<Vec<u8>>> {
        if !self.is_redis_7()? {
            return Ok(Vec::new());
        }
        let payload = self.ask(&["FUNCTION", "DUMP"], ALLOW)?;
        rdb::restore_functions(payload.as_bytes().unwrap_or_default(), level::NEWEST)
            .map_err(|_| anyhow!("the functions of {} cannot be read", self.name))
    }

    /// Pauses the server's writers. The server lifts the pause by itself after `length`.
    pub(super) fn pause(&mut self, length: Duration) -> anyhow::Result<()> {
        let length_ms = length.as_millis().to_string();
        self.order(&["CLIENT", "PAUSE", &length_ms, "WRITE"])
    }

    pub(super) fn unpause(&mut self) -> anyhow::Result<()> {
        self.order(&["CLIENT", "UNPAUSE"])
    }

    /// True for Redis 7 or later, and for Valkey.
    pub(super) fn is_redis_7(&mut self) -> anyhow::Result<bool> {
        self.is_at_least(7)
    }

    /// Whether the server is compatible with this major version of Redis.
    pub(super) fn is_at_least(&mut self, version: u32) -> anyhow::Result<bool> {
        let info = self.ask(&["INFO", "server"], ALLOW)?;
        let major = field(&info, "redis_version").and_then(|it| it.split('.').next()?.parse().ok());
        Ok(major.is_none_or(|major: u32| major >= version))
    }

    /// Sends a command that stops or resumes writers.
    pub(super) fn order(&mut self, args: &[&str]) -> anyhow::Result<()> {
        self.ask(args, OR_STOP_WRITERS).map(drop)
    }

    /// An error reply becomes [`Refused`], with `advice`.
    pub(super) fn ask(&mut self, args: &[&str], advice: &'static str) -> anyhow::Result<Frame> {
        let command = args.join(" ");
        let reply = self.with_connection(|server| server.exchange(args, MAX_REPLY_BYTES));
        let reply = reply.with_context(|| format!("{} does not answer {command}", self.name))?;
        self.accepted(command, reply, advice)
    }

    /// Like [`Self::ask`], for a pipeline of reads in database `db`. The reply about a stream that has expired is null.
    pub(super) fn read_all(
        &mut self,
        db: u32,
        commands: &[Command],
        advice: &'static str,
    ) -> anyhow::Result<Vec<Frame>> {
        let select = |db: u32| vec![Bytes::from("SELECT"), db.to_string().into()];
        let (enter, leave) = ((db > 0).then(|| select(db)), (db > 0).then(|| select(0)));
        let sent = Vec::from_iter(enter.iter().chain(commands).chain(&leave));
        let replies = self.with_connection(|server| exchange_all(server, &sent));
        let replies = replies.with_context(|| format!("{} does not answer", self.name))?;
        let checked = sent
            .iter()
            .zip(replies)
            .map(|(command, reply)| match reply {
                Frame::Error(text) if is_of_missing_stream(&text) => Ok(Frame::Null),
                _ => self.accepted(command[0].escape_ascii().to_string(), reply, advice),
            });
        let checked = checked.collect::<anyhow::Result<Vec<_>>>()?.into_iter();
        Ok(checked
            .skip(enter.iter().len())
            .take(commands.len())
            .collect())
    }

    fn accepted(
        &self,
        command: String,
        reply: Frame,
        advice: &'static str,
    ) -> anyhow::Result<Frame> {
        ensure!(
            !reply.is_error(),
            Refused {
                server: self.name.clone(),
                command,
                error: reply.as_str().unwrap_or_default().trim_end().to_owned(),
                advice
            }
        );
        Ok(reply)
    }

    fn with_connection<T>(
        &mut self,
        exchange: impl FnOnce(&mut Outbound<'static>) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let address = (self.address.host.as_str(), self.address.port.try_into()?);
        let mut server = match self.connection.take() {
            Some(server) => server,
            None => login::connect(self.shared, address, self.reply_limit, &|| true)?,
        };
        let reply = exchange(&mut server)?;
        self.connection = Some(server);
        Ok(reply)
    }
}

fn exchange_all(server: &mut Outbound<'_>, commands: &[&Command]) -> anyhow::Result<Vec<Frame>> {
    let mut request = BytesMut::new();
    for command in commands {
        resp::encode_command(command, &mut request);
    }
    server.send_bytes(&request)?;
    let (mut decoder, mut replies, mut received) = (FrameDecoder::new(), Vec::new(), 0);
    while replies.len() < commands.len() {
        if let Some(reply) = decoder.next_frame()? {
            replies.push(reply);
            continue;
        }
        let bytes = server.input().fill_buf()?;
        decoder.push(bytes);
        let len = bytes.len();
        server.input().consume(len);
        received += len;
        ensure!(
            received <= MAX_PIPELINE_REPLY_BYTES,
            "the reply is too long"
        );
    }
    Ok(replies)
}

/// Whether an error says that a stream or its group does not exist.
pub(super) fn is_of_missing_stream(error: &[u8]) -> bool {
    error.starts_with(b"NOGROUP") || error.starts_with(b"ERR no such key")
}

/// A field of a reply to INFO.
pub(super) fn field<'r>(info: &'r Frame, name: &str) -> Option<&'r str> {
    let mut lines = info.as_str()?.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}
