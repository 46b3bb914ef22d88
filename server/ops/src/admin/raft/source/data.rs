//! Checks that this cluster can hold the source's data: its databases, key types, search indexes and functions.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base::config::series;
use keyspace::rdb::{self, NewerFeature};
use keyspace::types::Kind;
use keyspace::types::bloom::BloomPlan;
use resp::Frame;
use storage::ids::DB_COUNT;
use storage::level;
use storage::proto::store::JsonModule;

use super::Check;
use super::connection::{Info, SourceError, SourceResult, count, part, shown};
use super::report::listed;
use super::server::major_version;
use super::support::SupportCheck;
use crate::transfer::replicaof::indexes::{Ask, SearchCopy};

/// The most keys whose type is sampled, over all databases. SCAN returns keys in hash order, so the sample is fair.
const MAX_KEYS: u64 = 10_000;

/// Keys per SCAN. The source serves its other clients between two SCANs.
const SCAN_COUNT: u64 = 100;

/// Key sampling ends after this time, so that a distant source leaves time for the other steps.
const SCAN_LIMIT: Duration = Duration::from_secs(10);

/// Valkey lists its scripting engine as a module.
const LUA_MODULE: &str = "lua";

/// The JSON modules of Redis and Valkey.
const JSON_MODULES: [&str; 2] = ["ReJSON", "json"];

/// The search module of Redis and Valkey.
const SEARCH_MODULE: &str = "search";

/// The Bloom filter module of Redis and Valkey.
const BLOOM_MODULE: &str = "bf";

/// The time series module of Redis.
const SERIES_MODULE: &str = "timeseries";

/// The modules that exist here in full.
const PAGED_MODULES: [&str; 3] = [BLOOM_MODULE, SERIES_MODULE, "vectorset"];

/// Maps a reply of the source's TYPE to TinyKV's type.
fn kind_of(name: &str) -> Option<Kind> {
    // A compressed bitmap is loaded as a string.
    let name = if name == "bitmap" { "string" } else { name };
    Kind::ALL.into_iter().find(|kind| {
        kind.name() == name || kind.module_types().iter().any(|it| it.to_string() == name)
    })
}

/// The non-empty databases, each with its number of keys.
fn keyspace(info: &Info) -> Vec<(u64, u64)> {
    let databases = info.fields().filter_map(|(name, value)| {
        Some((name.strip_prefix("db")?.parse().ok()?, count(value, "keys")))
    });
    databases.filter(|(_, keys)| *keys > 0).collect()
}

/// How many databases this node has.
pub(super) fn own_databases(check: &Check<'_>) -> u64 {
    if check.shared.store.cluster_enabled {
        return 1;
    }
    let configured = check.own_setting("databases").parse();
    configured.unwrap_or(DB_COUNT.into())
}

pub(super) fn databases(check: &mut Check<'_>) -> SourceResult<()> {
    let (used, own) = (keyspace(&*check.info()?), own_databases(check));
    let beyond = used.iter().filter(|(db, _)| *db >= own);
    match listed(beyond.map(|(db, _)| db.to_string())).as_str() {
        "" => {
            let keys = used.iter().fold(0, |sum, (_, keys)| keys.saturating_add(sum));
            let text = format!("keys: {keys}, databases in use: {}", used.len());
            check.report.fine(text);
        }
        beyond if check.shared.store.cluster_enabled => check.report.obstacle(
            format!("with cluster-enabled, clients reach only database 0, and the source has keys in {beyond}"),
            "Move those keys to database 0. Or start the nodes without cluster-enabled, and use plain clients.",
        ),
        beyond => check.report.obstacle(
            format!("this cluster has {own} databases, and the source has keys in {beyond}"),
            format!("Move those keys to a database below {own} (SWAPDB, MOVE), and change their clients."),
        ),
    }
    Ok(())
}

pub(super) fn types(check: &mut Check<'_>) -> SourceResult<()> {
    let used = keyspace(&*check.info()?);
    let share = MAX_KEYS / used.len().max(1) as u64;
    let limit = SCAN_LIMIT / used.len().max(1) as u32;
    let (mut types, mut is_whole) = (BTreeMap::new(), true);
    for (db, _) in used {
        // A new connection is in database 0, and a Redis Cluster or a proxy may refuse SELECT.
        if db > 0 {
            check.source.ask(&["SELECT", &db.to_string()])?;
        }
        is_whole &= count_types(check, share, limit, &mut types)?;
    }
    check.saw_all_keys = is_whole;
    let seen: u64 = types.values().sum();
    let of = match is_whole {
        true => format!("all {seen} keys"),
        false => format!("a sample of {seen} keys"),
    };
    let (known, foreign): (Vec<_>, Vec<_>) = types.iter().partition(|it| kind_of(it.0).is_some());
    let counted = |types: &[(&String, &u64)]| {
        listed(types.iter().map(|(name, keys)| format!("{name} ({keys})")))
    };
    if !foreign.is_empty() {
        check.report.obstacle(
            format!("TinyKV does not support these types, found in {of}: {}", counted(&foreign)),
            "Find those keys with SCAN 0 TYPE and the type's name. Delete them, or store their data in another type.",
        );
    } else if seen == 0 && is_whole {
        check.report.fine("the source has no keys");
    } else {
        let text = format!("{of}: {}", counted(&known));
        check.report.otherwise_fine(text);
    }
    Ok(())
}

