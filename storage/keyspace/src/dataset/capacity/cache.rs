//! Whether the data is a cache, whose keys may be evicted.
//!
//! **A store and a cache.** With `noeviction` the data set is a store: its data may be larger than memory, and unused objects are only on
//! disk. With another policy and a limit it is a cache: keys beyond the limit are deleted, from memory and disk alike.
//!
//! **What may be deleted.** Only a cache's data. The log *declares* the data a cache ([`crate::dataset::CACHE_SETTING`]), whatever a node
//! has in memory. Until then a node may *presume* it: when the data is within the limit, or when the operator agrees
//! ([`Dataset::agree_to_evict`]). A follower presumes it from the leader's evictions. Otherwise objects are dropped, as in a store. A
//! sharded Region presumes nothing, because it holds only a part of the data.

use super::SLACK_PARTS;
use crate::dataset::Dataset;

/// Why the data counts as a cache's.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Basis {
    #[default]
    None,
    Presumed,
    Declared,
}

/// Whether keys may be evicted, and whether this node chooses them.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct CacheStatus {
    basis: Basis,
    /// There is a limit, and a policy that evicts.
    pub(super) is_configured: bool,
    /// The data is the copy of a primary, which alone evicts.
    pub(super) is_copy: bool,
    /// The operator agrees to eviction, whatever the data is.
    is_agreed: bool,
    /// Other nodes contradict the policy, so nothing is presumed.
    pub is_disputed: bool,
    /// This node chooses the victims.
    pub chooses: bool,
}

impl CacheStatus {
    /// Whether limit and policy ask for eviction.
    #[inline]
    pub fn is_wanted(self) -> bool {
        self.is_configured && !self.is_copy
    }

    /// Whether keys are deleted above the limit.
    #[inline]
    pub fn evicts(self) -> bool {
        self.is_wanted() && self.basis != Basis::None
    }

    /// Whether eviction is wanted, but the data counts as a store's.
    pub fn is_held_back(self) -> bool {
        self.is_wanted() && !self.evicts()
    }

    /// Whether this node presumes, without the log, that the data is a cache.
    pub fn is_presumed(self) -> bool {
        self.basis == Basis::Presumed
    }

    /// Notes what the log declares. The end of a declaration leaves no presumption.
    pub(super) fn declare(&mut self, is_declared: bool) {
        if is_declared {
            self.basis = Basis::Declared;
        } else if self.basis == Basis::Declared {
            self.basis = Basis::None;
        }
    }

    #[inline]
    pub(super) fn end_presumption_if(&mut self, ends: bool) {
        if ends && self.is_presumed() {
            self.basis = Basis::None;
        }
    }

    /// Takes over what does not depend on the data.
    pub(super) fn succeed(&mut self, before: Self) {
        (self.is_agreed, self.is_disputed) = (before.is_agreed, before.is_disputed);
    }
}

impl Dataset {
    /// Whether the data is a cache.
    #[inline]
    pub fn cache(&self) -> CacheStatus {
        let mut cache = self.capacity.cache;
        cache.end_presumption_if(self.shard.is_sharded());
        cache
    }

    /// Sets whether this node chooses victims, and whether other nodes contradict its policy. It chooses when it leads, and its memory has
    /// all acknowledged writes.
    pub fn set_cache_role(&mut self, chooses: bool, is_disputed: bool) {
        self.capacity.cache.is_disputed = is_disputed;
        self.update_cache_presumption();
        self.capacity.cache.chooses = chooses;
        self.capacity.size_recent_uses();
        self.update_cache_presumption();
    }

    /// Whether [`Self::set_cache_role`] would change nothing. It also ends a presumption from before sharding, which must not return later.
    pub fn has_cache_role(&self, chooses: bool, is_disputed: bool) -> bool {
        let cache = self.cache();
        (cache.chooses, cache.is_disputed) == (chooses, is_disputed)
            && cache == self.capacity.cache
            && !(chooses && cache.is_held_back() && self.may_presume())
    }

    /// Sets whether the operator agrees to evict keys that were written to a store.
    pub fn agree_to_evict(&mut self, is_agreed: bool) {
        self.capacity.cache.is_agreed = is_agreed;
        self.update_cache_presumption();
    }

    fn may_presume(&self) -> bool {
        let cache = self.capacity.cache;
        cache.is_configured && !cache.is_disputed && !self.shard.is_sharded()
    }

    /// Presumes that the data is a cache, as when it was one before a restart. No effect under a store's policy.
    pub fn presume_cache(&mut self) {
        if self.capacity.cache.basis == Basis::None && self.may_presume() {
            self.capacity.cache.basis = Basis::Presumed;
        }
    }

    /// Updates the presumption. Becoming a cache loses nothing when the data is within the limit.
    pub(crate) fn update_cache_presumption(&mut self) {
        let cache = self.capacity.cache;
        if !self.may_presume() {
            self.capacity.cache.end_presumption_if(true);
        } else if cache.chooses && (cache.is_agreed || self.data_limit().fits_as_cache()) {
            self.presume_cache();
        }
    }

    /// Notes that the size on disk has changed. A follower's data that no leader keeps within `maxdisk` counts as a store.
    pub(crate) fn note_disk_usage(&mut self) {
        let maxdisk = self.limits().maxdisk_bytes;
        let is_far_over = self.used_disk() > maxdisk.saturating_add(maxdisk / SLACK_PARTS);
        let cache = &mut self.capacity.cache;
        cache.end_presumption_if(is_far_over && !cache.chooses);
    }
}
