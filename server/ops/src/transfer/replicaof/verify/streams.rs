//! Copies the state of consumer groups that Redis does not replicate: the delivery count and time of an entry that a consumer has read
//! again, and consumers that have never received an entry.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use resp::Frame;

use super::{Command, Sides, command, items, text, value_of};

/// The keys or groups in one pipeline.
const AT_ONCE: usize = 64;

/// The pending entries in one reply.
const PAGE: usize = 500;

struct Group {
    key: Bytes,
    name: Bytes,
    /// The first pending entry that is still to be compared.
    from: Bytes,
}

pub(super) async fn amend(sides: &mut Sides<'_, '_>, keys: &[Bytes]) -> anyhow::Result<()> {
    let mut groups = Vec::new();
    for keys in keys.chunks(AT_ONCE) {
        let questions = Vec::from_iter(keys.iter().map(|key| command(&[b"XINFO", b"GROUPS", key])));
        for (key, reply) in keys.iter().zip(sides.here(&questions).await?) {
            groups.extend(items(&reply).iter().map(|group| Group {
                key: key.clone(),
                name: value_of(group, "name"),
                from: "-".into(),
            }));
        }
    }
    for groups in groups.chunks(AT_ONCE) {
        add_consumers(sides, groups).await?;
    }
    while !groups.is_empty() {
        let some = groups.split_off(groups.len().saturating_sub(AT_ONCE));
        groups.extend(amend_pending(sides, some).await?);
    }
    Ok(())
}

async fn add_consumers(sides: &mut Sides<'_, '_>, groups: &[Group]) -> anyhow::Result<()> {
    let ask = |group: &Group| command(&[b"XINFO", b"CONSUMERS", &group.key, &group.name]);
    let names =
        |reply: &Frame| BTreeSet::from_iter(items(reply).iter().map(|it| value_of(it, "name")));
    let replies = sides.both(&Vec::from_iter(groups.iter().map(ask))).await?;
    let mut writes = Vec::new();
    for (group, (there, here)) in groups.iter().zip(replies) {
        let create =
            |name: &Bytes| command(&[b"XGROUP", b"CREATECONSUMER", &group.key, &group.name, name]);
        writes.extend(names(&there).difference(&names(&here)).map(create));
    }
    sides.correct(&writes).await
}

/// Compares one page of each group's pending entries. Returns the groups that have more.
async fn amend_pending(
    sides: &mut Sides<'_, '_>,
    groups: Vec<Group>,
) -> anyhow::Result<Vec<Group>> {
    let count = PAGE.to_string();
    let ask = |it: &Group| {
        command(&[
            b"XPENDING",
            &it.key,
            &it.name,
            &it.from,
            b"+",
            count.as_bytes(),
        ])
    };
    let replies = sides.both(&Vec::from_iter(groups.iter().map(ask))).await?;
    let (mut unfinished, mut lookups, mut claims) = (Vec::new(), Vec::new(), Vec::<Command>::new());
    for (group, (there, here)) in groups.into_iter().zip(replies) {
        let known =
            BTreeMap::from_iter(pending(&here).map(|[id, owner, _, count]| (id, (owner, count))));
        for [id, owner, idle_ms, count] in pending(&there) {
            // An entry without an owner comes from XNACK, which is replicated.
            if owner.is_empty() || known.get(&id) == Some(&(owner.clone(), count.clone())) {
                continue;
            }
            lookups.push(command(&[b"XRANGE", &group.key, &id, &id]));
            let claim: [&[u8]; 6] = [b"XCLAIM", &group.key, &group.name, &owner, b"0", &id];
            let options: [&[u8]; 6] = [
                b"IDLE",
                &idle_ms,
                b"RETRYCOUNT",
                &count,
                b"FORCE",
                b"JUSTID",
            ];
            claims.push(command(&[claim, options].concat()));
        }
        if let Some([from, ..]) = pending(&there).nth(PAGE - 1) {
            unfinished.push(Group { from, ..group });
        }
    }
    for (lookups, claims) in lookups.chunks(AT_ONCE).zip(claims.chunks(AT_ONCE)) {
        // XCLAIM would drop a pending entry that is deleted from the stream. Such an entry cannot be delivered again anyway.
        let entries = sides.here(lookups).await?;
        let of_entries = claims
            .iter()
            .zip(entries)
            .filter(|(_, entry)| !items(entry).is_empty());
        sides
            .correct(&Vec::from_iter(of_entries.map(|(claim, _)| claim.clone())))
            .await?;
    }
    Ok(unfinished)
}

/// The id, owner, idle time and delivery count of each entry in a reply to XPENDING.
fn pending(reply: &Frame) -> impl Iterator<Item = [Bytes; 4]> {
    let entries = items(reply).iter();
    entries.filter_map(|entry| Some(items(entry).first_chunk::<4>()?.each_ref().map(text)))
}
