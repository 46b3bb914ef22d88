//! Notices that the primary has been replaced, before a full sync deletes what may be the last copy of its data.
//!
//! A TinyKV node begins its replication ids with the identity of its cluster. The replica keeps the id in its replicated position, so it
//! needs no further state, command or permission to know whose data it has. Redis has no identity, and gets a new id at each restart. So
//! for Redis the number of keys tells a restart with data from one without.

use super::{Stuck, UNKNOWN_STREAM};
use crate::cluster::identity::random_hex;

/// The start of a replication id that contains an identity.
const MARK: &str = "7141c0de";
const IDENTITY_DIGITS: usize = 16;

/// A new replication id for a node of the cluster with this identity.
pub(crate) fn new_stream_id(identity: Option<u64>) -> anyhow::Result<String> {
    let mut id = random_hex()?;
    if let Some(identity) = identity {
        let start = format!("{MARK}{identity:0IDENTITY_DIGITS$x}");
        id.replace_range(..start.len(), &start);
    }
    Ok(id)
}

fn identity_in(stream_id: &str) -> Option<&str> {
    stream_id.strip_prefix(MARK)?.get(..IDENTITY_DIGITS)
}

/// Fails unless a full sync may replace the present data unasked. Both are given as a replication id and a number of keys.
pub(super) fn check(
    (old_id, old_keys): (&str, u64),
    (new_id, new_keys): (&str, u64),
) -> Result<(), Stuck> {
    let is_same_stream = old_id == new_id && old_id != UNKNOWN_STREAM;
    let cause = match identity_in(old_id) {
        Some(old) if identity_in(new_id) != Some(old) => {
            format!("the primary is no longer the cluster with the identity {old}")
        }
        None if !is_same_stream && new_keys < old_keys.div_ceil(2) => {
            "the primary seems to have restarted without its data".to_owned()
        }
        _ => return Ok(()),
    };
    Err(Stuck(format!(
        "{cause}, and a new copy would replace the {old_keys} keys here with its {new_keys} keys. To keep the keys here and accept \
         writes, send REPLICAOF NO ONE"
    )))
}
