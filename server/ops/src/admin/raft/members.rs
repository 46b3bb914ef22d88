//! RAFT.NODE and RAFT.CLUSTER.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::config::Settings;
use base::config::peers::{self, BUS_PORT_OFFSET, PeerAddress};
use base::config::sharding::check_site;
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use node::region::failure::{Failure, Refusal, text};
use node::services::clients::DataPause;
use node::services::{AdminCall, Shared, users};
use raftstore::{BootstrapWait, Members};
use storage::ids::{FIRST_REGION, StoreId};
use storage::level;
use storage::level::SITES;
use storage::proto::command::{MemberAction, Request};
use storage::proto::shard::Leaving;
use storage::proto::shard::shard_command::Action;
use storage::proto::store::StoreAddress;
use tokio::time::timeout;
use transport::joining;

use super::super::answer::{self, encode};
use super::{ReplyFormat, drain, dry_run, hand_over, node_id, recover, successor, text_reply};
use crate::cluster::announce::membership_request;
use crate::cluster::join;
use crate::cluster::next_start::NextStart;

/// Time between two checks whether a membership change is done.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long RAFT.NODE REMOVE waits for a node to leave all Regions. The removal goes on after that.
const LEAVE_LIMIT: Duration = Duration::from_secs(30);

/// How long RAFT.CLUSTER INIT waits for the new cluster's leader. The bootstrap goes on after that.
const INIT_LIMIT: Duration = Duration::from_secs(15);

/// RAFT.NODE ADD id host:port[@bus-port] [PROOF proof] [SITE name] | REMOVE id [DRYRUN [TEXT]] | DRAIN
///
/// ADD returns what a joining node needs: the node's id (0 lets the cluster choose one), the cluster's id, and the members. With PROOF, the
/// joining node shows that it knows the secret. With DRYRUN, REMOVE only describes its effect.
pub(super) async fn node(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    if args.flag("ADD") {
        let (id, address) = (args.int()?, args.bytes()?);
        if args.flag("PROOF") {
            check_secret(&call, address, args.bytes()?)?;
        }
        let site = args.flag("SITE").then(|| args.bytes()).transpose()?;
        let site = String::from_utf8_lossy(site.unwrap_or_default());
        check_site(&site).map_err(|why| CommandError::reply(format!("ERR wrong site: {why}")))?;
        args.finish()?;
        add(&call, new_member(id, address)?, &site).await
    } else if args.flag("REMOVE") {
        let store = node_id(args.int()?)?;
        let dry = args.flag("DRYRUN");
        let form = ReplyFormat::asked_if(dry, &mut args);
        args.finish()?;
        if dry {
            text_reply(
                &call,
                form,
                &dry_run::of_removal(&call.shared, store).await?,
            )
        } else {
            remove(&call, store).await
        }
    } else if args.flag("DRAIN") {
        args.finish()?;
        drain::run(&call.shared).await?;
        answer::ok(&call)
    } else {
        Err(CommandError::reply(
            "ERR RAFT.NODE supports ADD / REMOVE / DRAIN only",
        ))
    }
}

/// Without this check, a node with another secret would be added, and no member would talk to it.
fn check_secret(call: &AdminCall, address: &[u8], proof: &[u8]) -> CommandResult {
    let Some(transport) = call.shared.store.transport() else {
        // `add` reports that this node has no secret.
        return Ok(());
    };
    match (std::str::from_utf8(address), std::str::from_utf8(proof)) {
        (Ok(address), Ok(proof)) if transport.accepts_joining(address, proof) => Ok(()),
        _ => Err(CommandError::reply(joining::WRONG_SECRET)),
    }
}

fn new_member(id: i64, address: &[u8]) -> CommandResult<StoreAddress> {
    let wrong = || CommandError::reply("ERR the address must be host:port or host:port@bus-port");
    let id =
        u64::try_from(id).map_err(|_| CommandError::reply("ERR the node id must be a number"))?;
    let text = std::str::from_utf8(address).map_err(|_| wrong())?;
    let (client, bus) = text.rsplit_once('@').unwrap_or((text, ""));
    let (host, port) = peers::split_host_port(client).ok_or_else(wrong)?;
    let bus_port = if bus.is_empty() {
        port.checked_add(BUS_PORT_OFFSET).ok_or_else(wrong)?
    } else {
        bus.parse().ok().filter(|bus| *bus != 0).ok_or_else(wrong)?
    };
    Ok(StoreAddress {
        store_id: id,
        host: host.to_owned(),
        port: port.into(),
        bus_port: bus_port.into(),
        // The node announces this itself, once it has joined.
        tls_port: 0,
        announced: None,
    })
}

