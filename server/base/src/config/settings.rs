//! The parsed values, and their validation as a whole.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

use keyspace::dataset::EvictionPolicy;
use keyspace::types::Limits;
use os::logging::LogLevel;
use os::tls::TlsSettings;
use storage::ids::StoreId;
use storage::proto::command::SeriesDefaults;
use storage::proto::store::StoreAddress;

use super::accepted::AcceptedValues;
use super::announce::EndpointType;
use super::backup::BackupSettings;
use super::clients_limit::ClientsLimit;
use super::defrag::DefragSettings;
use super::directives;
use super::key_events::KeyEvents;
use super::kind::Choice;
use super::memory::MACHINE_BYTES_AT_START;
use super::peers::{self, PeerAddress};
use super::replication::ReplicationSettings;
use super::stats::StatsSettings;
use crate::acl::databases::DbCount;
use crate::acl::{AclReplace, ChannelsDefault, Users};

/// All values of one moment. The documentation of each is in its row of [`directives`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "each field is documented by its row in config::directives"
)]
pub struct Settings {
    // network
    pub bind: Vec<String>,
    pub protected_mode: bool,
    /// 0: no TCP port.
    pub port: u16,
    pub tcp_backlog: u32,
    /// Empty: none.
    pub unixsocket: String,
    /// 0: the process's umask decides.
    pub unixsocketperm: u32,
    /// 0: never.
    pub timeout_seconds: u64,
    /// How long other clients wait for a script before they get BUSY, in milliseconds.
    pub busy_reply_threshold_ms: u64,
    /// 0: off.
    pub tcp_keepalive_seconds: u64,
    pub maxclients: u64,
    /// Empty: no password.
    pub requirepass: Secret,
    pub acl_replace: AclReplace,
    /// The user, and the file with the password.
    pub acl_reset_password: Option<(String, String)>,
    pub aclfile: String,
    pub acl_pubsub_default: ChannelsDefault,
    pub acllog_max_len: usize,
    /// The users from the `user` lines or from `aclfile`, as they were at the start.
    pub users: Users,
    pub join_user: String,
    pub join_password: Secret,
    pub proto_max_bulk_len_bytes: u64,
    pub client_query_buffer_limit_bytes: u64,
    pub client_output_buffer_limit: OutputLimits,
    pub key_events: KeyEvents,
    /// 0: half the number of cores.
    pub io_threads: u32,
    /// 0: none.
    pub metrics_port: u16,
    pub tls: TlsSettings,
    // process
    /// Empty: none.
    pub pidfile: String,
    pub loglevel: LogLevel,
    /// Empty: standard output.
    pub logfile: String,
    pub dir: PathBuf,
    pub databases: DbCount,
    pub enable_debug_command: DebugAccess,
    pub supervised: Supervised,
    pub disable_thp: bool,
    /// `rename-command`: commands and their new names. An empty name disables the command.
    pub renamed_commands: Vec<(String, String)>,
    // durability
    pub appendfsync: AppendFsync,
    pub memory_only: bool,
    /// (seconds, changes). Reported only: every write is durable when it is acknowledged.
    pub save: Vec<(u64, u64)>,
    /// In `dir`.
    pub dbfilename: String,
    /// Empty: none.
    pub import: String,
    pub import_replace: bool,
    pub import_skip_unreadable: bool,
    pub checkpoint_size_bytes: u64,
    pub checkpoint_interval_ms: u64,
    pub raft_log_retention_bytes: u64,
    /// `snapshot-max-bytes-per-second`; `None` for `auto`.
    pub snapshot_max_bytes_per_second: Option<u64>,
    // memory
    /// No directive: the memory limit of the machine or container, which sets the automatic limits. `u64::MAX` if it is not known.
    pub machine_bytes: u64,
    /// 0: unlimited.
    pub maxmemory_bytes: u64,
    /// 0: unlimited.
    pub maxdisk_bytes: u64,
    /// 0: see [`Self::command_max_bytes`].
    pub command_max_memory_bytes: u64,
    pub maxmemory_policy: EvictionPolicy,
    pub evict_stored_data: bool,
    pub import_mode: bool,
    pub maxmemory_samples: u32,
    pub maxmemory_clients: ClientsLimit,
    pub tracking_table_max_keys: u64,
    pub lfu_log_factor: u32,
    pub lfu_decay_minutes: u32,
    pub defrag: DefragSettings,
    pub block_cache_size_bytes: u64,
    pub limits: Limits,
    pub search: search::Settings,
    pub series: SeriesDefaults,
    pub accepted: AcceptedValues,
    pub stats: StatsSettings,
    pub backup: BackupSettings,
    pub replication: ReplicationSettings,
    /// The values that were given to directives of [`super::inert`].
    pub inert: BTreeMap<&'static str, String>,
    // cluster
    pub cluster_enabled: bool,
    pub sharding: bool,
    /// 0: by the number of cores.
    pub regions_per_node: u32,
    /// 0: the cluster keeps its present number.
    pub shard_replicas: u32,
    pub shard_replace_after_seconds: u64,
    /// 0: the size and load of slots are ignored.
    pub shard_weigh_interval_seconds: u64,
    pub root_voters: u32,
    /// Empty: this node shares its zone with no other.
    pub zone: String,
    /// The site that this node joins. Empty: the cluster's first site.
    pub site: String,
    pub ordered_pipelines: bool,
    /// 0: none.
    pub sentinel_port: u16,
    pub sentinel_master_name: String,
    pub sentinel_password: Secret,
    pub sentinel_nopass: bool,
    /// As given; 0: not given. See [`Settings::store_id`].
    pub node_id: u64,
    /// Empty: a single node.
    pub cluster_peers: Vec<PeerAddress>,
    /// As given; 0: not given. See [`Settings::bus_port`].
    pub cluster_port: u16,
    pub cluster_secret: Secret,
    /// Empty: none. See [`Settings::cluster_secrets`].
    pub cluster_secret_file: String,
    /// Empty: found from `bind`. See [`Settings::advertised`].
    pub cluster_announce_ip: String,
    /// Empty: none.
    pub cluster_announce_hostname: String,
    pub endpoint_type: EndpointType,
    /// 0: the port at which the node listens. Likewise for the next two fields.
    pub cluster_announce_port: u16,
    pub cluster_announce_tls_port: u16,
    pub cluster_announce_bus_port: u16,
    /// Client addresses of members to join through, when the directory is empty.
    pub join: Vec<String>,
    pub leader_priority: u32,
    pub election_timeout_ms: u64,
    pub election_timeout_min_ms: u64,
    pub heartbeat_interval_ms: u64,
    pub heartbeat_interval_min_ms: u64,
    pub election_hold_ms: u64,
    pub follower_reads: bool,
    pub read_leases: bool,
    pub hold_upgrade: bool,
    pub allow_bootstrap: bool,
    pub self_repair: bool,
    pub accept_data_loss: bool,
    /// This is `tinykv-test-server`. No directive sets it.
    pub is_disposable: bool,
}

