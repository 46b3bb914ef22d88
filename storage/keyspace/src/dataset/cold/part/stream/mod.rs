//! Parts of streams. A part holds at least the records that its command uses, and none is absent between two that the command takes for
//! neighbours.
//!
//! | file | what it reads |
//! |---|---|
//! | `nodes` | entries, for ranges, deletions and trims |
//! | `groups` | groups, consumers and pending entries |
//! | `deliveries` | both, for XREADGROUP and XAUTOCLAIM |
//! | `messages` | what XADD with IDMP remembers |

mod below_level;
mod deliveries;
mod groups;
mod messages;
mod needs;
mod nodes;

use std::collections::BTreeMap;
use std::rc::Rc;

use storage::{Error, Result};

use self::messages::MessageReader;
pub(super) use self::needs::QUICK_COUNT;
pub use self::needs::{GroupNeed, StreamNeed};
use self::nodes::StreamNode;
use super::effort::Effort;
use super::reader::{ElementReader, PartElements};
use super::selection::{Focus, Selection};
use crate::dataset::format::record::Stored;
use crate::dataset::memory::collection::LargeValue;
use crate::types::Kind;
use crate::types::stream::group_records::GroupRecord;
use crate::types::stream::{Idmp, References, StreamId, StreamShape};

/// Why there is no part.
enum NoPart {
    TooLarge,
    Failed(Error),
}

impl From<Error> for NoPart {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

type Gathered = std::result::Result<(), NoPart>;

fn give_up_if(is_too_large: bool) -> Gathered {
    if is_too_large {
        Err(NoPart::TooLarge)
    } else {
        Ok(())
    }
}

impl ElementReader<'_> {
    /// The part of a stream that a command needs at `now_ms`. `None` if that takes more than `effort`.
    pub(super) fn of_stream(
        &self,
        stored: &Stored,
        focus: &Focus,
        now_ms: u64,
        effort: Effort,
    ) -> Result<Option<LargeValue>> {
        let meta = stored.meta()?;
        let Some(shape) = StreamShape::of(meta) else {
            return Ok(None);
        };
        let mut part = StreamPart {
            reader: *self,
            focus,
            effort,
            now_ms,
            shape,
            node_count: stored.size().map(|size| size.nodes as usize),
            found: PartElements::default(),
            nodes: BTreeMap::new(),
            node_bytes: 0,
            last_read: None,
            groups: BTreeMap::new(),
        };
        part.find_ends()?;
        match part.select(&focus.selection) {
            Ok(()) => part.into_elements().into_part(Kind::Stream, meta),
            Err(NoPart::TooLarge) => Ok(None),
            Err(NoPart::Failed(error)) => Err(error),
        }
    }
}

/// A part of a stream, being gathered.
struct StreamPart<'d> {
    reader: ElementReader<'d>,
    focus: &'d Focus,
    effort: Effort,
    now_ms: u64,
    shape: StreamShape,
    node_count: Option<usize>,
    /// All but the nodes and the groups' own records.
    found: PartElements,
    nodes: BTreeMap<StreamId, Rc<StreamNode>>,
    /// The memory of `nodes`.
    node_bytes: usize,
    /// The node of the last lookup, which may not be in the part.
    last_read: Option<Rc<StreamNode>>,
    /// By the keys of their records.
    groups: BTreeMap<Vec<u8>, GroupRecord>,
}

impl StreamPart<'_> {
    fn select(&mut self, selection: &Selection) -> Gathered {
        match selection {
            Selection::Stream(needs) => needs.iter().try_for_each(|need| self.add(need)),
            Selection::Message {
                producer,
                name,
                entries,
            } => {
                MessageReader {
                    reader: &self.reader,
                    shape: &self.shape,
                    records: &mut self.found.records,
                }
                .message(producer, name)?;
                self.select(entries)
            }
            Selection::Entries {
                ids,
                count,
                enough_bytes,
                backwards,
            } => self.read_entries(ids, *count, *enough_bytes, *backwards),
            Selection::Delete(ids) => self.read_deleted(ids),
            &Selection::KeepEntries { keep, limit } => {
                self.read_trimmed(keep, limit, References::Keep)
            }
            Selection::Add(_) => self.read_tail(),
            _ => Ok(()),
        }
    }

    fn add(&mut self, need: &StreamNeed) -> Gathered {
        match need {
            StreamNeed::Entries(selection) => self.select(selection)?,
            StreamNeed::Ids(ids) => self.read_ids(ids)?,
            &StreamNeed::Trim {
                keep,
                limit,
                references,
            } => self.read_trimmed(keep, limit, references)?,
            StreamNeed::Messages if self.shape.idmp == Default::default() => {}
            StreamNeed::Messages => {
                let [from, to] = Idmp::all_keys();
                for pair in self.reader.walk(&from, &to, false) {
                    self.found.records.extend([pair?]);
                }
            }
            &StreamNeed::DeletionsAfter(id) => self.read_deletions_after(id)?,
            StreamNeed::NodeCount => self.count_nodes()?,
            StreamNeed::Group(name, need) => {
                if let Some(key) = self.read_group(name)? {
                    self.add_of_group(&key, need)?;
                }
            }
            StreamNeed::Groups(need) => self
                .read_groups()?
                .iter()
                .try_for_each(|key| self.add_of_group(key, need))?,
        }
        Ok(())
    }

    fn into_elements(self) -> PartElements {
        let mut found = self.found;
        found.missing.nodes.count = self
            .node_count
            .map_or(0, |all| all.saturating_sub(self.nodes.len()));
        found.records.extend(
            self.nodes
                .values()
                .flat_map(|node| node.records.iter().cloned()),
        );
        found.records.extend(
            self.groups
                .into_iter()
                .map(|(key, group)| (key.into(), group.encode().to_vec().into())),
        );
        found
    }
}
