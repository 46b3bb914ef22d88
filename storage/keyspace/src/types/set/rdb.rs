//! Sets in RDB's encodings.

use super::SetRef;
use crate::types::codec::{self, ExpiringMember, Sink, string};
use crate::types::{IntsetRef, Item};

pub(super) fn write(out: &mut dyn Sink, set: SetRef<'_>) -> u16 {
    if let SetRef::Intset(intset) = set {
        out.push(codec::SET_INTSET);
        string::write(out, &intset.to_bytes());
        return codec::COMMON;
    }
    let expiring = set
        .as_fields()
        .into_iter()
        .flat_map(|it| it.iter_expiring());
    let earliest_ms = expiring.filter_map(|(_, _, at_ms)| at_ms).min();
    out.push(earliest_ms.map_or(codec::SET, |_| codec::SET_METADATA));
    if let Some(earliest_ms) = earliest_ms {
        out.extend_from_slice(&earliest_ms.to_le_bytes());
    }
    string::write_length(out, set.len());
    for (member, expire_at_ms) in set.iter_expiring() {
        if let Some(earliest_ms) = earliest_ms {
            codec::write_expiry(out, expire_at_ms, earliest_ms);
        }
        codec::write_item(out, member);
    }
    earliest_ms.map_or(codec::COMMON, |_| codec::WITH_EXPIRING_MEMBERS)
}

pub(super) fn read(code: u8, input: &mut &[u8]) -> Option<Vec<Vec<u8>>> {
    let members = match code {
        codec::SET => codec::strings(input, 1)?,
        codec::SET_LISTPACK => codec::listpack(input)?,
        codec::SET_INTSET => {
            let bytes = string::read(input)?;
            let numbers = IntsetRef::validate(&bytes)?.iter();
            numbers.map(|number| Item::Int(number).to_vec()).collect()
        }
        _ => return None,
    };
    codec::are_different(members.iter()).then_some(members)
}

/// Decodes a set of Redis 8.12 whose members may expire.
pub(crate) fn read_expiring_set(code: u8, input: &mut &[u8]) -> Option<Vec<ExpiringMember>> {
    let members = match code {
        codec::SET_METADATA => codec::expiring(input, string::read)?,
        codec::SET_LISTPACK_EX => {
            codec::expiring_flat(input, |items| Some(items.next()?.to_vec()))?
        }
        _ => return None,
    };
    codec::are_different(members.iter().map(|(member, _)| member)).then_some(members)
}
