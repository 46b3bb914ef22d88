//! Keeps a copy of a cluster from writing into the series of its original.
//!
//! A copy has the last saved entry in its log too, so at first both can continue the series. Therefore each leader writes its term into the
//! object `claim` before it saves anything, and every node reads that object before it saves. Within one cluster, a term has one leader, and
//! no claim has a later term than the log. A claim that breaks this was written by another cluster.
//!
//! Nobody can tell which of the two is the original. A leader that loses its claim *ends* the series at the last moment that it certainly
//! saved alone, and a restore stops there. Each side then begins a new series, and keeps the earlier ones as
//! [disputed](super::lineage::dispute_all).
//!
//! The previous writer notices the loss only at its next save. Until then, a process that may be a copy does not prune.
//!
//! That works only while both clusters run. [`origin`] notices a copy whose original is stopped.
//!
//! Only a missing object is no claim. A damaged one may have ended the series, so the leader leaves both as they are.

pub(super) mod origin;

use std::time::Duration;

use node::services::Shared;
use storage::ids::Term;
use storage::proto::backup::Claim;

use self::origin::Origin;
use super::log::RegionLog;
use super::place::SeriesPosition;
use super::repository::{Damaged, KeyId, MissingKey};
use super::series::Series;
use super::{describe, lineage, survey};

/// Whether a node may write into a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// It may.
    Granted,
    /// It has just claimed the series. The previous writer may have moved the head until now.
    JustClaimed,
    /// Not now: this node's view of its cluster may be out of date.
    Denied,
    /// Never again: another cluster writes it.
    Lost,
}

/// What this process knows about its own claims. It outlives failures of the storage.
#[derive(Debug)]
pub(super) struct Claimant {
    /// The series in which it has last found its own claim, and until when the series was saved then.
    held: Option<(String, u64)>,
    /// It has followed another leader. So the previous writer belongs to this cluster, or that leader has delayed the pruning already.
    pub(super) has_followed: bool,
    /// The key with which it has last written a claim.
    key: Option<KeyId>,
    pub(super) origin: Origin,
}

impl Claimant {
    pub(super) fn new(shared: &Shared) -> Self {
        Self {
            held: None,
            has_followed: false,
            key: None,
            origin: Origin::examine(shared),
        }
    }

    /// For a node that does not lead, and knows of `term`.
    pub(super) fn as_follower(series: &Series<'_>, term: Term) -> anyhow::Result<Access> {
        let claim = match series.claim() {
            // The leader deals with these.
            Err(error) if error.is::<Damaged>() || error.is::<MissingKey>() => {
                return Ok(Access::Denied);
            }
            claim => claim?,
        };
        Ok(match claim.ended_ms == 0 && claim.term <= term.get() {
            true => Access::Granted,
            false => Access::Denied,
        })
    }

    /// For the leader of `term`. A previous writer that is still running saves again within `notice`.
    pub(super) fn as_leader(
        &mut self,
        shared: &Shared,
        place: &SeriesPosition<'_>,
        term: Term,
        notice: Duration,
    ) -> anyhow::Result<Access> {
        let series = &place.series;
        if lineage::is_disputed(&lineage::known(shared), &series.name) {
            return Ok(Access::Lost);
        }
        let claim = match series.claim() {
            // The key is retired. The head is readable, so the series was written with a later key, and has not ended.
            Err(error) if error.is::<MissingKey>() => series.head().map(|_| Claim::default())?,
            Err(error) if error.is::<Damaged>() => {
                survey::note_damage(shared, &describe(&error));
                lineage::dispute_all(shared);
                return Ok(Access::Lost);
            }
            claim => claim?,
        };
        if claim.ended_ms > 0 {
            return self.give_up(shared, series, claim);
        }
        if claim.term == term.get() && claim.writer == shared.store.run_id {
            // A later claimant finds the stored head, and the objects of the Root's log.
            let seen = if place.head.regions.is_empty() {
                &place.head
            } else {
                &place.stored
            };
            self.held = Some((series.name.clone(), seen.until_ms));
            // A restore needs the claim, so it must not keep an old key in use.
            if self.key != series.repository.current_key()? {
                self.put(series, &claim)?;
            }
            return Ok(Access::Granted);
        }
        if claim.term >= term.get() {
            let root = shared.regions.root();
            root.barrier().wait()?;
            let newest = RegionLog::root(shared).log_status().applied_term;
            return match claim.term > term.get() && claim.term <= newest {
                true => Ok(Access::Denied),
                false => self.give_up(shared, series, claim),
            };
        }
        let has_no_rival = self.has_followed
            || self
                .held
                .as_ref()
                .is_some_and(|(name, _)| *name == series.name)
            || claim.term > 0 && claim.writer.is_empty()
            || place.stored.entry_hash == 0;
        let delayed_ms = shared.store.time.unix_now_ms() + notice.as_millis() as u64;
        self.put(
            series,
            &Claim {
                term: term.get(),
                writer: shared.store.run_id.clone(),
                prune_from_ms: (claim.prune_from_ms).max(if has_no_rival { 0 } else { delayed_ms }),
                ended_ms: 0,
            },
        )?;
        Ok(Access::JustClaimed)
    }

    fn put(&mut self, series: &Series<'_>, claim: &Claim) -> anyhow::Result<()> {
        let key = series.repository.current_key()?;
        series.put_claim(claim)?;
        self.key = key;
        Ok(())
    }

    /// Tells the next writer that this process has stopped, if it has the claim.
    pub(super) fn release(shared: &Shared, series: &Series<'_>) -> anyhow::Result<()> {
        let claim = series.claim()?;
        if claim.ended_ms > 0 || claim.writer != shared.store.run_id {
            return Ok(());
        }
        series.put_claim(&Claim {
            writer: String::new(),
            ..claim
        })
    }

    fn give_up(
        &mut self,
        shared: &Shared,
        series: &Series<'_>,
        claim: Claim,
    ) -> anyhow::Result<Access> {
        if let Some((name, until_ms)) = &self.held
            && *name == series.name
            && claim.ended_ms == 0
        {
            series.put_claim(&Claim {
                ended_ms: (*until_ms).max(1),
                ..claim
            })?;
        }
        tracing::error!(
            "backup: another cluster with the same data writes into the series {}, so this one begins a new series. Give the copy a \
             backup-url of its own",
            series.name
        );
        lineage::dispute_all(shared);
        Ok(Access::Lost)
    }
}

/// Whether old objects may be deleted now.
pub(super) fn allows_pruning(shared: &Shared, series: &Series<'_>) -> anyhow::Result<bool> {
    let claim = series.claim()?;
    Ok(claim.ended_ms == 0
        && claim.prune_from_ms <= shared.store.time.unix_now_ms()
        && !lineage::is_disputed(&lineage::known(shared), &series.name))
}
