//! Order records: members of sorted sets by score, and fields of hashes by expiry. Both use the incarnation that follows the elements'
//! incarnation.
//!
//! A command writes an expiry's order record itself. It does not write a score's order record, because ZADD would then write three records
//! instead of one. The write set notes a member's score before its first change, and the checkpoint derives the order records from that
//! ([`ScoreChange`]). Readers see these future records above those on disk, like any other change.

use bytes::Bytes;
use smallvec::SmallVec;
use storage::{Error, Result};

use crate::dataset::format::record::{self, ELEMENTS_PREFIX_BYTES, LONG_MEMBER, ORDERED_KEY_BYTES};

/// Marks a score of -0, which sorts in the place of 0.
const NEGATIVE_ZERO: u8 = 1;

/// A position in the order of a set's members: the part of a key after the incarnation. It need not belong to a member.
pub(crate) type RankPlace = SmallVec<u8, 32>;

/// Maps scores to integers in the same order. 0 and -0 map to the same integer.
fn sortable(score: f64) -> u64 {
    // Adding 0 turns -0 into 0.
    let bits = (score + 0.0).to_bits();
    if bits >> 63 == 0 {
        bits | 1 << 63
    } else {
        !bits
    }
}

fn score_of(sortable: u64) -> f64 {
    f64::from_bits(if sortable >> 63 == 0 {
        !sortable
    } else {
        sortable & !(1 << 63)
    })
}

/// The position before all members with this score. With `next`, the position after them.
pub(crate) fn before_score(score: f64, next: bool) -> RankPlace {
    SmallVec::from(&(sortable(score) + u64::from(next)).to_be_bytes())
}

/// The place of a member.
pub(crate) fn place_of(score: f64, member: &[u8]) -> RankPlace {
    let mut place = before_score(score, false);
    place.extend_from_slice_copy(member);
    place
}

/// The place of a member, or of the first of the long members that begin like it.
pub(crate) fn place_near(score: f64, member: &[u8]) -> RankPlace {
    place_of(score, member.get(..ORDERED_KEY_BYTES).unwrap_or(member))
}

/// The score and the name in a place. The score is NaN for the place after infinity.
pub(crate) fn split_place(place: &[u8]) -> Option<(f64, &[u8])> {
    let (score, member) = place.split_first_chunk()?;
    Some((score_of(u64::from_be_bytes(*score)), member))
}

/// Score and member of a record.
pub(crate) fn decode(key: &Bytes, value: &Bytes) -> Result<(f64, Bytes)> {
    let decode = || {
        let (_, rest) = key.split_at_checked(ELEMENTS_PREFIX_BYTES)?;
        let (score, member) = rest.split_first_chunk()?;
        let (&flags, mut rest) = value.split_first()?;
        let member = if flags & LONG_MEMBER == 0 {
            key.slice_ref(member)
        } else {
            let bytes = usize::try_from(record::take_varint(&mut rest)?).ok()?;
            value.slice_ref(rest.split_off(..bytes)?)
        };
        let score = score_of(u64::from_be_bytes(*score));
        Some((if rest.is_empty() { score } else { -score }, member))
    };
    decode().ok_or_else(|| Error::corrupt("rank of a member", format!("key {key:02x?}")))
}

/// A member's record that was written since the last freeze.
pub(crate) struct ScoreChange<'a> {
    /// The engine key.
    pub(crate) key: &'a [u8],
    /// The record, which ends with the score. `None` if the member was removed.
    pub(crate) value: Option<&'a [u8]>,
    /// The score before the first change. `None` if the member is new.
    pub(crate) was: Option<f64>,
}

/// An order record that a checkpoint writes (in two parts) or deletes.
pub(crate) struct RankChange<'a> {
    pub(crate) score: f64,
    pub(crate) value: Option<[&'a [u8]; 2]>,
}

impl<'a> ScoreChange<'a> {
    /// The changes to the order: a deletion at the member's old position, and a record at its new one.
    pub(crate) fn changes(&self) -> impl Iterator<Item = RankChange<'a>> + use<'a> {
        let now = self.value.and_then(<[u8]>::split_last_chunk);
        let now = now.map(|(head, score)| (f64::from_le_bytes(*score), head));
        let has_moved = |was: f64| now.is_none_or(|(now, _)| sortable(now) != sortable(was));
        let left = self.was.filter(|&was| has_moved(was));
        let left = left.map(|score| RankChange { score, value: None });
        let is_new = |score: f64| self.was.map(f64::to_bits) != Some(score.to_bits());
        let taken = now.filter(|&(score, _)| is_new(score));
        let taken = taken.map(|(score, head)| {
            let sign: &[u8] = match score.is_sign_negative() && score == 0.0 {
                true => &[NEGATIVE_ZERO],
                false => &[],
            };
            RankChange {
                score,
                value: Some([head, sign]),
            }
        });
        left.into_iter().chain(taken)
    }

    /// Appends the engine key of the member's place with this score.
    pub(crate) fn write_rank_key(&self, score: f64, out: &mut Vec<u8>) {
        let (elements, rest) = self.key.split_at(ELEMENTS_PREFIX_BYTES);
        // An incarnation is even, so the next one differs only in the last bit.
        if let Some((last, others)) = elements.split_last() {
            out.extend_from_slice(others);
            out.push(last | 1);
        }
        out.extend_from_slice(&sortable(score).to_be_bytes());
        out.extend_from_slice(rest.get(size_of::<u32>()..).unwrap_or_default());
    }

    /// [`Self::changes`] with their engine keys.
    pub(crate) fn rank_records(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        self.changes().map(|change| {
            let mut key = Vec::with_capacity(self.key.len() + size_of::<u32>());
            self.write_rank_key(change.score, &mut key);
            (key.into(), change.value.map(|parts| parts.concat().into()))
        })
    }
}

/// The hash and rest of the key of an element's expiry record, in [`super::ElementPlace::expiries`].
pub(crate) fn expiry_key(at_ms: u64, hash: u32, rest: &[u8]) -> (u32, SmallVec<u8, 64>) {
    let mut key = SmallVec::new();
    key.extend_from_slice_copy(&(at_ms as u32).to_be_bytes());
    key.extend_from_slice_copy(&hash.to_be_bytes());
    key.extend_from_slice_copy(rest);
    ((at_ms >> 32) as u32, key)
}