/// When the raft log is made durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AppendFsync {
    /// Before every acknowledgement.
    #[default]
    Always,
    /// Once a second: a power cut may lose a second of acknowledged writes.
    EverySecond,
    /// When the operating system decides.
    No,
}

impl AppendFsync {
    /// What `OK` means in this mode, as a line of the log.
    pub fn promise(self) -> String {
        let lost = match self {
            Self::Always => return "appendfsync always: OK means that a majority of the nodes has the write, and this node counts only once it is \
                        synced to disk".to_owned(),
            Self::EverySecond => "the last second of acknowledged writes",
            Self::No => "the acknowledged writes that the system has not flushed",
        };
        format!(
            "appendfsync {}: OK does not mean that a write is on this node's disk. A power cut of a single-node cluster, or of a majority, \
             can lose {lost}. The default, appendfsync always, loses none",
            self.name()
        )
    }
}

impl Choice for AppendFsync {
    const NAMES: &'static [(&'static str, Self)] = &[
        ("everysec", Self::EverySecond),
        ("always", Self::Always),
        ("no", Self::No),
    ];
}

impl Choice for EvictionPolicy {
    const NAMES: &'static [(&'static str, Self)] = &[
        ("volatile-lru", Self::VolatileLru),
        ("volatile-lfu", Self::VolatileLfu),
        ("volatile-random", Self::VolatileRandom),
        ("volatile-ttl", Self::VolatileTtl),
        ("volatile-lrm", Self::VolatileLrm),
        ("allkeys-lru", Self::AllKeysLru),
        ("allkeys-lfu", Self::AllKeysLfu),
        ("allkeys-random", Self::AllKeysRandom),
        ("allkeys-lrm", Self::AllKeysLrm),
        ("noeviction", Self::NoEviction),
    ];
}

impl Choice for LogLevel {
    const NAMES: &'static [(&'static str, Self)] = &[
        ("debug", Self::Debug),
        ("verbose", Self::Verbose),
        ("notice", Self::Notice),
        ("warning", Self::Warning),
        ("nothing", Self::Nothing),
    ];
}

