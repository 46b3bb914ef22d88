//! The commands of the Sentinel port.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use base::notify::pubsub::Space;
use base::process::version::{TINYKV_VERSION, redis_version};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use node::client::{browser, gates};
use node::services::AdminCall;
use node::services::members::{self, Topology};
use node::services::registry::CommandHandler;
use ops::admin::{answer, clients};
use resp::Writer;

use super::connection::SentinelConnection;
use super::failover;
use super::instances::{self, InstanceFields};
use super::subscriptions::SentinelSubscriptions;

/// Commands about the connection itself. They work as on the data port.
const OF_THE_CONNECTION: [&str; 6] = ["auth", "client", "hello", "ping", "quit", "reset"];

/// The CLIENT subcommands for a connection that is not one of the cluster's users. They reveal nothing about other clients or keys.
const OF_ITSELF: [&str; 8] = [
    "client|capa",
    "client|getname",
    "client|help",
    "client|id",
    "client|info",
    "client|reply",
    "client|setinfo",
    "client|setname",
];

/// The commands that a subscriber may send in RESP2.
const OF_SUBSCRIBERS: [&str; 7] = [
    "ping",
    "psubscribe",
    "punsubscribe",
    "quit",
    "reset",
    "subscribe",
    "unsubscribe",
];

/// Runs one command; its reply is in `connection.out`.
pub(super) async fn run(connection: &mut SentinelConnection, args: &[Vec<u8>]) -> CommandResult {
    let slices: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let name = String::from_utf8_lossy(&args[0]).to_ascii_lowercase();
    let (name, rest) = (name.as_str(), &args[1..]);
    let is_known = OF_THE_CONNECTION.contains(&name)
        || OF_SUBSCRIBERS.contains(&name)
        || ["info", "role", "sentinel"].contains(&name);
    if browser::is_http(&slices) {
        browser::warn(&connection.session.client);
        connection.out.clear();
        connection.session.closing = true;
        return Ok(());
    }
    if !is_known {
        return Err(gates::unknown_command(&slices));
    }
    if connection.only_subscribes() && !OF_SUBSCRIBERS.contains(&name) {
        return Err(CommandError::reply(format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        )));
    }
    if name == "ping" && connection.only_subscribes() && rest.len() < 2 {
        let message = rest.first().cloned().unwrap_or_default();
        let mut out = connection.writer();
        out.array(2);
        out.bulk(b"pong");
        out.bulk(&message);
        return Ok(());
    }
    if OF_THE_CONNECTION.contains(&name) {
        return of_the_connection(connection, name, &slices).await;
    }
    if !connection.session.authenticated {
        return Err(CommandError::NO_AUTH);
    }
    match name {
        "subscribe" | "psubscribe" => {
            connection.permit(&slices)?;
            subscribe(connection, name, rest)
        }
        "unsubscribe" | "punsubscribe" => subscribe(connection, name, rest),
        "info" => info(connection).await,
        "role" => {
            let name = connection.sentinel.name.clone();
            let mut out = connection.writer();
            out.array(2);
            out.bulk(b"sentinel");
            out.array(1);
            out.bulk(name.as_bytes());
            Ok(())
        }
        _ => sentinel(connection, rest).await,
    }
}

async fn of_the_connection(
    connection: &mut SentinelConnection,
    name: &str,
    args: &[&[u8]],
) -> CommandResult {
    let shared = &connection.sentinel.shared;
    let (entry, first) = gates::pass(shared, &connection.session, args)?;
    if name == "client" && connection.has_own_login && !OF_ITSELF.contains(&entry.spec.name) {
        return Err(CommandError::reply(format!(
            "NOPERM The login of the Sentinel port has no permissions to run the '{}' command",
            entry.spec.name
        )));
    }
    connection.session.client.note_command(entry.id);
    let CommandHandler::Session(command) = entry.runs else {
        // The CLIENT subcommands that reach other clients.
        let call = AdminCall::of(shared, &connection.session, args);
        let reply = clients::run(call).await?;
        connection.out.extend_from_slice(&reply);
        connection.session.closing |= connection.session.client.closes_after_reply();
        return Ok(());
    };
    let mut cursor = Args::after(args, first - 1);
    let mut out = Writer::new(&mut connection.out, connection.session.protocol);
    (command.handler)(&mut connection.session, shared, &mut cursor, &mut out)?;
    if name == "reset" {
        connection.session.is_sentinel = true;
        connection
            .session
            .client
            .listens
            .store(true, Ordering::Relaxed);
        connection.subscriptions = SentinelSubscriptions::default();
    }
    Ok(())
}

