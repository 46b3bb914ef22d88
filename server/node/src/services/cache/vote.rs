//! Determines whether the operator wants a cache or a store, and what the leader must log about it.
//!
//! The cluster's `maxmemory-policy` decides, if it is set. Otherwise each voter votes with its own policy, so that one mistyped file
//! decides nothing. The leader writes the result into the log ([`CACHE_SETTING`]), where it outlasts elections, snapshots and restores.
//!
//! A leader that does not evict stores data beyond the limit, which the next leader must not cut down. So it ends the cache, whatever the
//! votes are.

use base::config::kind::Choice;
use keyspace::dataset::{CACHE_SETTING, EvictionPolicy};
use storage::proto::command::SettingChange;

use crate::services::Shared;
use crate::services::settings::POLICY;

const MAXDISK: &str = "maxdisk";

/// The votes, as this node knows them.
pub(super) struct Vote {
    /// The log says that the cluster is a cache.
    pub(super) is_declared: bool,
    /// The policy in force on this node evicts.
    evicts: bool,
    /// With this node as the Root's leader, the leader of some Region may not evict.
    may_store: bool,
    /// `None` while a majority is silent.
    outcome: Option<VoteResult>,
    /// This node has `maxdisk`, and no majority is known to have it. The data may fit here, but the next leader would cut it down.
    is_alone_with_maxdisk: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum VoteResult {
    /// A majority has a policy that evicts.
    Cache,
    /// A majority has a policy that does not evict.
    Store,
    /// No majority, and a voter does not evict.
    Split,
}

impl VoteResult {
    /// `votes` has one item for each voter that has answered: whether its policy evicts.
    fn of(votes: &[bool], voters: usize) -> Option<Self> {
        let is_majority = |count: usize| 2 * count > voters;
        let for_cache = votes.iter().filter(|evicts| **evicts).count();
        match votes.len() - for_cache {
            _ if is_majority(for_cache) => Some(Self::Cache),
            for_store if is_majority(for_store) => Some(Self::Store),
            0 => None,
            _ => Some(Self::Split),
        }
    }
}

fn evicts(policy: &str) -> bool {
    EvictionPolicy::parse(policy).is_ok_and(EvictionPolicy::evicts)
}

impl Vote {
    /// Counts the votes. Returns `None` until this node has adopted the settings in its log: its limit and policy may be out of date.
    pub(super) fn count(shared: &Shared) -> Option<Self> {
        let settings = shared.regions.root().settings();
        if shared.settings.adopted() != settings.version {
            return None;
        }
        let of_cluster = settings.get(POLICY).map(|set| evicts(&set.value));
        let evicts = shared.store.config.load().maxmemory_policy.evicts();
        let outcome = match of_cluster {
            Some(true) => Some(VoteResult::Cache),
            Some(false) => Some(VoteResult::Store),
            None => of_voters(shared, settings.version, POLICY, self::evicts, evicts),
        };
        // Every node of a sharded cluster leads Regions.
        let another_stores = || {
            let answers = shared.settings.round(settings.version).answers;
            let mut policies = answers.iter().filter_map(|(_, it)| it.values.get(POLICY));
            policies.any(|policy| !self::evicts(policy))
        };
        let may_store =
            !evicts || (of_cluster.is_none() && shared.regions.is_sharded() && another_stores());
        let is_alone_with_maxdisk = shared.store.config.load().maxdisk_bytes > 0
            && of_voters(
                shared,
                settings.version,
                MAXDISK,
                |bytes| bytes != "0",
                true,
            ) != Some(VoteResult::Cache);
        Some(Self {
            is_declared: settings.values.contains_key(CACHE_SETTING),
            evicts,
            may_store,
            outcome,
            is_alone_with_maxdisk,
        })
    }

    /// Whether it is known if this node may evict.
    pub(super) fn is_known(&self) -> bool {
        self.is_declared || self.outcome.is_some()
    }

    /// Whether other voters contradict this node's policy; `None` while a majority is silent.
    pub(super) fn disputes(&self) -> Option<bool> {
        let is_opposed = matches!(self.outcome?, VoteResult::Store | VoteResult::Split);
        Some(self.evicts && is_opposed)
    }

    /// Returns the change that the leader must log. Before a store becomes a cache, the caller checks that none of its data is lost.
    pub(super) fn declaration(&self) -> Option<SettingChange> {
        let is_wanted = self.outcome == Some(VoteResult::Cache) && !self.is_alone_with_maxdisk;
        let value = match (self.is_declared, self.may_store) {
            (true, true) => None,
            (false, false) if is_wanted => Some(String::new()),
            _ => return None,
        };
        let name = CACHE_SETTING.to_owned();
        Some(SettingChange { name, value })
    }
}

/// Each voter votes for a cache if `is_for_cache` accepts its value of the directive. `own` is this node's vote.
fn of_voters(
    shared: &Shared,
    version: u64,
    directive: &str,
    is_for_cache: fn(&str) -> bool,
    own: bool,
) -> Option<VoteResult> {
    let (members, round) = (
        shared.regions.root().members(),
        shared.settings.round(version),
    );
    let is_voter = |store| members.get(store).is_some_and(|member| member.voter);
    let others = round.answers.iter().filter(|(store, _)| is_voter(*store));
    let values = others.filter_map(|(_, reported)| reported.values.get(directive));
    let mut votes: Vec<_> = values.map(|value| is_for_cache(value)).collect();
    votes.extend(is_voter(shared.store.id).then_some(own));
    let voters = members.list.iter().filter(|member| member.voter);
    VoteResult::of(&votes, voters.count())
}