/// Who may send DEBUG.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DebugAccess {
    /// Nobody.
    #[default]
    No,
    /// Everybody.
    Yes,
    /// Connections over loopback and the Unix socket.
    Local,
}

impl Choice for DebugAccess {
    const NAMES: &'static [(&'static str, Self)] =
        &[("no", Self::No), ("yes", Self::Yes), ("local", Self::Local)];
}

/// The service manager that is notified when the server is ready.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Supervised {
    /// No service manager.
    #[default]
    No,
    /// Accepted, but Upstart is not notified.
    Upstart,
    /// systemd.
    Systemd,
    /// systemd, if it has started the process.
    Auto,
}

impl Choice for Supervised {
    const NAMES: &'static [(&'static str, Self)] = &[
        ("upstart", Self::Upstart),
        ("systemd", Self::Systemd),
        ("auto", Self::Auto),
        ("no", Self::No),
    ];
}

/// The limit on unsent replies for a client that does not read. 0 in a field means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limit {
    /// Beyond this the connection is closed at once.
    pub hard_bytes: u64,
    /// Beyond this for `soft_seconds` the connection is closed.
    pub soft_bytes: u64,
    /// How long the replies may stay above `soft_bytes`.
    pub soft_seconds: u64,
}

/// [`Limit`]s by the class of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimits {
    /// Ordinary clients.
    pub normal: Limit,
    /// Redis servers that replicate from this node.
    pub replica: Limit,
    /// Clients that subscribed.
    pub pubsub: Limit,
}

/// A value that is never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Wraps a value.
    pub fn new(value: impl Into<String>) -> Self {
        Self(value.into())
    }

    /// The value.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether no secret was given.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_empty() {
            "none"
        } else {
            "(redacted)"
        })
    }
}

impl Default for Settings {
    /// The defaults of the table.
    fn default() -> Self {
        let mut settings = Self::blank();
        for directive in directives::all() {
            let words = super::lines::split(directive.default).unwrap_or_default();
            if let Err(reason) = directive.kind.set(&mut settings, &words) {
                panic!("the default of {} is refused: {reason}", directive.name);
            }
        }
        settings
    }
}

