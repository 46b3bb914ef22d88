//! The limit on open files and sockets (`ulimit -n`), and how it is divided.
//!
//! An engine opens tables on demand, and the node stops if that fails. So clients never get the last descriptors. The limit is raised to
//! the total need if the system allows it. Otherwise `maxclients` is lowered, as in Redis. The engines reopen closed tables, so they can
//! work with fewer descriptors. They get a third of a small limit.

use std::sync::Once;

use crate::config::{Config, Settings};

/// Descriptors besides clients and tables: unauthenticated connections to the peer port (64), scrapers (16), seven for the links to each of
/// ten nodes, and journals, locks, listeners, the log, and files that are imported, written or sent (42).
const OTHERS: u64 = 192;

/// The descriptors that the runtime of an I/O thread opens.
const PER_IO_THREAD: u64 = 4;

/// The upper and lower bound on open tables. A read that merges all levels has a few dozen open at once.
const MOST_TABLES: u64 = 1856;
const LEAST_TABLES: u64 = 64;

/// If the limit is too low for everything, tables get the available descriptors divided by this.
const PART_OF_TABLES: u64 = 3;

/// Clients get at least the limit divided by this, however low it is: a node with little data needs few other descriptors.
const PART_OF_CLIENTS: u64 = 8;

/// A further Region's descriptors besides tables: its engine's journal and lock, and files that are being written or sent.
const PER_REGION: u64 = 8;
/// Tables that a Region holds open at least.
const LEAST_TABLES_PER_REGION: usize = 24;

fn others(settings: &Settings) -> u64 {
    OTHERS + PER_IO_THREAD * settings.io_thread_count() as u64
}

/// Raises the limit as far as `maxclients` needs. If that fails, lowers `maxclients` to fit, and logs a warning.
pub fn fit(config: &Config) {
    let settings = config.snapshot();
    let others = others(&settings);
    let wanted = settings.maxclients + others + MOST_TABLES;
    let limit = raise_to(wanted);
    let clients = clients_within(limit, settings.maxclients, others);
    if clients == settings.maxclients {
        return;
    }
    tracing::warn!(
        "maxclients is lowered from {} to {clients}: this process can open only {limit} files and sockets, and needs some for the \
         data. Raise the limit to {wanted} with ulimit -n, or LimitNOFILE of systemd",
        settings.maxclients
    );
    if let Err(error) = config.set(&[("maxclients", &clients.to_string())]) {
        tracing::error!("cannot lower maxclients: {error}");
    }
}

/// How many clients there may be within `limit`.
fn clients_within(limit: u64, maxclients: u64, others: u64) -> u64 {
    let room = limit.saturating_sub(others);
    let tables = (room / PART_OF_TABLES).clamp(LEAST_TABLES, MOST_TABLES);
    room.saturating_sub(tables)
        .max(limit / PART_OF_CLIENTS)
        .clamp(1, maxclients)
}

/// How many tables the engines may hold open, with these settings.
pub fn for_tables(settings: &Settings) -> u64 {
    let taken = settings.maxclients + others(settings);
    raise_to(0)
        .saturating_sub(taken)
        .clamp(LEAST_TABLES, MOST_TABLES)
}

/// How many of `tables` the engine of one of `regions` may hold open.
///
/// An engine keeps its number until the next start, so a Root that started alone keeps all tables. The limit is raised to match.
pub fn for_region(settings: &Settings, tables: usize, regions: usize) -> usize {
    static TOO_LOW: Once = Once::new();
    if regions == 1 {
        return tables;
    }
    let part = (tables / regions).max(LEAST_TABLES_PER_REGION);
    let wanted = settings.maxclients
        + others(settings)
        + MOST_TABLES
        + (part as u64 + PER_REGION) * (regions as u64 - 1);
    let limit = raise_to(wanted);
    if limit < wanted {
        TOO_LOW.call_once(|| tracing::warn!(
                "this process can open only {limit} files and sockets, which may be too few for {regions} Regions and maxclients. \
                 Raise the limit to {wanted} with ulimit -n, or LimitNOFILE of systemd"));
    }
    part
}

/// Lets CONFIG SET raise `maxclients` as far as the limit can be raised. The engines keep their descriptors.
pub fn enforce_maxclients(config: &Config) {
    let settings = config.snapshot();
    let at_start = settings.maxclients;
    let taken = others(&settings) + for_tables(&settings);
    config.check_with("maxclients", move |settings| {
        let clients = settings.maxclients;
        if clients <= at_start {
            return Ok(());
        }
        let limit = raise_to(clients + taken);
        if limit >= clients + taken {
            return Ok(());
        }
        Err(format!(
            "The operating system is not able to handle the specified number of clients, try with {}",
            limit.saturating_sub(taken).max(at_start)
        ))
    });
}

/// Raises the limit to `wanted` if it is lower, as far as the system allows. Returns the resulting limit.
#[expect(
    unsafe_code,
    reason = "getrlimit and setrlimit have no safe form in the standard library"
)]
fn raise_to(wanted: u64) -> u64 {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: `limit` is a valid rlimit that the call fills.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } != 0 {
        return u64::MAX;
    }
    let mut raised = libc::rlimit {
        rlim_cur: wanted.min(limit.rlim_max),
        rlim_max: limit.rlim_max,
    };
    while raised.rlim_cur > limit.rlim_cur {
        // SAFETY: `raised` is a valid rlimit; raising the soft limit up to the hard one needs no privilege.
        if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const raised) } == 0 {
            return raised.rlim_cur;
        }
        // macOS may allow less than its hard limit says.
        raised.rlim_cur -= raised.rlim_cur.div_ceil(16);
    }
    limit.rlim_cur
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_file_descriptors_are_reserved_from_clients() {
        let others = OTHERS + 2 * PER_IO_THREAD;
        for (limit, maxclients, clients) in [
            (1 << 20, 10_000, 10_000),
            (12_056, 10_000, 10_000),
            (12_055, 10_000, 9_999),
            (4_096, 10_000, 2_598),
            (1_024, 10_000, 550),
            (1_024, 100, 100),
            (256, 10_000, 32),
            (4, 10_000, 1),
        ] {
            assert_eq!(
                clients_within(limit, maxclients, others),
                clients,
                "{limit}"
            );
        }
    }

    #[test]
    fn more_clients_than_the_system_allows_are_refused_at_run_time() {
        let config = Config::default();
        enforce_maxclients(&config);
        config.set(&[("maxclients", "1")]).expect("fewer");
        let error = config.set(&[("maxclients", "4294967295")]);
        let text = error.expect_err("refused").to_string();
        assert!(text.contains("try with "), "{text}");
    }
}
