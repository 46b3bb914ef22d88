//! RAFT.SOURCE CHECK reports whether this cluster can copy and replace a Redis server, the *source*.
//! A sharded cluster checks each master of a Redis Cluster.
//!
//! The check changes nothing on either side, and keeps no state. It runs on the node that got the command. It ends
//! within [`TIME_LIMIT`] plus the sampling time, even if its client leaves. The report holds no keys, values, code or
//! passwords, and no error texts, which may quote them.
//!
//! | module | what it does |
//! |---|---|
//! | `connection` | queries the source, within limits |
//! | `server` | the source's version, mode and permissions |
//! | `data` | its databases, keys, search indexes and functions |
//! | `features` | the features of newer servers that it uses |
//! | `usage`, `sample`, `support` | its clients' commands, from its statistics and from a sample that is executed here |
//! | `settings` | compares its memory and settings with this cluster's |

mod connection;
mod data;
mod features;
mod sample;
mod server;
mod settings;
mod support;
mod usage;

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use keyspace::rdb::NewerFeature;
use node::services::{AdminCall, Shared, users};
use node::store::StopMode;
use storage::level::{self, Level};
use storage::proto::shard::Address;
use tokio::sync::Semaphore;

use super::report::{self, CheckReport};
use super::{ReplyFormat, text_reply};
use connection::{Info, SourceConnection, SourceResult};

/// The time for all queries except the sample. Steps that are left by then are reported as not checked.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// The default and the maximum of the option SAMPLE.
const SAMPLE_SECONDS: u64 = 3;
const MAX_SAMPLE_SECONDS: u64 = 300;

/// Masters checked in parallel. Each takes a thread, and memory for its sample.
const MASTERS_AT_ONCE: usize = 8;

/// Allows one check at a time and refuses a second, so that a client that repeats the command adds no load.
static TURN: Semaphore = Semaphore::const_new(1);

/// One part of the check. It adds its results to the report, or returns why it has none.
type CheckFn = fn(&mut Check<'_>) -> SourceResult<()>;

/// In the report's order: the subject, the step, and the advice if it cannot be checked.
const STEPS: &[(&str, CheckFn, &str)] = &[
    (
        "version",
        server::version,
        "Make sure that docs/migration.md lists the source's version.",
    ),
    (
        "mode",
        server::mode,
        "Make sure that the source is a primary. Only a sharded cluster copies a whole Redis Cluster, and nothing else.",
    ),
    (
        "replication",
        server::replication,
        "Try REPLICAOF, and read master_link_error in INFO replication.",
    ),
    (
        "pause",
        server::pause,
        "Be ready to stop the writers yourself for the switch.",
    ),
    (
        "sentinels",
        server::sentinels,
        "Find out whether Sentinels watch the source.",
    ),
    (
        "databases",
        data::databases,
        "Make sure that the source uses no database that is missing here.",
    ),
    (
        "types",
        data::types,
        "Make sure that the source has no keys of modules other than JSON documents, suggestions and Bloom filters.",
    ),
    (
        "features",
        features::features,
        "Make sure that the source uses none of the features of newer servers that docs/migration.md lists.",
    ),
    (
        "modules",
        data::modules,
        "Make sure that no program uses a module other than JSON, Bloom filters and search.",
    ),
    (
        "indexes",
        data::indexes,
        "After the copy, compare FT._LIST on both sides.",
    ),
    (
        "functions",
        data::functions,
        "After the copy, compare FUNCTION LIST on both sides.",
    ),
    (
        "options",
        usage::options,
        "Check again while clients work, or compare their options with docs/compatibility.md.",
    ),
    (
        "commands",
        usage::commands,
        "Compare the commands of your programs with docs/compatibility.md.",
    ),
    (
        "eviction",
        settings::eviction,
        "Compare maxmemory and maxmemory-policy on both sides.",
    ),
    (
        "size",
        settings::size,
        "Make sure that each node has room for the source's data.",
    ),
    (
        "backlog",
        settings::backlog,
        "Make sure that repl-backlog-size on the source holds some minutes of writes.",
    ),
    (
        "events",
        settings::events,
        "Compare notify-keyspace-events on both sides.",
    ),
    (
        "users",
        settings::users,
        "Give masteruser +acl|list. Or create the source's users here, and add SKIP-USERS to RAFT.SWITCH.",
    ),
];

struct Check<'a> {
    shared: &'a Shared,
    source: SourceConnection<'a>,
    /// The source's INFO at the start.
    info: SourceResult<Arc<Info>>,
    sample: Duration,
    /// The number of masters if a whole Redis Cluster is copied, or else 0.
    masters: u64,
    /// Whether the sample of types has covered all keys of the source.
    saw_all_keys: bool,
    /// How many keys of that sample need each feature of a newer server.
    newer_keys: BTreeMap<NewerFeature, u64>,
    report: CheckReport,
}

impl<'a> Check<'a> {
    fn open(
        shared: &'a Shared,
        Address { host, port }: &'a Address,
        sample: Duration,
        is_wanted: &'a (dyn Fn() -> bool + Sync),
    ) -> SourceResult<Self> {
        let address = (host.as_str(), *port as u16);
        let mut source = SourceConnection::open(shared, address, TIME_LIMIT + sample, is_wanted)?;
        Ok(Self {
            shared,
            info: source.info(&["INFO"]).map(Arc::new),
            source,
            sample,
            masters: 0,
            saw_all_keys: false,
            newer_keys: BTreeMap::new(),
            report: CheckReport::default(),
        })
    }