async fn add(call: &AdminCall, address: StoreAddress, site: &str) -> CommandResult<BytesMut> {
    if call.shared.store.transport().is_none() {
        return Err(CommandError::reply(joining::NO_SECRET));
    }
    users::ensure_bootstrapped(&call.shared)?;
    introduce_this_node(call).await?;
    let home_site = call.shared.store.config.load().site.clone();
    // An older leader would give the node a vote.
    if !site.is_empty() && site != home_site {
        call.shared.regions.require(SITES).await?;
    }
    let mut request = membership_request(MemberAction::AddLearner, address);
    let change = request.membership.get_or_insert_default();
    (change.site, change.home_site) = (site.to_owned(), home_site);
    let added = call.shared.regions.log(request).await;
    let store = StoreId(added.map_err(|failure| refusal(&failure))?.store_id);
    let members = call.shared.regions.root().members();
    let cluster_id = hex::encode(call.shared.store.cluster_id);
    let members = listed(&members);
    encode(call, |out| {
        out.array(3);
        out.integer(store.get() as i64);
        out.bulk(cluster_id.as_bytes());
        out.bulks(members.iter().map(PeerAddress::to_string));
    })
}

/// The first node of a cluster may listen on all interfaces and not know its own address. It then uses the address that the caller
/// connected to.
async fn introduce_this_node(call: &AdminCall) -> CommandResult {
    let own = call.shared.store.id;
    let members = call.shared.regions.root().members();
    if members
        .get(own)
        .is_none_or(|member| !member.host.is_empty())
    {
        return Ok(());
    }
    let settings = call.shared.store.config.load();
    let reported = settings.advertised(own).or_else(|| {
        let client = call.shared.clients.get(call.client_id)?;
        let (host, _) = peers::split_host_port(&client.address.local)?;
        Some(StoreAddress {
            store_id: own.get(),
            host: host.to_owned(),
            port: settings.announced_port().into(),
            bus_port: settings.announced_bus_port()?.into(),
            tls_port: settings.announced_tls_port().into(),
            announced: None,
        })
    });
    drop(settings);
    let address = reported.ok_or_else(|| {
        CommandError::reply("ERR this node does not know its own address: set cluster-announce-ip")
    })?;
    change(call, MemberAction::SetAddress, address).await?;
    Ok(())
}

/// The members whose address is known, as `cluster-peers` writes them.
fn listed(members: &Members) -> Vec<PeerAddress> {
    let known = members.list.iter().filter(|member| !member.host.is_empty());
    known
        .map(|member| PeerAddress {
            store_id: member.store,
            host: member.host.clone(),
            port: member.port,
            given_bus_port: Some(member.bus_port),
        })
        .collect()
}

/// A leader hands over before it is removed.
async fn remove(call: &AdminCall, store: StoreId) -> CommandResult<BytesMut> {
    if leaves_all_regions(&call.shared, store).await? {
        return answer::ok(call);
    }
    let status = call.shared.regions.root().status();
    if status.leader == Some(store) {
        dry_run::check_removal(&call.shared, store)?;
        let to = successor(&status, call.shared.store.id, None)?;
        hand_over(&call.shared, to).await?;
    }
    if call.shared.store.config.load().backup.is_on() {
        // The leader's log may begin after the end of the backed-up log. The leaving node can fill that gap, but only up to a non-empty
        // entry. So propose one. A full disk may refuse it, and the node must still leave.
        let _ = call.shared.regions.log(Request::default()).await;
    }
    let address = StoreAddress {
        store_id: store.get(),
        ..StoreAddress::default()
    };
    let changed = change_members(&call.shared, MemberAction::Remove, address).await;
    // The answer may be lost with the links of the node that is removed, if that is this one.
    if changed != Err(Failure::Unknown) || !is_removed(&call.shared, store).await {
        changed.map_err(|failure| refusal(&failure))?;
    }
    answer::ok(call)
}