fn subscribe(connection: &mut SentinelConnection, name: &str, rest: &[Vec<u8>]) -> CommandResult {
    let space = if name.starts_with('p') {
        Space::Patterns
    } else {
        Space::Channels
    };
    let mut out = Writer::new(&mut connection.out, connection.session.protocol);
    if name.contains("un") {
        connection.subscriptions.remove(space, rest, &mut out);
    } else if rest.is_empty() {
        return Err(CommandError::arity(name));
    } else {
        connection.subscriptions.add(space, rest, &mut out);
    }
    Ok(())
}

/// Returns the members, after waiting for a leader, and the master's address: that of the leader, or of the last leader.
async fn master(connection: &SentinelConnection) -> (Topology, Option<(String, u16)>) {
    let is_tls = connection.session.client.address.is_tls;
    // A node in this reply may be gone before the next check. Subscribers must be notified of that too.
    let members = connection.sentinel.announce().await.seen_by(is_tls);
    let last = || {
        let reported = connection.sentinel.reported.read();
        reported.as_ref().map(|reported| {
            (
                reported.master.host.clone(),
                reported.master.port_for(is_tls),
            )
        })
    };
    let known = members
        .leader()
        .map(|leader| (leader.host.clone(), leader.port))
        .or_else(last);
    let address = known.map(|(host, port)| {
        if host.is_empty() {
            // A single node with no configured address. The client has reached it, so that address will do.
            (own_ip(connection), port)
        } else {
            (host, port)
        }
    });
    (members, address)
}

/// The address that the client has connected to.
fn own_ip(connection: &SentinelConnection) -> String {
    let local = &connection.session.client.address.local;
    local
        .parse::<SocketAddr>()
        .map_or_else(|_| String::new(), |address| address.ip().to_string())
}

/// If no rule of the user names SENTINEL, it may ask for the nodes, and FAILOVER needs the permission of the command that it stands for.
fn permit_sentinel(connection: &SentinelConnection, subcommand: &str) -> CommandResult {
    let user = &connection.session.login.user;
    match user.allows_sentinel(subcommand) {
        Some(true) => Ok(()),
        Some(false) => Err(CommandError::reply(format!(
            "NOPERM User {} has no permissions to run the 'sentinel|{subcommand}' command",
            user.display_name()
        ))),
        None if subcommand == "failover" => gates::permission(
            &connection.sentinel.shared,
            &connection.session,
            "raft.transfer_leader",
        ),
        None => Ok(()),
    }
}

/// SENTINEL subcommand [argument ...]
async fn sentinel(connection: &mut SentinelConnection, rest: &[Vec<u8>]) -> CommandResult {
    let Some((sub, rest)) = rest.split_first() else {
        return Err(CommandError::arity("sentinel"));
    };
    let name = String::from_utf8_lossy(sub).to_ascii_lowercase();
    let argc = match name.as_str() {
        "help" | "masters" | "myid" => 0,
        "is-master-down-by-addr" => 4,
        "ckquorum"
        | "failover"
        | "get-master-addr-by-name"
        | "master"
        | "replicas"
        | "sentinels"
        | "slaves" => 1,
        _ => return Err(gates::unknown_subcommand("sentinel", sub)),
    };
    if rest.len() != argc {
        return Err(CommandError::arity(&format!("sentinel|{name}")));
    }
    permit_sentinel(connection, &name)?;
    match name.as_str() {
        "help" => {
            help(&mut connection.writer());
            return Ok(());
        }
        "myid" => {
            let shared = &connection.sentinel.shared;
            let id = members::name(shared, "node", shared.store.id.get());
            connection.writer().bulk(id.as_bytes());
            return Ok(());
        }
        _ => {}
    }
    let (members, address) = master(connection).await;
    match name.as_str() {
        "is-master-down-by-addr" => is_down(connection, &members, address.as_ref(), rest),
        "masters" => {
            let master = master_fields(connection, &members, address.as_ref());
            list(master.as_slice(), &mut connection.writer());
            Ok(())
        }
        "get-master-addr-by-name" => {
            let known = address.filter(|_| rest[0] == connection.sentinel.name.as_bytes());
            let mut out = connection.writer();
            match known {
                None => out.null_array(),
                Some((host, port)) => {
                    out.array(2);
                    out.bulk(host.as_bytes());
                    out.bulk(port.to_string().as_bytes());
                }
            }
            Ok(())
        }
        _ if rest[0] != connection.sentinel.name.as_bytes() => {
            Err(CommandError::reply("ERR No such master with that name"))
        }
        "ckquorum" => quorum(connection, &members),
        "failover" => failover::run(connection, &members).await,
        "master" => {
            let fields = master_fields(connection, &members, address.as_ref());
            let fields = fields.ok_or(CommandError::reply("ERR No such master with that name"))?;
            instances::write(&fields, &mut connection.writer());
            Ok(())
        }
        kind => {
            let settings = connection.sentinel.shared.store.config.load();
            let (host, port) = address.unwrap_or_default();
            let all: Vec<InstanceFields> = match kind {
                "sentinels" => {
                    let others = members.all.iter().filter(|member| !member.is_own);
                    others
                        .map(|member| instances::sentinel(member, &members, &settings))
                        .collect()
                }
                _ => members
                    .replicas()
                    // Without a leader the last one is still the master.
                    .filter(|member| (&member.host, member.port) != (&host, port))
                    .map(|member| instances::replica(member, (&host, port), &settings))
                    .collect(),
            };
            drop(settings);
            list(&all, &mut connection.writer());
            Ok(())
        }
    }
}