    fn run(mut self) -> CheckReport {
        for (subject, step, advice) in STEPS {
            self.report.turn_to(subject);
            if let Err(why) = step(&mut self) {
                self.report.unchecked(why.to_string(), *advice);
            }
        }
        self.report
    }

    /// The bytes that each node here gets, if the source (or each of its masters) has `bytes`.
    fn for_each_node(&self, bytes: u64) -> u64 {
        let root = self.shared.regions.root();
        let (nodes, masters) = (root.status().nodes.max(1) as u64, self.masters.max(1));
        let copies = match root.shard().map().replicas {
            0 => nodes,
            replicas => nodes.min(replicas.into()),
        };
        bytes.saturating_mul((masters * copies).div_ceil(nodes))
    }

    fn info(&self) -> SourceResult<Arc<Info>> {
        self.info.clone()
    }

    /// The level that decides which commands exist here.
    fn level(&self) -> Level {
        self.shared.regions.root().level().max(level::PREVIOUS)
    }

    /// The value of a directive on this node, as CONFIG GET returns it.
    fn own_setting(&self, name: &str) -> String {
        let found = self.shared.store.config.get(&[name], |_| false).pop();
        found.map(|(_, value)| value).unwrap_or_default()
    }
}

/// The arguments of the command.
struct CheckRequest {
    address: Address,
    sample: Duration,
}

/// RAFT.SOURCE CHECK host port [SAMPLE seconds] [TEXT]
pub(super) async fn source(call: AdminCall) -> CommandResult<BytesMut> {
    let (order, form) = parse(&mut Args::new(&call.slices()))?;
    // The check sends `masterauth` to any address.
    users::confirm_caller(&call).await?;
    let turn = TURN.try_acquire().map_err(|_| {
        CommandError::reply(
            "ERR this node is already checking a source: wait until that has finished",
        )
    })?;
    let shared = Arc::clone(&call.shared);
    let checked = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        run(&shared, &order)
    });
    let report = checked.await.map_err(|error| {
        CommandError::reply(format!("ERR the check was interrupted: {error}"))
    })??;
    text_reply(&call, form, &report.to_string())
}

fn parse(args: &mut Args<'_>) -> CommandResult<(CheckRequest, ReplyFormat)> {
    if !args.flag("CHECK") {
        return Err(CommandError::SYNTAX);
    }
    let host = args.bytes()?;
    if host.is_empty() || !host.iter().all(u8::is_ascii_graphic) {
        return Err(CommandError::reply("ERR Invalid host"));
    }
    let port = args.int().ok().and_then(|it| u16::try_from(it).ok());
    let port = port.ok_or_else(|| {
        CommandError::reply("ERR Invalid port: give the host and the port as two words")
    })?;
    let seconds = match args.flag("SAMPLE") {
        true => u64::try_from(args.int()?).unwrap_or(u64::MAX),
        false => SAMPLE_SECONDS,
    };
    if seconds > MAX_SAMPLE_SECONDS {
        return Err(CommandError::reply(format!(
            "ERR SAMPLE takes 0 to {MAX_SAMPLE_SECONDS} seconds"
        )));
    }
    let form = ReplyFormat::asked(args);
    args.finish()?;
    let order = CheckRequest {
        address: Address {
            host: String::from_utf8_lossy(host).into_owned(),
            port: port.into(),
        },
        sample: Duration::from_secs(seconds),
    };
    Ok((order, form))
}

fn run(shared: &Shared, order: &CheckRequest) -> CommandResult<CheckReport> {
    let is_wanted = || *shared.store.stop.borrow() == StopMode::No;
    let mut check = Check::open(shared, &order.address, order.sample, &is_wanted)
        .map_err(|why| CommandError::reply(format!("ERR {why}")))?;
    if let Ok(info) = &check.info {
        server::refuse_sentinel(info)?;
    }
    let masters = server::masters(&mut check, &order.address);
    if masters.is_empty() {
        return Ok(check.run());
    }
    let check_master = |address: &Address| {
        let report = match Check::open(shared, address, order.sample, &is_wanted) {
            Ok(check) => Check {
                masters: masters.len() as u64,
                ..check
            }
            .run(),
            Err(why) => {
                let mut report = CheckReport::default();
                report.turn_to("mode");
                report.obstacle(why.to_string(), "Every node here must reach each master at the address that CLUSTER NODES shows.");
                report
            }
        };
        (
            format!("{} {}", connection::shown(&address.host), address.port),
            report,
        )
    };
    let mut reports = Vec::new();
    for some in masters.chunks(MASTERS_AT_ONCE) {
        std::thread::scope(|scope| {
            let threads: Vec<_> = some
                .iter()
                .map(|it| scope.spawn(|| check_master(it)))
                .collect();
            let joined = threads.into_iter().map(|thread| thread.join());
            reports.extend(joined.map(|it| it.unwrap_or_else(|panic| resume_unwind(panic))));
        });
    }
    Ok(CheckReport::of_several(&reports))
}