/// Removes a node from a sharded cluster, and waits for that: see [`crate::cluster::follow_root`]. False if only the Root is concerned.
async fn leaves_all_regions(shared: &Shared, store: StoreId) -> CommandResult<bool> {
    let (regions, root) = (&shared.regions, shared.regions.root());
    // This node may not have heard of RAFT.SHARD ON yet. Without a leader, the code below waits for one.
    let _ = timeout(shared.store.election_hold(), root.barrier()).await;
    if !regions.is_sharded() || root.members().excludes(store) {
        return Ok(false);
    }
    dry_run::check_removal(shared, store)?;
    dry_run::check_drain(shared, store).await?;
    let leaving = Action::Leaving(Leaving {
        store: store.get(),
        is_over: false,
    });
    let outcome = regions
        .propose_idempotent(FIRST_REGION, leaving)
        .await
        .map_err(|failure| refusal(&failure))?;
    let Some(listed) = outcome
        .state
        .and_then(|state| state.map)
        .filter(|_| outcome.took_effect)
    else {
        return Ok(false);
    };
    let deadline = Instant::now() + LEAVE_LIMIT;
    while !is_gone(shared, store) {
        let shard = root.shard();
        let is_over =
            shard.map().revision > listed.revision && !shard.map().leaving.contains(&store.get());
        if is_over && !is_removed(shared, store).await {
            return Err(CommandError::reply(format!(
                "ERR node {store} was not removed, because too few voters would be reachable without it. First bring a node back, or add one"
            )));
        }
        if Instant::now() >= deadline {
            return Err(CommandError::reply(format!(
                "UNCERTAIN node {store} has not left all Regions yet, and the cluster is still removing it. Do not stop it while \
                 RAFT.INFO lists it. RAFT.SHARD STATUS shows what is left"
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(true)
}

fn is_gone(shared: &Shared, store: StoreId) -> bool {
    match store == shared.store.id {
        true => shared.regions.was_removed(),
        false => shared.regions.root().members().get(store).is_none(),
    }
}

async fn change(
    call: &AdminCall,
    action: MemberAction,
    address: StoreAddress,
) -> CommandResult<StoreId> {
    let changed = change_members(&call.shared, action, address).await;
    changed.map_err(|failure| refusal(&failure))
}

fn refusal(failure: &Failure) -> CommandError {
    CommandError::reply(match failure {
        Failure::Refused(Refusal::Remote(reason)) => format!("ERR {reason}"),
        failure => text(failure),
    })
}

/// Whether a removal has taken place after all, as far as this node learns of it in time.
async fn is_removed(shared: &Shared, store: StoreId) -> bool {
    let hold = shared.store.election_hold();
    let deadline = Instant::now() + hold;
    loop {
        let is_gone = is_gone(shared, store);
        if is_gone || Instant::now() >= deadline {
            return is_gone;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn address(text: &[u8]) -> CommandResult<String> {
    let text = std::str::from_utf8(text).ok();
    let known = text.filter(|text| peers::split_host_port(text).is_some());
    known
        .map(str::to_owned)
        .ok_or_else(|| CommandError::reply("ERR the address must be host:port"))
}

/// Asks the other cluster first, so that a refusal becomes the reply and nothing has changed.
async fn join_another(call: &AdminCall, addresses: Vec<String>) -> CommandResult<BytesMut> {
    if addresses.is_empty() {
        return Err(CommandError::reply(
            "ERR usage: RAFT.CLUSTER JOIN host:port",
        ));
    }
    if call.shared.regions.root().members().list.len() > 1 {
        return Err(CommandError::reply("ERR Already cluster member"));
    }
    // A later write would be lost, and a later read would miss the cluster's data.
    let pause = DataPause::begin(&call.shared).await;
    let Some(pause) = pause.filter(|_| call.shared.imports.facts().current.is_none()) else {
        return Err(CommandError::reply(
            "ERR writes are still under way on this node, and the cluster's data would replace them: try again when they have ended",
        ));
    };
    let keys: u64 = call
        .shared
        .regions
        .each()
        .iter()
        .map(|region| region.memory().stats().keys.iter().sum::<u64>())
        .sum();
    if keys > 0 {
        return Err(CommandError::reply(format!(
            "ERR this node has {keys} keys, which the cluster's data would replace: send FLUSHALL first if you do not need them"
        )));
    }
    let settings = Settings {
        join: addresses,
        // The other cluster assigns the id. This node's present id is that of a single-node cluster.
        node_id: 0,
        ..call.shared.store.config.snapshot().as_ref().clone()
    };
    let tls = Arc::clone(&call.shared.store.tls);
    let asked = tokio::task::spawn_blocking(move || join::ask(&settings, &tls)).await;
    let joined = asked.unwrap_or_else(|error| Err(error.into()));
    let joined = joined.map_err(|error| CommandError::reply(format!("ERR {error:#}")))?;
    recover::restart(call, &NextStart::Join(joined)).inspect(|_| pause.keep())
}

async fn init(call: &AdminCall, wanted: Option<&[u8]>) -> CommandResult<BytesMut> {
    let shared = &call.shared;
    let wait = shared.store.cluster_identity.bootstrap_gate().wait();
    if wait.is_none() && shared.regions.root().members().list.len() > 1 {
        return Err(CommandError::reply("ERR Already cluster member"));
    }
    let id = hex::encode(shared.store.cluster_id);
    match wanted {
        Some(wanted) if wanted.len() != id.len() => Err(CommandError::reply(format!(
            "ERR cluster id must be {} characters",
            id.len()
        ))),
        Some(wanted) if !wanted.eq_ignore_ascii_case(id.as_bytes()) => Err(CommandError::reply(
            format!("ERR this node chose the cluster id {id} at its first start"),
        )),
        _ => {
            if let Some(wait) = wait {
                bootstrap(call, &wait).await?;
            }
            encode(call, |out| out.simple(&format!("OK {id}")))
        }
    }
}

/// Orders the bootstrap for which this node waits. Returns when the new cluster serves.
async fn bootstrap(call: &AdminCall, wait: &BootstrapWait) -> CommandResult {
    let (store, root) = (&call.shared.store, call.shared.regions.root());
    if wait.is_barred {
        return Err(CommandError::reply(format!(
            "ERR this node cannot bootstrap a cluster: {}",
            wait.text
        )));
    }
    // An order must not linger until nodes appear, which may be much later, and after the loss of their disks.
    let members = root.members();
    let (all, running) = (members.list.len(), members.list.iter());
    let running = running.filter(|it| store.reaches(it.store)).count();
    if running <= all / 2 {
        return Err(CommandError::reply(format!(
            "ERR only {running} of the {all} nodes of cluster-peers answer: start a majority of them, and send the command again"
        )));
    }
    tracing::warn!(
        "RAFT.CLUSTER INIT by client {}: this node bootstraps a new cluster",
        call.client_id
    );
    let gate = store.cluster_identity.bootstrap_gate();
    gate.order();
    // A single node raises its level a tick later. The next command may need that level.
    let will_rise = || {
        let (in_force, is_held) = (root.level(), store.config.load().hold_upgrade);
        all == 1 && in_force < level::supported(level::NEWEST, in_force, is_held)
    };
    let serves = async {
        while root.leader().is_none() || will_rise() || root.barrier().await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    timeout(INIT_LIMIT, serves).await.map_err(|_| {
        let cause = gate.wait().map(|wait| wait.text);
        CommandError::reply(format!(
            "UNCERTAIN this node is still trying to bootstrap a cluster: {}",
            cause.as_deref().unwrap_or("there is no leader yet")
        ))
    })
}

/// RAFT.CLUSTER INIT [cluster-id] | JOIN host:port [host:port ...] | SET … | UNSET … | GET …
///
/// INIT bootstraps a cluster if this node waits for that. It returns the cluster's id, and cannot set another one. An empty single node may
/// JOIN another cluster: that cluster gives it an id, and it restarts with an empty directory.
pub(super) async fn cluster(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    if args.flag("INIT") {
        let wanted = (!args.is_empty()).then(|| args.bytes()).transpose()?;
        args.finish()?;
        init(&call, wanted).await
    } else if args.flag("JOIN") {
        let addresses = args.rest().iter().map(|text| address(text));
        join_another(&call, addresses.collect::<CommandResult<_>>()?).await
    } else if args.flag("SET") {
        super::settings::set(&call, args.rest()).await
    } else if args.flag("UNSET") {
        super::settings::unset(&call, args.rest()).await
    } else if args.flag("GET") {
        super::settings::get(&call, args.rest()).await
    } else {
        Err(CommandError::reply(
            "ERR RAFT.CLUSTER supports INIT / JOIN / SET / UNSET / GET only",
        ))
    }
}

/// Lets the leader propose a membership change. Returns its node, once the change is in force.
async fn change_members(
    shared: &Shared,
    action: MemberAction,
    address: StoreAddress,
) -> Result<StoreId, Failure> {
    let request = membership_request(action, address);
    Ok(StoreId(shared.regions.log(request).await?.store_id))
}
