//! Brings every Region what its entries need besides keys: the Root's catalog, and scripts that EVAL has run elsewhere.
//!
//! A change of the catalog is acknowledged when all Regions have it. If its Store dies before, the balancer passes it on.
//!
//! EVAL makes only its own Region keep the script. But client libraries count on EVALSHA after EVAL, for any key, also in a transaction. So
//! a Region gets such a script from this Store's other replicas when it is first needed there.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use commands::script::{self, NamedBy};
use commands::spec::DataHandler;
use futures_util::future::join_all;
use parking_lot::RwLock;
use storage::dataset::Digest;
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::command::Request;
use storage::proto::shard::step::Action;
use storage::proto::shard::{Catalog, Empty};

use super::{Answer, Regions};
use crate::machine::{Call, batch};
use crate::region::Region;
use crate::region::outcome::Failure;
use crate::region::segment::Segment;
use crate::session::Reads;

/// [`KeptScripts`] begins anew beyond this number.
const MOST_KEPT: usize = 16 << 10;

/// Scripts that a Region was seen to have, with the version of its catalog. It saves EVALSHA the Region's lock.
pub(super) type KeptScripts = RwLock<HashSet<(RegionId, u64, Digest)>>;

impl Regions {
    /// Runs a command in the Root, and passes the catalog on.
    pub(super) async fn change_catalog(&self, segment: &Segment) -> Answer {
        let response = self.run_whole(&self.root, segment, Reads::Leader).await?;
        self.pass_change_on().await?;
        Ok(response)
    }

    /// The Root has executed the change, so no failure but an unknown outcome would be true.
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

    /// Brings these Regions the catalog as this Store has it.
    pub async fn send_catalog(&self, regions: &[Arc<Region>]) -> Result<(), Failure> {
        let whole = self.root.memory().catalog();
        // It syncs the Root's log, so no power cut takes this version back.
        self.step_surely(FIRST_REGION, Action::Look(Empty {}))
            .await?;
        let sent = join_all(
            regions
                .iter()
                .map(|region| self.send_catalog_to(region, &whole)),
        )
        .await;
        // A Region that has ended needs none.
        sent.into_iter()
            .filter(|it| *it != Err(Failure::Elsewhere))
            .collect()
    }

    async fn send_catalog_to(&self, region: &Region, whole: &Catalog) -> Result<(), Failure> {
        // Each round that does not count has met a higher version, which is still below this one.
        loop {
            let lacking = region.memory().lacking_of(whole.clone());
            if self
                .step_surely(region.id(), Action::Catalog(lacking))
                .await?
                .has_counted
            {
                return Ok(());
            }
            self.catch_up_in(region).await?;
        }
    }

    /// The digest of an EVALSHA whose script this Store's replica of a Region does not have.
    pub(super) fn lacked_script(&self, region: &Region, call: Call<'_>) -> Option<Digest> {
        if !matches!(call.command.handler, DataHandler::Program(program) if program.named_by == NamedBy::Digest)
        {
            return None;
        }
        let digest = script::parse_digest(call.args[1])?;
        let mark = (region.id(), region.shard().catalog(), digest);
        if self.kept_scripts.read().contains(&mark) {
            return None;
        }
        if source_in(region, &digest).is_none() {
            return Some(digest);
        }
        let mut kept = self.kept_scripts.write();
        if kept.len() >= MOST_KEPT {
            kept.clear();
        }
        kept.insert(mark);
        None
    }

    /// Brings a Region the scripts of a request that only other Regions have.
    pub(super) async fn bring_scripts(
        &self,
        region: &Region,
        request: &Request,
    ) -> Result<(), Failure> {
        let calls = batch::iter(&request.commands).flatten();
        let lacked: HashSet<Digest> = calls
            .filter_map(|args| self.lacked_script(region, Call::find(&args)?))
            .collect();
        if lacked.is_empty() {
            return Ok(());
        }
        // The replicas here may lack the EVAL, or a SCRIPT FLUSH.
        self.catch_up().await?;
        for digest in lacked
            .iter()
            .filter(|digest| source_in(region, digest).is_none())
        {
            if let Some(source) = self
                .each()
                .iter()
                .find_map(|other| source_in(other, digest))
            {
                self.step_surely(region.id(), Action::Script(source))
                    .await?;
            }
        }
        Ok(())
    }

    /// Brings the Root the scripts of a Region that is about to end.
    pub async fn inherit_scripts(&self, region: &Region) -> Result<(), Failure> {
        let kept: Vec<_> = region
            .memory()
            .programs()
            .cached()
            .map(|(digest, source)| (*digest, source.clone()))
            .collect();
        for (_, source) in kept
            .into_iter()
            .filter(|(digest, _)| source_in(&self.root, digest).is_none())
        {
            self.step_surely(FIRST_REGION, Action::Script(source))
                .await?;
        }
        Ok(())
    }
}

fn source_in(region: &Region, digest: &Digest) -> Option<Bytes> {
    Some(region.memory().programs().script(digest)?.source.clone())
}
