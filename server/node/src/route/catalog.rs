//! Copies to every Region the state that its entries need besides keys: the Root's catalog, and scripts that EVAL has run elsewhere.
//!
//! A change of the catalog is acknowledged when all Regions have it. If its node dies before, the balancer passes it on.
//!
//! EVAL makes only its own Region keep the script. But client libraries count on EVALSHA after EVAL, for any key, also in a transaction. So
//! a Region gets such a script from another one when it is first needed there. The Root gets it for SCRIPT EXISTS.

use std::collections::HashSet;
use std::sync::Arc;

use base::session::Reads;
use bytes::Bytes;
use commands::script::{self, NamedBy};
use commands::spec::DataHandler;
use futures_util::future::join_all;
use keyspace::dataset::{CatalogSnapshot, Digest};
use parking_lot::RwLock;
use state_machine::{Call, framing};
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::command::Request;
use storage::proto::remote::SyncedCatalog;
use storage::proto::shard::Empty;
use storage::proto::shard::shard_command::Action;

use super::{Regions, RouteResult, Target, ok_if_ended};
use crate::region::Region;
use crate::region::batch::CommandBatch;
use crate::region::failure::Failure;
use crate::rpc::remote::{get_scripts, sync_catalog};

/// [`KeptScripts`] is cleared when it reaches this size.
const MOST_KEPT: usize = 16 << 10;

/// A script that a Region was seen to have. The number rises whenever the Region may have dropped scripts: it is the version of the catalog
/// plus the number of Resets.
type KeptScript = (RegionId, u64, Digest);

/// A cache of the scripts that Regions have. It saves EVALSHA the Region's lock, or a question to its leader.
pub(super) type KeptScripts = RwLock<HashSet<KeptScript>>;

impl Regions {
    /// Runs a command in the Root, and passes the catalog on.
    pub(super) async fn change_catalog(&self, batch: &CommandBatch) -> RouteResult {
        let mut response = self.run_part(batch, Reads::Leader).await?;
        self.pass_change_on().await?;
        // A client of Redis Cluster sends the change to every master, and the first has made it for all.
        if self.store.cluster_enabled
            && let Some(Ok(args)) = framing::iter(&batch.request.commands).next()
            && let Some(reply) =
                script::reply_if_done(&self.root.memory(), &args, &response.replies)
        {
            response.replies = reply;
        }
        Ok(response)
    }

    /// Spreads a change of the catalog. The Root has executed it already, so any failure is reported as an unknown outcome.
    pub(super) async fn pass_change_on(&self) -> Result<(), Failure> {
        self.spread_catalog().await.map_err(|_| Failure::Unknown)
    }

    /// Ready when every Region has all changes of the catalog that were acknowledged before this call.
    pub async fn spread_catalog(&self) -> Result<(), Failure> {
        if !self.is_sharded() {
            return Ok(());
        }
        self.catch_up_in(&self.root).await?;
        self.send_catalog(&self.others_in_use().await?).await
    }

    /// Whether a replica lags behind this node's Root in the catalog or the level.
    pub fn lacks_catalog(&self, region: &Region) -> bool {
        region.shard().catalog() < self.root.shard().catalog() || region.level() < self.root.level()
    }

    /// Sends these Regions this node's version of the catalog, or a newer one.
    pub async fn send_catalog(&self, regions: &[Target]) -> Result<(), Failure> {
        let versions = regions
            .iter()
            .filter_map(|it| Some(it.replica()?.shard().catalog()));
        let oldest = versions.min().unwrap_or(u64::MAX);
        let whole = &self.root.memory().catalog_after(oldest);
        let name = name_of(whole);
        // This command syncs the Root's log, so a power cut cannot undo this version.
        self.propose_idempotent(FIRST_REGION, Action::GetState(Empty {}))
            .await?;
        let send = |target| async move {
            match Target::current_replica(&target) {
                Some(region) if region.shard().catalog() >= oldest => {
                    self.send_catalog_to(region, whole).await
                }
                // Only a replica can tell what it lacks. One that has arrived just now may lack more words.
                _ => self.ask_leader_of(&target, sync_catalog, name).await,
            }
        };
        let sent = join_all(regions.iter().map(|it| self.with_target(it.id(), send))).await;
        // A Region that has ended needs no catalog.
        sent.into_iter().try_for_each(ok_if_ended)
    }

    /// Gives a Region the catalog version that another node has `synced`, or a newer one.
    pub(super) async fn take_catalog(
        &self,
        region: Arc<Region>,
        synced: SyncedCatalog,
    ) -> Result<(), Failure> {
        let version = region.shard().catalog();
        let mut whole = self.root.memory().catalog_after(version);
        if name_of(&whole) != synced {
            self.catch_up_in(&self.root).await?;
            whole = self.root.memory().catalog_after(version);
        }
        if !self.lacks_catalog(&region) {
            Ok(())
        } else if name_of(&whole) == synced {
            // No second sync: the leaders of all Regions are asked at once, and each entry of the Root goes to every node.
            self.send_catalog_to(&region, &whole).await
        } else {
            self.send_catalog(&[Target::Replica(region)]).await
        }
    }

