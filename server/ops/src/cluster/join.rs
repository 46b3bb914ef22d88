//! Joining: a node with an empty directory asks a running cluster to add it as a member.

use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::Context;
use base::config::{Settings, peers};
use os::outbound::Outbound;
use os::tls::{LinkEncryption, Tls};
use resp::Frame;
use storage::ids::StoreId;
use storage::proto::store::{StoreAddress, StoreIdent};
use transport::joining;

/// How long the node keeps trying: long enough for an election in the cluster.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout for each read and write.
const IO_TIMEOUT: Duration = Duration::from_secs(10);

/// The cluster's reply to a successful join.
pub struct Joined {
    /// The id assigned to this node.
    pub(crate) store: StoreId,
    /// The cluster's id.
    pub(crate) cluster_id: [u8; 16],
    /// The members' addresses.
    pub(crate) members: Vec<StoreAddress>,
}

impl Joined {
    /// The ids of the node and of its cluster, as the data directory stores them.
    pub(super) fn ident(&self) -> StoreIdent {
        StoreIdent {
            cluster_id: self.cluster_id.to_vec().into(),
            store_id: self.store.get(),
            ..StoreIdent::default()
        }
    }
}

/// Why a member has not done what this node asked for.
pub(super) enum JoinError {
    /// Trying again may help.
    Now(anyhow::Error),
    /// A retry cannot help: the operator must change something first.
    ForGood(anyhow::Error),
}

impl From<io::Error> for JoinError {
    fn from(error: io::Error) -> Self {
        Self::Now(error.into())
    }
}

impl From<JoinError> for anyhow::Error {
    fn from(error: JoinError) -> Self {
        let (JoinError::Now(error) | JoinError::ForGood(error)) = error;
        error
    }
}

/// Parts of a member's error replies: for an id that another node has or had, and for an address that another id has. That id may be from
/// an earlier attempt of this node.
const ID_REFUSALS: [&str; 2] = ["was given before", "already: remove it first"];

/// How the replies of a server begin that does not know [`joining::START_TLS`].
const UNKNOWN_REQUEST: [&str; 2] = ["ERR unknown command", "NOAUTH"];

/// Tries the addresses of `join` in turn until one answers. It is safe to repeat after a crash: a node at the same address gets the same
/// id, as long as it has received nothing.
pub(crate) fn ask(settings: &Settings, tls: &Tls) -> anyhow::Result<Joined> {
    if !settings.has_cluster_secret() {
        anyhow::bail!("join needs the cluster's cluster-secret: set it as on the other nodes");
    }
    for address in &settings.join {
        if peers::split_host_port(address).is_none() {
            anyhow::bail!(
                "join {address}: the port is missing: give the client address of a member as host:port"
            );
        }
    }
    let deadline = Instant::now() + TIMEOUT;
    for address in settings.join.iter().cycle() {
        tracing::info!("asking {address} to let this node join");
        let error = match ask_one(settings, tls, address) {
            Ok(joined) => return Ok(joined),
            Err(JoinError::ForGood(error)) => return Err(error.context(refused(address))),
            Err(JoinError::Now(error)) => error,
        };
        if Instant::now() >= deadline {
            return Err(error.context(refused(address)));
        }
        tracing::warn!("{address} did not let this node join yet: {error}; trying again");
        std::thread::sleep(RETRY_INTERVAL);
    }
    anyhow::bail!("join names no address: write --join host:port")
}

fn refused(address: &str) -> String {
    format!("cannot join the cluster through {address}")
}

/// Connects to a member's client port, as `join-user`.
pub(super) fn connect(
    settings: &Settings,
    tls: &Tls,
    address: &str,
) -> Result<Outbound<'static>, JoinError> {
    let address = peers::split_host_port(address);
    let address = address.ok_or(io::Error::from(io::ErrorKind::InvalidInput))?;
    let open = |tls| Outbound::connect(address, tls, IO_TIMEOUT, &|| true);
    let password = match settings.join_password.is_empty() {
        true => settings.requirepass.expose(),
        false => settings.join_password.expose(),
    };
    // Never fall back from TLS to a plain connection: that could reveal the password to anyone.
    let mut member = if settings.tls.port != 0 && settings.tls.links() {
        open(Some(tls))?
    } else {
        let is_required = !password.is_empty() && tls.required_encryption() != LinkEncryption::None;
        open_encrypted(settings, is_required, || open(None))?
    };
    if settings.join_user.as_bytes() != base::acl::DEFAULT_USER {
        call(&mut member, &["AUTH", &settings.join_user, password])?;
    } else if !password.is_empty() {
        call(&mut member, &["AUTH", password])?;
    }
    Ok(member)
}

/// Opens a connection that the cluster secret encrypts. It stays plain only if the member cannot do that, and it is not required.
fn open_encrypted(
    settings: &Settings,
    is_required: bool,
    open: impl Fn() -> io::Result<Outbound<'static>>,
) -> Result<Outbound<'static>, JoinError> {
    with_each_secret(settings, |secret| {
        let mut member = open()?;
        match member.call(&[joining::START_TLS])? {
            Ok(_) => joining::encrypt(&mut member, secret)?.map_err(|text| refusal(&text))?,
            Err(text) if !UNKNOWN_REQUEST.iter().any(|it| text.starts_with(it)) => {
                return Err(refusal(&text));
            }
            // Another address may lead to a member that can.
            Err(_) if is_required => {
                return Err(JoinError::Now(anyhow::anyhow!(
                    "that server cannot encrypt this connection, so the password was not sent. Name a member that runs TinyKV 0.14 or \
                     later, or start this node with cluster-encryption no"
                )));
            }
            Err(_) => {}
        }
        Ok(member)
    })
}