/// Samples about `most` keys of the selected database, and counts their types in `types`. True if it has seen all keys.
fn count_types(
    check: &mut Check<'_>,
    most: u64,
    limit: Duration,
    types: &mut BTreeMap<String, u64>,
) -> SourceResult<bool> {
    let (started, mut cursor) = (Instant::now(), "0".to_owned());
    for _ in 0..most.div_ceil(SCAN_COUNT) {
        let reply = check
            .source
            .list(&["SCAN", &cursor, "COUNT", &SCAN_COUNT.to_string()])?;
        let [Frame::Bulk(next), Frame::Array(keys)] = &reply[..] else {
            return Err(SourceError::unexpected_reply("SCAN"));
        };
        let keys = keys.iter().filter_map(Frame::as_bytes);
        let questions: Vec<_> = keys.map(|key| vec![b"TYPE", key]).collect();
        for reply in check.source.ask_all(&questions)? {
            let Some(name) = reply.as_str().filter(|name| *name != "none") else {
                continue;
            };
            *types.entry(shown(name)).or_default() += 1;
            if let Some(feature) = NewerFeature::of_type(name) {
                *check.newer_keys.entry(feature).or_default() += 1;
            }
        }
        cursor = String::from_utf8_lossy(next).into_owned();
        if cursor == "0" || started.elapsed() >= limit {
            break;
        }
    }
    Ok(cursor == "0")
}

fn module_names(check: &mut Check<'_>) -> SourceResult<Vec<String>> {
    let why = match check.source.list(&["MODULE", "LIST"]) {
        Ok(modules) => {
            let names = modules.iter().map(|it| it.as_slice()?.get(1)?.as_str());
            return Ok(names.map(|name| shown(name.unwrap_or("?"))).collect());
        }
        Err(why) => why,
    };
    // Hosted services forbid MODULE. From Redis 6 on, INFO lists the modules too.
    let info = check.info().map_err(|_| why.clone())?;
    if !info.has_section("Modules") {
        return Err(why);
    }
    let modules = info.fields().filter(|(name, _)| *name == "module");
    Ok(modules
        .filter_map(|(_, it)| part(it, "name"))
        .map(shown)
        .collect())
}

pub(super) fn modules(check: &mut Check<'_>) -> SourceResult<()> {
    let mut names = module_names(check)?;
    names.retain(|name| name != LUA_MODULE);
    module_defaults(check, &names);
    if names
        .iter()
        .any(|name| JSON_MODULES.contains(&name.as_str()))
    {
        json_rules(check);
    }
    // Search has a step of its own.
    let is_whole = |name: &str| {
        name == SEARCH_MODULE || JSON_MODULES.contains(&name) || PAGED_MODULES.contains(&name)
    };
    let lacking = names.iter().filter(|name| !is_whole(name));
    match listed(lacking.cloned()).as_str() {
        "" if names.is_empty() => check.report.fine("none"),
        "" => check.report.otherwise_fine("only those that exist here"),
        lacking if check.saw_all_keys => check.report.otherwise_fine(format!(
            "the source has modules that are missing here: {lacking}. That matters only if such types or commands are listed here"
        )),
        lacking => check.report.warning(
            format!("the source has modules that are missing here: {lacking}. Such keys may lie outside the sample"),
            "Make sure that no program uses it. The copy stops at the first such key.",
        ),
    }
    Ok(())
}

/// A JSON write depends on its document, so no sample shows that the link can follow it.
fn json_rules(check: &mut Check<'_>) {
    let module = check.info().ok().and_then(|info| {
        let mut modules = info.fields().filter(|(name, _)| *name == "module");
        modules.find_map(|(_, line)| JsonModule::of_info(line))
    });
    let text = match module {
        None => {
            "INFO does not name the module for JSON, so the link guesses its rules from the server's version"
        }
        Some(JsonModule::VALKEY) => {
            "this check cannot vouch for Valkey's JSON. The link follows its rules, and stops at rare paths and at numbers of more than \
             17 digits. After the switch, filters, JSON.SET, DEL, CLEAR and ARRTRIM follow Redis 8.8"
        }
        Some(module) if module.keeps_empty_root() => {
            "this check cannot vouch for Redis Stack's JSON. The link follows its rules, and stops at paths that it gets wrong. \
             After the switch, JSON.DEL of the root's last child deletes the key"
        }
        Some(_) => {
            return check.report.fine("JSON exists here. Not checked: rare paths stop the link, and floats keep digits that Redis drops");
        }
    };
    check.report.warning(
        text,
        "Compare your programs with \"Copies of other servers\" in docs/json.md.",
    );
}

