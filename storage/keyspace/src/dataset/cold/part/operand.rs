//! Parts of the large operands of an intersection or difference: the members that a smaller operand has.

use storage::Result;

use super::effort::Effort;
use crate::dataset::Dataset;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::object::Object;
use crate::types::{Kind, split_key};

/// Looking up a member takes as long as loading this many.
const LOADED_PER_LOOKUP: u64 = 4;

type Members = Vec<Box<[u8]>>;

impl Dataset {
    /// The members of the smallest set or sorted set at `keys`. They are none if a key has neither. `None` if it does not pay to look them
    /// up in a collection of `len` members.
    pub(super) fn members_of_smallest(
        &self,
        db: PhysicalDb,
        keys: &[Box<[u8]>],
        len: u64,
        now_ms: u64,
        effort: Effort,
    ) -> Result<Option<Members>> {
        let mut operands = Vec::new();
        for key in keys {
            let at = self.hasher.position(key);
            let object = match self.database(db).find(at, key) {
                Some(entry) => Some(Object::memory(entry, now_ms)),
                None => self
                    .read_if_cold(db, at, key)?
                    .map(|it| Object::disk(it, None, now_ms)),
            };
            match object
                .filter(|it| !it.is_expired() && matches!(it.kind(), Kind::Set | Kind::ZSet))
            {
                Some(object) => operands.push((at.slot, object)),
                None => return Ok(Some(Vec::new())),
            }
        }
        let most = match effort.is_quick() {
            true => len / LOADED_PER_LOOKUP,
            false => len.saturating_sub(1),
        };
        let smallest = operands.iter().min_by_key(|(_, it)| it.element_count());
        let Some((slot, smallest)) =
            smallest.filter(|(_, it)| it.element_count() <= most.min(effort.members as u64))
        else {
            return Ok(None);
        };
        if let Some(stored) = smallest.stored().filter(|it| !it.encoding.is_flat()) {
            let records = self
                .reader(stored.elements(db, *slot)?.0, stored)
                .elements_from(0);
            return gather(effort, records.map(|it| Ok(split_key(&it?.0)?.1.into())));
        }
        let plain = smallest.set().into_iter().flat_map(|set| set.iter());
        let scored = smallest
            .zset()
            .into_iter()
            .flat_map(|set| set.iter().map(|(member, _)| member));
        gather(
            effort,
            plain.chain(scored).map(|member| Ok(member.to_vec().into())),
        )
    }
}

/// `None` if the members are too long for a part.
fn gather(
    effort: Effort,
    members: impl Iterator<Item = Result<Box<[u8]>>>,
) -> Result<Option<Members>> {
    let mut bytes = 0;
    let fits = |member: Result<Box<[u8]>>| {
        let member = member?;
        bytes += member.len();
        Ok((bytes <= effort.member_bytes).then_some(member))
    };
    members.map(fits).collect()
}
