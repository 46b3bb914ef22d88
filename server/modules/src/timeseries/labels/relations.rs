//! The labels and rules of a series, for the index and for commands on keys of any type.

use keyspace::types::paged::PagesMut;
use keyspace::types::relations::Relations;
use prost::Message;

use crate::timeseries::store::{
    Labels, Links, MAX_SECTION_BYTES, SeriesMut, label_bytes, links_of,
};
use crate::timeseries::{KIND, rdb};

/// A longer name may need longer varints too.
const LENGTHS_BYTES: usize = 4;

pub(in crate::timeseries) const RELATIONS: Relations = Relations {
    kind: KIND,
    labels: label_bytes,
    each_label: |labels, visit| Labels(labels).for_each(|(name, value)| visit(name, value)),
    links: linked_keys,
    link_room: |header| {
        (MAX_SECTION_BYTES - LENGTHS_BYTES).saturating_sub(links(header).encoded_len())
    },
    relink,
    unlink: |pages| SeriesMut::new(pages).set_links(&Links::default()),
    unlinked_dumps_since: 5,
    write: rdb::write,
};

/// The commands on the series report a damaged header.
fn links(header: &[u8]) -> Links {
    links_of(header).unwrap_or_default()
}

fn linked_keys(header: &[u8]) -> Vec<Vec<u8>> {
    let Links { source, rules } = links(header);
    rules
        .into_iter()
        .map(|rule| rule.destination)
        .chain(source)
        .collect()
}

fn relink(pages: &mut PagesMut<'_>, from: &[u8], to: &[u8]) {
    let mut links = links(pages.read().header());
    // The rule of an overwritten destination must not fill its successor.
    links.rules.retain(|rule| rule.destination != to);
    let mut names = links
        .rules
        .iter_mut()
        .map(|rule| &mut rule.destination)
        .chain(&mut links.source);
    if let Some(name) = names.find(|name| *name == from) {
        *name = to.to_vec();
        SeriesMut::new(pages).set_links(&links);
    }
}