/// Redis replicates BF.ADD and TS.ADD verbatim, so a new key gets the executing server's defaults.
fn module_defaults(check: &mut Check<'_>, modules: &[String]) {
    let own = BloomPlan::DEFAULT;
    let of_filters = format!(
        "bf-error-rate={} bf-initial-size={} bf-expansion-factor={} \
         cf-bucket-size=2 cf-initial-size=1024 cf-max-iterations=20 cf-expansion-factor=1 cf-max-expansions=32",
        own.error_rate, own.capacity, own.expansion
    );
    let settings = check.shared.store.config.snapshot();
    let of_series = series::ROWS
        .iter()
        .map(|row| format!("{}={}", row.name, row.kind.get(&settings)));
    let of_series = Vec::from_iter(of_series).join(" ");
    for (module, what, defaults, advice) in [
        (
            BLOOM_MODULE,
            "filters",
            &*of_filters,
            "Create filters with BF.RESERVE or CF.RESERVE, and give all options",
        ),
        (
            SERIES_MODULE,
            "time series",
            &of_series,
            "Set these directives here before the copy begins",
        ),
    ] {
        if !modules.iter().any(|name| name == module) {
            continue;
        }
        let mut is_reported = false;
        let differing = listed(defaults.split(' ').filter_map(|default| {
            let (name, own) = default.split_once('=')?;
            let reply = check.source.list(&["CONFIG", "GET", name]).ok()?;
            let theirs = reply.get(1)?.as_str();
            is_reported = true;
            let theirs = theirs.filter(|it| !it.is_empty() || name == "ts-compaction-policy")?;
            let is_same =
                theirs == own || theirs.parse::<f64>().is_ok_and(|it| own.parse() == Ok(it));
            let [theirs, own] = [theirs, own].map(|it| if it.is_empty() { "none" } else { it });
            (!is_same).then(|| format!("{name} {} (here {own})", shown(theirs)))
        }));
        if !differing.is_empty() {
            check.report.warning(
                format!("the source has other defaults for {what}: {differing}"),
                format!("Keys that rely on them differ here, also during the copy. {advice}."),
            );
        }
        // The module of Redis Stack has no directives. Other defaults for series change or drop samples, often without an error.
        if !is_reported && module == SERIES_MODULE {
            check.report.warning(
                "the source does not report its defaults for time series",
                "Look at the arguments of its loadmodule line, and set the same ts-* directives here before the copy begins.",
            );
        }
    }
}

pub(super) fn indexes(check: &mut Check<'_>) -> SourceResult<()> {
    if let Err(error) = check.source.ask(&["FT._LIST"]) {
        // An ACL may refuse a command before the server looks it up.
        let lacks_search = matches!(error, SourceError::Unknown(_))
            || module_names(check).is_ok_and(|it| !it.iter().any(|name| name == SEARCH_MODULE));
        if !lacks_search {
            return Err(error);
        }
        check.report.fine("none");
        return Ok(());
    }
    let settings = check.shared.store.config.snapshot();
    let ask: Ask<'_> = &mut |command| match check.source.ask_all(&[command.to_vec()]) {
        Err(error @ SourceError::Other(_)) => Err(error.into()),
        replies => Ok(replies.ok().and_then(|mut it| it.pop())),
    };
    let copy = SearchCopy::of(ask, &settings, check.masters > 0)
        .map_err(|error| SourceError::Other(error.to_string()))?;
    if copy.indexes > 0 {
        check.report.fine(copy.summary());
    }
    for (gap, names) in copy.gaps {
        let (text, advice) = gap.text_and_advice();
        let text = format!("{text}: {}", listed(names));
        match gap.is_obstacle() {
            true => check.report.obstacle(text, advice),
            false => check.report.warning(text, advice),
        }
    }
    check.report.otherwise_fine("none");
    Ok(())
}

pub(super) fn functions(check: &mut Check<'_>) -> SourceResult<()> {
    let major = check.info().and_then(|info| major_version(&info));
    if major.is_ok_and(|major| major < 7) {
        check.report.fine("none");
        return Ok(());
    }
    let payload = check.source.ask(&["FUNCTION", "DUMP"])?;
    let libraries = rdb::restore_functions(payload.as_bytes().unwrap_or_default(), level::NEWEST)
        .map_err(|_| SourceError::unexpected_reply("FUNCTION DUMP"))?;
    let (support, mut refused) = (SupportCheck::new(check.shared)?, Vec::new());
    for code in &libraries {
        check.source.has_time()?;
        if !support.loads(code)? {
            refused.push(library_name(code));
        }
    }
    match refused.is_empty() {
        true if libraries.is_empty() => check.report.fine("none"),
        true => check.report.fine(format!("libraries that load here: {}", libraries.len())),
        false => check.report.obstacle(
            format!("libraries that do not load here: {}", listed(refused)),
            "Send their code to this cluster with FUNCTION LOAD to see the error. Change them on the source, or delete them there.",
        ),
    }
    Ok(())
}

/// Reads the name from a first line such as `#!lua name=shop`.
fn library_name(code: &[u8]) -> String {
    let code = String::from_utf8_lossy(code);
    let mut words = code.lines().next().unwrap_or_default().split_whitespace();
    shown(
        words
            .find_map(|word| word.strip_prefix("name="))
            .unwrap_or("?"),
    )
}