impl Settings {
    /// The number of I/O threads. By default half of the cores: the store thread, the apply worker and the checkpoints need the others.
    pub fn io_thread_count(&self) -> usize {
        match self.io_threads {
            0 => std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1)),
            threads => threads as usize,
        }
    }

    /// Placeholder values, which the table's defaults overwrite.
    fn blank() -> Self {
        Self {
            bind: Vec::new(),
            protected_mode: false,
            port: 0,
            tcp_backlog: 0,
            unixsocket: String::new(),
            unixsocketperm: 0,
            timeout_seconds: 0,
            busy_reply_threshold_ms: 5000,
            tcp_keepalive_seconds: 0,
            maxclients: 0,
            requirepass: Secret::default(),
            acl_replace: AclReplace::No,
            acl_reset_password: None,
            aclfile: String::new(),
            acl_pubsub_default: ChannelsDefault::None,
            acllog_max_len: 0,
            users: Users::default(),
            join_user: String::new(),
            join_password: Secret::default(),
            proto_max_bulk_len_bytes: 0,
            client_query_buffer_limit_bytes: 0,
            client_output_buffer_limit: OutputLimits::default(),
            key_events: KeyEvents::default(),
            io_threads: 0,
            metrics_port: 0,
            tls: TlsSettings::default(),
            pidfile: String::new(),
            loglevel: LogLevel::default(),
            logfile: String::new(),
            dir: PathBuf::new(),
            databases: DbCount::default(),
            enable_debug_command: DebugAccess::default(),
            supervised: Supervised::No,
            disable_thp: true,
            renamed_commands: Vec::new(),
            appendfsync: AppendFsync::default(),
            memory_only: false,
            save: Vec::new(),
            dbfilename: String::new(),
            import: String::new(),
            import_replace: false,
            import_skip_unreadable: false,
            checkpoint_size_bytes: 0,
            checkpoint_interval_ms: 0,
            raft_log_retention_bytes: 0,
            snapshot_max_bytes_per_second: None,
            maxmemory_bytes: 0,
            maxdisk_bytes: 0,
            machine_bytes: *MACHINE_BYTES_AT_START,
            command_max_memory_bytes: 0,
            maxmemory_policy: EvictionPolicy::default(),
            evict_stored_data: false,
            import_mode: false,
            maxmemory_samples: 5,
            maxmemory_clients: ClientsLimit::default(),
            tracking_table_max_keys: 1_000_000,
            lfu_log_factor: 10,
            defrag: DefragSettings::default(),
            lfu_decay_minutes: 1,
            block_cache_size_bytes: 0,
            limits: Limits::default(),
            search: search::Settings::DEFAULT,
            series: SeriesDefaults::default(),
            accepted: AcceptedValues::default(),
            stats: StatsSettings::default(),
            backup: BackupSettings::default(),
            replication: ReplicationSettings::default(),
            inert: BTreeMap::new(),
            cluster_enabled: false,
            sharding: false,
            regions_per_node: 0,
            shard_replicas: 0,
            shard_replace_after_seconds: 600,
            shard_weigh_interval_seconds: 60,
            root_voters: 9,
            zone: String::new(),
            site: String::new(),
            ordered_pipelines: true,
            sentinel_port: 0,
            sentinel_master_name: String::new(),
            sentinel_password: Secret::default(),
            sentinel_nopass: false,
            node_id: 0,
            cluster_peers: Vec::new(),
            cluster_port: 0,
            cluster_secret: Secret::default(),
            cluster_secret_file: String::new(),
            cluster_announce_ip: String::new(),
            cluster_announce_hostname: String::new(),
            endpoint_type: EndpointType::Ip,
            cluster_announce_port: 0,
            cluster_announce_tls_port: 0,
            cluster_announce_bus_port: 0,
            join: Vec::new(),
            leader_priority: 0,
            election_timeout_ms: 0,
            election_timeout_min_ms: 0,
            heartbeat_interval_ms: 0,
            heartbeat_interval_min_ms: 0,
            election_hold_ms: 0,
            follower_reads: false,
            read_leases: false,
            hold_upgrade: false,
            allow_bootstrap: true,
            self_repair: false,
            accept_data_loss: false,
            is_disposable: false,
        }
    }

    /// This node's id: `node-id`, or 1 for a single node without one.
    pub fn store_id(&self) -> StoreId {
        StoreId(self.node_id.max(1))
    }

    /// Whether followers appear as replicas, for clients of Redis Cluster or Sentinel.
    pub fn speaks_dialect(&self) -> bool {
        self.cluster_enabled || self.sentinel_port != 0
    }

    /// Whether the Sentinel port has its own password, or needs no password, instead of using the users of the other ports.
    pub fn sentinel_has_own_login(&self) -> bool {
        self.sentinel_nopass || !self.sentinel_password.is_empty()
    }

    /// The port for clients: `port`, or `tls-port` if `port` is 0. 0 if both are off.
    pub fn client_port(&self) -> u16 {
        match self.port {
            0 => self.tls.port,
            port => port,
        }
    }

    /// This node's own row in `cluster-peers`. `node-id` selects it, whatever id the cluster has given this node.
    pub fn own_address(&self) -> Option<&PeerAddress> {
        let mut rows = self.cluster_peers.iter();
        rows.find(|peer| peer.store_id.get() == self.node_id)
    }

    /// The port announced to clients: `cluster-announce-port`, or else the port at which this node listens.
    pub fn announced_port(&self) -> u16 {
        match self.cluster_announce_port {
            0 => self.client_port(),
            port => port,
        }
    }

    /// The port announced to TLS clients; 0 if there is no such port.
    pub fn announced_tls_port(&self) -> u16 {
        match self.cluster_announce_tls_port {
            0 => self.tls.port,
            port => port,
        }
    }

    /// The port announced to other nodes.
    pub fn announced_bus_port(&self) -> Option<u16> {
        match self.cluster_announce_bus_port {
            0 => self.bus_port(),
            port => Some(port),
        }
    }

    /// The port at which this node listens for other nodes.
    pub fn bus_port(&self) -> Option<u16> {
        match (self.cluster_port, self.own_address()) {
            (0, Some(own)) if self.cluster_announce_bus_port == 0 => own.bus_port(),
            (0, _) => self.client_port().checked_add(peers::BUS_PORT_OFFSET),
            (port, _) => Some(port),
        }
    }

    /// Where other nodes reach this one: its row in `cluster-peers`, or else `cluster-announce-ip`, or else the first `bind` address unless
    /// that is a wildcard. Includes the ports. `None` if these give no address.
    pub fn advertised(&self, store: StoreId) -> Option<StoreAddress> {
        if let Some(row) = self.own_address() {
            return Some(StoreAddress {
                store_id: store.get(),
                port: self.announced_port().into(),
                tls_port: self.announced_tls_port().into(),
                ..row.into()
            });
        }
        let plain = |host: &String| host.strip_prefix('-').unwrap_or(host).to_owned();
        let is_one = |host: &String| !["*", "0.0.0.0", "::", "::*"].contains(&host.as_str());
        let host = if self.cluster_announce_ip.is_empty() {
            self.bind.first().map(plain).filter(is_one)?
        } else {
            self.cluster_announce_ip.clone()
        };
        Some(StoreAddress {
            store_id: store.get(),
            host,
            port: self.announced_port().into(),
            tls_port: self.announced_tls_port().into(),
            bus_port: self.announced_bus_port()?.into(),
            announced: None,
        })
    }

    /// Whether a cluster secret is configured. A node needs it to talk to other nodes.
    pub fn has_cluster_secret(&self) -> bool {
        !self.cluster_secret.is_empty() || !self.cluster_secret_file.is_empty()
    }

    /// The secret with which this node authenticates, followed by further secrets that it accepts. Empty on a node without a secret. Reads
    /// `cluster-secret-file` if it is set, one secret per line.
    pub fn cluster_secrets(&self) -> Result<Vec<Secret>, String> {
        let file = &self.cluster_secret_file;
        if file.is_empty() {
            let only = Some(self.cluster_secret.clone());
            return Ok(only.into_iter().filter(|only| !only.is_empty()).collect());
        }
        let text = std::fs::read_to_string(file);
        let text = text.map_err(|error| format!("cluster-secret-file {file}: {error}"))?;
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let secrets: Vec<Secret> = lines.map(Secret::new).collect();
        if secrets.is_empty() {
            return Err(format!(
                "cluster-secret-file {file} is empty: write the secret into it"
            ));
        }
        Ok(secrets)
    }

    /// The address that the peer link listens on: the first one of `bind`, at [`Settings::bus_port`].
    pub fn bus_listen(&self) -> Result<SocketAddr, String> {
        let port = self
            .bus_port()
            .ok_or("there is no port for connections from other nodes: set cluster-port")?;
        let host = self.bind.first().map_or("*", String::as_str);
        let host = host.strip_prefix('-').unwrap_or(host);
        bind_address(host, port).map_err(|error| format!("bind {host}: {error}"))
    }

    /// Finds values that contradict each other, which no single row can see. The error says what to do.
    pub fn check(&self) -> Result<(), String> {
        if self.client_port() == 0 && self.unixsocket.is_empty() {
            return Err(
                "there is nothing to listen on: give port, tls-port or unixsocket".to_owned(),
            );
        }
        self.check_disposable()?;
        self.tls.check()?;
        self.check_memory_only()?;
        if !self.cluster_secret.is_empty() && !self.cluster_secret_file.is_empty() {
            return Err(
                "cluster-secret and cluster-secret-file are both given: remove one".to_owned(),
            );
        }
        if self.accept_data_loss
            && (self.has_cluster_secret()
                || !self.cluster_peers.is_empty()
                || !self.join.is_empty())
        {
            return Err(
                "accept-data-loss makes this node a cluster of its own: start it without cluster-secret, cluster-peers and join. If \
                 other members have the data, replace this node instead"
                    .to_owned(),
            );
        }
        if self.sentinel_nopass && !self.sentinel_password.is_empty() {
            return Err(
                "sentinel-password and sentinel-nopass are both given: remove one".to_owned(),
            );
        }
        if self.election_timeout_min_ms < 3 * self.heartbeat_interval_ms {
            return Err(format!(
                "election-timeout-min-ms ({}) must be at least 3 times heartbeat-interval-ms ({}), or one late heartbeat \
                 ends the leader's lease",
                self.election_timeout_min_ms, self.heartbeat_interval_ms
            ));
        }
        if self.election_timeout_ms < self.election_timeout_min_ms {
            return Err(format!(
                "election-timeout-ms ({}) must not be below election-timeout-min-ms ({})",
                self.election_timeout_ms, self.election_timeout_min_ms
            ));
        }
        peers::check(self)
    }
}

/// The address for a host of `bind`, which may be `*` or `::*`.
pub fn bind_address(host: &str, port: u16) -> io::Result<SocketAddr> {
    let host = match host {
        "*" => "0.0.0.0",
        "::*" => "::",
        host => host,
    };
    let address = (host, port).to_socket_addrs()?.next();
    address.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}