/// Repeats an attempt until the member accepts its secret. During a rotation, the cluster may know only one of this node's secrets.
fn with_each_secret<T>(
    settings: &Settings,
    mut attempt: impl FnMut(&[u8]) -> Result<T, JoinError>,
) -> Result<T, JoinError> {
    let secrets = settings.cluster_secrets();
    let secrets = secrets.map_err(|error| JoinError::ForGood(anyhow::Error::msg(error)))?;
    let mut refused = anyhow::anyhow!("no cluster-secret is set");
    for secret in &secrets {
        match attempt(secret.expose().as_bytes()) {
            Err(JoinError::ForGood(error)) if error.to_string() == joining::WRONG_SECRET => {
                refused = error
            }
            outcome => return outcome,
        }
    }
    Err(JoinError::ForGood(refused))
}

fn ask_one(settings: &Settings, tls: &Tls, address: &str) -> Result<Joined, JoinError> {
    let member = &mut connect(settings, tls, address)?;
    let own = own_address(settings, member.local_ip()?)?;
    let reply = match add(member, settings, settings.node_id, &own) {
        // With `cluster-peers`, `node-id` only selects this node's line. So let the cluster assign another id.
        Err(JoinError::ForGood(error))
            if !settings.cluster_peers.is_empty()
                && ID_REFUSALS.iter().any(|it| error.to_string().contains(it)) =>
        {
            add(member, settings, 0, &own)?
        }
        Err(JoinError::ForGood(error)) if error.to_string().contains("NOAUTH") => {
            let advice = "give this node the cluster's password, as requirepass or join-password";
            return Err(JoinError::ForGood(error.context(advice)));
        }
        reply => reply?,
    };
    parse(&reply).map_err(JoinError::ForGood)
}

/// This node's `host:port@bus-port`. If no host is configured, it is the IP address from which this node reaches the member.
pub(super) fn own_address(settings: &Settings, local_ip: IpAddr) -> Result<String, JoinError> {
    let advertised = settings.advertised(StoreId(settings.node_id));
    let (host, port, bus_port) = match advertised {
        Some(own) => (own.host, own.port, own.bus_port),
        None => {
            let bus = settings
                .announced_bus_port()
                .context("there is no port for connections from other nodes: set cluster-port");
            let bus = bus.map_err(JoinError::ForGood)?;
            (
                local_ip.to_string(),
                settings.announced_port().into(),
                bus.into(),
            )
        }
    };
    let port = u16::try_from(port).unwrap_or(0);
    Ok(format!("{}@{bus_port}", peers::host_port(&host, port)))
}

/// Parses the reply to RAFT.NODE ADD: the node's id, the cluster's id, and the members as in `cluster-peers`.
fn parse(reply: &Frame) -> anyhow::Result<Joined> {
    let unexpected = || format!("unexpected answer {reply:?}: is a TinyKV server there?");
    let parts = reply.as_slice().with_context(unexpected)?;
    let [id, cluster, members] = parts else {
        anyhow::bail!(unexpected());
    };
    let id = id.as_integer().and_then(|id| u64::try_from(id).ok());
    let cluster = cluster.as_str().with_context(unexpected)?;
    let texts = members.as_slice().with_context(unexpected)?;
    let texts: Option<Vec<String>> = texts
        .iter()
        .map(|text| text.as_str().map(str::to_owned))
        .collect();
    let members = peers::parse(&texts.with_context(unexpected)?).map_err(anyhow::Error::msg)?;
    Ok(Joined {
        store: StoreId(id.with_context(unexpected)?),
        cluster_id: hex::FromHex::from_hex(cluster)
            .ok()
            .with_context(unexpected)?,
        members: members.iter().map(Into::into).collect(),
    })
}

/// Sends RAFT.NODE ADD with a proof of the secret. Otherwise a node with a wrong secret could join, and no member would talk to it.
fn add(
    member: &mut Outbound<'_>,
    settings: &Settings,
    id: u64,
    own: &str,
) -> Result<Frame, JoinError> {
    let id = id.to_string();
    with_each_secret(settings, |secret| {
        let proof = joining::prove(secret, own);
        let proof = proof.map_err(|error| JoinError::ForGood(error.into()))?;
        let mut args = vec!["RAFT.NODE", "ADD", &id, own, "PROOF", &proof];
        if !settings.site.is_empty() {
            args.extend(["SITE", &settings.site]);
        }
        call(member, &args)
    })
}

/// Sends a command and waits for its reply. A retry may help after an I/O error, or if the cluster is busy with an election or another
/// change. Any other error reply is final, and so is a protocol error.
pub(super) fn call(member: &mut Outbound<'_>, args: &[&str]) -> Result<Frame, JoinError> {
    let reply = match member.exchange(args, usize::MAX) {
        Ok(reply) if !reply.is_error() => return Ok(reply),
        Ok(reply) => reply,
        Err(error) if error.is::<io::Error>() => return Err(JoinError::Now(error)),
        Err(error) => return Err(JoinError::ForGood(error)),
    };
    Err(refusal(reply.as_str().unwrap_or_default()))
}

fn refusal(text: &str) -> JoinError {
    match is_passing(text) {
        true => JoinError::Now(anyhow::anyhow!("{text}")),
        false => JoinError::ForGood(anyhow::anyhow!("{text}")),
    }
}

fn is_passing(text: &str) -> bool {
    let codes = ["CLUSTERDOWN", "TRYAGAIN", "UNCERTAIN", "LOADING"];
    codes.iter().any(|code| text.starts_with(code)) || text.contains("try again")
}