    async fn send_catalog_to(
        &self,
        region: &Arc<Region>,
        whole: &CatalogSnapshot,
    ) -> Result<(), Failure> {
        // If the command has no effect, the Region had a higher version than expected, but still below this one. So the loop ends.
        loop {
            let lacking = region.memory().lacking_of(whole);
            if self
                .propose_idempotent(region.id(), Action::Catalog(lacking))
                .await?
                .took_effect
            {
                return Ok(());
            }
            self.catch_up_in(region).await?;
        }
    }

    /// Whether this node's replica of a Region has a script.
    pub(super) fn has_script(&self, region: &Region, digest: Digest) -> bool {
        let version = region.shard().catalog() + region.memory_only().resets;
        let mark = (region.id(), version, digest);
        if self.kept_scripts.read().contains(&mark) {
            return true;
        }
        let has_it = !sources_in(region, Some(digest)).is_empty();
        if has_it {
            self.note_kept(mark);
        }
        has_it
    }

    fn note_kept(&self, mark: KeptScript) {
        let mut kept = self.kept_scripts.write();
        if kept.len() >= MOST_KEPT {
            kept.clear();
        }
        kept.insert(mark);
    }

    /// Copies to a Region the scripts of a request that only other Regions have.
    pub(super) async fn bring_scripts(
        &self,
        target: &Target,
        request: &Request,
    ) -> Result<(), Failure> {
        let mark = |digest| {
            let root = self.root.shard();
            let version = root.catalog() + root.map().resets_of(target.id());
            (target.id(), version, digest)
        };
        let is_lacked = |digest: &Digest| match target.current_replica() {
            Some(region) => !self.has_script(region, *digest),
            None => !self.kept_scripts.read().contains(&mark(*digest)),
        };
        let mut lacked = HashSet::new();
        for args in framing::iter(&request.commands).flatten() {
            let digests = Call::find(&args).into_iter().flat_map(digests_of);
            lacked.extend(digests.filter(is_lacked));
        }
        let mut has_caught_up = false;
        for digest in lacked {
            let mark = mark(digest);
            if target.current_replica().is_none()
                && !self.sources(target, Some(digest)).await?.is_empty()
            {
                self.note_kept(mark);
                continue;
            }
            // The replicas here may lack the EVAL, or a SCRIPT FLUSH.
            if !std::mem::replace(&mut has_caught_up, true) {
                self.catch_up().await?;
            }
            if is_lacked(&digest)
                && let Some(source) = self.find_script(digest).await
            {
                self.propose_idempotent(target.id(), Action::Script(source))
                    .await?;
            }
        }
        Ok(())
    }

    /// Finds a script's source, in local replicas first. A Region that does not respond is skipped: after NOSCRIPT, clients send EVAL.
    async fn find_script(&self, digest: Digest) -> Option<Bytes> {
        let (here, elsewhere): (Vec<_>, Vec<_>) = self
            .targets()
            .into_iter()
            .partition(|it| it.current_replica().is_some());
        for targets in [here, elsewhere] {
            let found = join_all(targets.iter().map(|it| self.sources(it, Some(digest)))).await;
            if let Some(source) = found.into_iter().flatten().flatten().next() {
                return Some(source);
            }
        }
        None
    }

    /// Returns [`sources_in`] of a Region, from the local replica or from the leader.
    async fn sources(
        &self,
        target: &Target,
        digest: Option<Digest>,
    ) -> Result<Vec<Bytes>, Failure> {
        if let Some(region) = target.current_replica() {
            return Ok(sources_in(region, digest));
        }
        let digest = digest.iter().flatten().copied().collect();
        let scripts = self.ask_leader_of(target, get_scripts, digest).await?;
        scripts.sources.iter().for_each(|it| self.note_script(it));
        Ok(scripts.sources)
    }

    /// Copies to the Root the scripts of a Region that is about to end.
    pub async fn inherit_scripts(&self, id: RegionId) -> Result<(), Failure> {
        let kept = |target| async move { self.sources(&target, None).await };
        for source in self.with_target(id, kept).await? {
            if sources_in(&self.root, Some(script::digest(&source))).is_empty() {
                self.propose_idempotent(FIRST_REGION, Action::Script(source))
                    .await?;
            }
        }
        Ok(())
    }
}

fn name_of(catalog: &CatalogSnapshot) -> SyncedCatalog {
    SyncedCatalog {
        version: catalog.version(),
        level: catalog.level().0,
    }
}

/// The scripts that a command names by their digests, as EVALSHA and SCRIPT EXISTS do.
pub(super) fn digests_of(call: Call<'_>) -> impl Iterator<Item = Digest> {
    let texts = match call.command.handler {
        DataHandler::Program(program) if program.named_by == NamedBy::Digest => &call.args[1..2],
        _ if call.command.traits.finds_scripts => &call.args[2..],
        _ => &[],
    };
    texts.iter().filter_map(|text| script::parse_digest(text))
}

/// The script with a digest, if a replica has it. Without a digest, all that EVAL has left there.
pub(super) fn sources_in(region: &Region, digest: Option<Digest>) -> Vec<Bytes> {
    let dataset = region.memory();
    let programs = dataset.programs();
    match digest {
        Some(digest) => Vec::from_iter(programs.script(&digest).map(|it| it.source.clone())),
        None => Vec::from_iter(programs.cached().map(|(_, source)| source.clone())),
    }
}