/// The fields of the only master; `None` before the first leader is known.
fn master_fields(
    connection: &SentinelConnection,
    members: &Topology,
    address: Option<&(String, u16)>,
) -> Option<InstanceFields> {
    let settings = connection.sentinel.shared.store.config.load();
    let name = &connection.sentinel.name;
    address.map(|(host, port)| instances::master(name, members, (host, *port), &settings))
}

fn list(all: &[InstanceFields], out: &mut Writer<'_>) {
    out.array(all.len());
    for fields in all {
        instances::write(fields, out);
    }
}

/// SENTINEL IS-MASTER-DOWN-BY-ADDR ip port epoch runid. It never casts a vote, because Raft elects the leader.
fn is_down(
    connection: &mut SentinelConnection,
    members: &Topology,
    address: Option<&(String, u16)>,
    rest: &[Vec<u8>],
) -> CommandResult {
    let is_master = address.is_some_and(|(host, port)| {
        rest[0] == host.as_bytes() && rest[1] == port.to_string().as_bytes()
    });
    let mut out = connection.writer();
    out.array(3);
    out.integer((is_master && members.leader.is_none()).into());
    out.bulk(b"*");
    out.integer(0);
    Ok(())
}

/// SENTINEL CKQUORUM name: with a leader there is a majority.
fn quorum(connection: &mut SentinelConnection, members: &Topology) -> CommandResult {
    if members.leader.is_none() {
        return Err(CommandError::reply(
            "NOQUORUM 1 usable Sentinels. Not enough available Sentinels to reach the majority and authorize a failover",
        ));
    }
    let usable = members.all.iter().filter(|member| !member.is_lost).count();
    connection.writer().simple(&format!(
        "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
    ));
    Ok(())
}

/// INFO: the sections that clients of a Sentinel read, whatever was asked for.
async fn info(connection: &mut SentinelConnection) -> CommandResult {
    let (members, address) = master(connection).await;
    let name = connection.sentinel.name.clone();
    let version = redis_version(connection.sentinel.shared.regions.root().level());
    let mut text = format!(
        "# Server\r\nredis_version:{version}\r\ntinykv_version:{TINYKV_VERSION}\r\nredis_mode:sentinel\r\n\r\n\
         # Sentinel\r\nsentinel_masters:{}\r\nsentinel_tilt:0\r\nsentinel_running_scripts:0\r\n\
         sentinel_scripts_queue_length:0\r\n",
        u8::from(address.is_some())
    );
    if let Some((host, port)) = address {
        let status = if members.leader.is_some() {
            "ok"
        } else {
            "odown"
        };
        let all = members.all.len();
        text.push_str(&format!(
            "master0:name={name},status={status},address={host}:{port},slaves={},sentinels={all}\r\n",
            all.saturating_sub(1)
        ));
    }
    connection.writer().verbatim("txt", text.as_bytes());
    Ok(())
}

fn help(out: &mut Writer<'_>) {
    const LINES: &[(&str, &str)] = &[
        (
            "CKQUORUM <master-name>",
            "Check whether a majority of the nodes is reachable.",
        ),
        ("FAILOVER <master-name>", "Let another node lead."),
        (
            "GET-MASTER-ADDR-BY-NAME <master-name>",
            "Return the address of the master.",
        ),
        (
            "IS-MASTER-DOWN-BY-ADDR <ip> <port> <current-epoch> <runid>",
            "Check whether the master is down.",
        ),
        ("MASTER <master-name>", "Describe the master."),
        ("MASTERS", "Describe the masters, of which there is one."),
        ("MYID", "Return the id of this node."),
        ("REPLICAS <master-name>", "Describe the replicas."),
        ("SENTINELS <master-name>", "Describe the other Sentinels."),
    ];
    answer::help("SENTINEL", LINES, out);
}
