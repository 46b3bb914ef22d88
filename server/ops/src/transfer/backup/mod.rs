//! Backups while serving, from which any moment can be restored.
//!
//! A *backup* holds the records of one checkpoint, as far as they differ from the backup before. The leader also saves every entry of the
//! log. Entries carry their time and are executed deterministically, so a backup and the entries after it give every later state.
//!
//! A *series* is a history without a hole. A new one begins when no member's log continues what was saved. Objects below `backup-url`:
//!
//! | object | content |
//! |---|---|
//! | SERIES`/head` | `Head`: how far the log is saved. A node replaces it at most once a second, so the log may reach further |
//! | SERIES`/claim` | `Claim`: which leader writes the series. Replaced at each election |
//! | SERIES`/lineage` | `Lineage`: which series its cluster has written. Replaced when a node knows more, and with each backup |
//! | SERIES`/log/`FIRST`-`LAST | the data of these entries; empty for a change of members. Objects may overlap |
//! | SERIES`/backups/`TIME`-`INDEX | `Manifest`, written when all its parts have been read back |
//! | SERIES`/parts/`TIME`-`INDEX`.`N | records as key and value, or a key alone for a deleted one |
//! | SERIES`/parts/`TIME`-`INDEX`-`REGION`.`N | the records of a Region besides the Root. One manifest names the layers of all |
//! | SERIES`/regions/`REGION`/`FIRST`-`LAST | the log of such a Region |
//! | SERIES`/running/`TIME`-`NODE | empty; present while that node makes a backup |
//! | SERIES`/cuts/`TIME | `Cut`, written when its entries are saved. While there are several Regions, only these moments can be restored |
//!
//! Messages are in `storage/proto/backup.proto`. Entries and records are framed by [`state_machine::framing`], objects by `repository`.
//!
//! | module | what it does |
//! |---|---|
//! | `repository` | objects in a directory or in S3 |
//! | `series` | their names, and which of them are kept |
//! | `layers` | writes and merges the records of backups |
//! | `lineage`, `survey` | which series are this cluster's; what the others and the gaps mean for an operator |
//! | `claim` | keeps a copy of the cluster out of its series |
//! | `earlier` | whether an empty node's cluster has backups already |
//! | `threads` | starts and replaces the threads, as the settings ask |
//! | `shipper`, `place` | the thread that saves the log; the end of a series, and how a node's log continues it |
//! | `log`, `layout`, `cutter` | a Region's entries; which Regions there are; one moment of all of them |
//! | `remote_snapshot` | the checkpoint of a Region that this node lacks |
//! | `maker`, `moment`, `pace` | the thread that makes backups; the checkpoints that one holds; its share of the CPU |
//! | [`restore`] | from objects to a data directory |
//! | `task` | `--backup list`, `check` and `export` |

mod claim;
mod cutter;
pub mod earlier;
mod layers;
pub(super) mod layout;
mod lineage;
mod log;
mod maker;
mod moment;
mod pace;
mod place;
mod remote_snapshot;
mod repository;
pub mod restore;
mod series;
mod shipper;
mod survey;
mod task;
mod threads;
pub(crate) mod time;

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use crossbeam_channel::Receiver;
use node::region::failure;
use node::services::Shared;
use storage::ids::{FIRST_REGION, RegionId};
use tokio::sync::oneshot;

use log::RegionLog;
use repository::Repository;
use series::Series;
pub use task::BackupTask;
pub use threads::{BackupThreads, check_location, start};

/// How often the threads check for work.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Makes a backup on this node, leader or not. Returns its time.
pub async fn make_now(shared: &Arc<Shared>) -> anyhow::Result<String> {
    Ok(time::show(on_own_thread(shared, maker::make).await?))
}

/// Lets this cluster delete its disputed series when they expire. Returns how many of them exist.
pub async fn adopt(shared: &Arc<Shared>) -> anyhow::Result<usize> {
    on_own_thread(shared, |shared| {
        let (repository, name) = maker::own_series(shared)?;
        let repository = &repository;
        let current = Series { repository, name };
        survey::check(shared, &current)?;
        ensure_unused(shared, &Series::all(repository)?)?;
        let adopted = lineage::adopt_all(shared);
        let earlier = survey::check(shared, &current)?;
        Ok(earlier
            .iter()
            .filter(|it| adopted.contains(&it.name))
            .count())
    })
    .await
}

/// Fails while another cluster may be writing one of the disputed series: this cluster is then its copy.
fn ensure_unused(shared: &Shared, all: &[Series<'_>]) -> anyhow::Result<()> {
    /// A series that has missed this many uploads has no writer.
    const QUIET_INTERVALS: u64 = 3;
    let quiet_seconds = QUIET_INTERVALS * shared.store.config.load().backup.log_interval_seconds;
    let known = lineage::known(shared);
    for series in all
        .iter()
        .filter(|it| lineage::is_disputed(&known, &it.name))
    {
        ensure!(
            series.head()?.until_ms + quiet_seconds * 1000 <= shared.store.time.unix_now_ms(),
            "the series {} was written in the last {quiet_seconds} s. Try again after that time. If the error remains, this cluster is a \
             copy of one that still runs: give it a backup-url of its own",
            series.name
        );
    }
    Ok(())
}

/// Does blocking work for a command.
async fn on_own_thread<T: Send + 'static>(
    shared: &Arc<Shared>,
    work: fn(&Shared) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    ensure!(
        shared.store.config.load().backup.is_on(),
        "backups are off: set backup-url"
    );
    // Waits for an election, as any command does.
    let caught_up = shared.regions.catch_up().await;
    caught_up.map_err(|failure| anyhow!(failure::text(&failure)))?;
    let (own, (done, made)) = (Arc::clone(shared), oneshot::channel());
    thread::Builder::new()
        .name("backup".into())
        .spawn(move || drop(done.send(work(&own))))?;
    made.await?
}

fn open(shared: &Shared) -> anyhow::Result<Repository> {
    let location = shared.backups.state.lock().location.clone();
    ensure!(location.is_on(), "backups are off: set backup-url");
    Repository::open(&location.url, &location)
}

fn count_keys(shared: &Shared) -> anyhow::Result<u64> {
    let all = RegionLog::others(shared)?
        .into_iter()
        .chain([RegionLog::root(shared)]);
    Ok(all.map(|log| log.log_status().keys).sum())
}

/// The suffix " of Region N" for messages. Empty for the Root: an unsharded cluster shows no Regions.
fn of_region(region: RegionId) -> String {
    match region {
        FIRST_REGION => String::new(),
        _ => format!(" of Region {region}"),
    }
}

/// Waits a moment. False when the node stops.
fn goes_on(stopped: &Receiver<()>) -> bool {
    stopped
        .recv_timeout(POLL_INTERVAL)
        .is_err_and(|error| error.is_timeout())
}

/// For one line of INFO.
fn describe(error: &anyhow::Error) -> String {
    format!("{error:#}").replace(char::is_control, " ")
}
