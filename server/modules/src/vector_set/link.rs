//! Changes of the graph.
//!
//! Links are mutual, because Redis loads no others. So an element knows all that lead to it, and its removal leaves nothing to clean up.
//! But an element that drops a link takes it from its neighbour too, so neighbours with few links are spared.

use commands::error::CommandResult;
use search::hnsw;

use super::set::{Id, MAX_HEIGHT, Set};
use super::vector::{HEAD_BYTES, Probe};
use super::walk::Scored;

/// A larger `M` acts like this one. The work of a change may grow with its cube.
const MAX_M: usize = 128;

impl Set<'_> {
    /// No element gets more links in a layer. One that Redis has linked may have more.
    pub(super) fn most_links(&self, layer: usize) -> usize {
        self.header.m.min(MAX_M) << usize::from(layer == 0)
    }

    /// An element should keep this many links.
    fn few_links(&self) -> usize {
        self.most_links(1) / 2
    }

    fn connect(&mut self, a: Id, b: Id, layer: usize) -> CommandResult {
        self.replace_link(a, layer, Some(b), Some(b))?;
        Ok(self.replace_link(b, layer, Some(a), Some(a))?)
    }

    fn draw_height(&mut self) -> usize {
        self.header.insertions = self.header.insertions.wrapping_add(1);
        hnsw::height(self.header.insertions.into(), self.most_links(1)).min(MAX_HEIGHT)
    }

    /// Adds an element, or gives `old` another vector. Its neighbours are chosen among the `ef` nearest.
    pub(super) fn insert(
        &mut self,
        old: Option<Id>,
        name: &[u8],
        record: &[u8],
        ef: usize,
    ) -> CommandResult<Id> {
        let height = self.draw_height();
        match old {
            Some(id) if *self.record(id)? == *record => return Ok(id),
            Some(id) => self.unlink(id)?,
            None => {}
        }
        let ef = ef.max(self.most_links(1));
        // Walks are quicker before pages have changed.
        let candidates = match self.len() > usize::from(old.is_some()) {
            true => self.candidates(&Probe::new(self.header.shape, record), height, ef)?,
            false => Vec::new(),
        };
        let id = match old {
            Some(id) => self.set_record(id, record).map(|()| id)?,
            None => self.push(name, record)?,
        };
        self.set_layers(id, &vec![Vec::new(); height + 1]);
        for (layer, near) in candidates.iter().enumerate() {
            self.link(id, layer, near)?;
        }
        if candidates.len() <= height {
            self.header.entry = id;
        }
        Ok(id)
    }

    /// Whether one of `others` is a better way to `target` than a direct link. Equal vectors need only one link among them.
    fn is_covered(&self, target: Scored, others: &[Id]) -> CommandResult<bool> {
        let probe = self.probe(target.id())?;
        for other in others {
            self.meter.spend(self.header.shape.fuel())?;
            let record = self.record(*other)?;
            if probe.distance(&record) < target.distance() || probe.code == record[HEAD_BYTES..] {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Links a new element in different directions. If these are few, it also takes its nearest.
    fn link(&mut self, id: Id, layer: usize, near: &[Scored]) -> CommandResult {
        let mut links = Vec::new();
        for (wanted, takes_any) in [(self.most_links(1), false), (self.few_links(), true)] {
            for other in near {
                if links.len() >= wanted {
                    break;
                }
                if !links.contains(&other.id())
                    && (takes_any || !self.is_covered(*other, &links)?)
                {
                    self.offer_link(id, other.id(), layer)?;
                    links = self.links(id, layer)?;
                }
            }
        }
        Ok(())
    }

    /// Links `new` to `other`, unless that is full and has only better links.
    fn offer_link(&mut self, new: Id, other: Id, layer: usize) -> CommandResult {
        let mut links = self.links(other, layer)?;
        if links.len() >= self.most_links(layer) {
            links.push(new);
            let dropped = match self.least_useful(&self.ranked(other, &links)?, layer)? {
                Some(dropped) if dropped == new => return Ok(()),
                Some(dropped) => dropped,
                // None can spare a link, so the new element goes between the two ends of one.
                None => self.connect(new, links[0], layer).map(|()| links[0])?,
            };
            self.replace_link(other, layer, Some(dropped), None)?;
            self.replace_link(dropped, layer, Some(other), None)?;
        }
        self.connect(new, other, layer)
    }

    /// Among the neighbours that can spare a link: the farthest that a nearer one covers, or else the farthest.
    fn least_useful(&self, ranked: &[Scored], layer: usize) -> CommandResult<Option<Id>> {
        let (ids, mut farthest) = (Vec::from_iter(ranked.iter().map(|it| it.id())), None);
        for (nth, neighbour) in ranked.iter().enumerate().rev() {
            if self.links(neighbour.id(), layer)?.len() > self.few_links() {
                if self.is_covered(*neighbour, &ids[..nth.min(self.most_links(1))])? {
                    return Ok(Some(neighbour.id()));
                }
                farthest = farthest.or(Some(neighbour.id()));
            }
        }
        Ok(farthest)
    }

    /// Takes all links to an element away, and links its neighbours with each other. The caller replaces or removes its own links.
    pub(super) fn unlink(&mut self, id: Id) -> CommandResult {
        let layers = self.layers(id)?;
        if self.header.entry == id {
            let any_other = (id + 1) % self.header.len;
            self.header.entry = *layers
                .iter()
                .rev()
                .find_map(|it| it.first())
                .unwrap_or(&any_other);
        }
        for (layer, links) in layers.iter().enumerate() {
            for neighbour in links {
                self.replace_link(*neighbour, layer, Some(id), None)?;
            }
            for neighbours in links.chunks(2 * MAX_M) {
                self.mend(neighbours, layer)?;
            }
        }
        Ok(())
    }

    /// Replaces the link that each of these has lost: pairs it with the nearest other that it has no good way to. Only an element with
    /// less than half of its links gets more, or removals would fill the graph with links.
    fn mend(&mut self, neighbours: &[Id], layer: usize) -> CommandResult {
        let mut mended = Vec::new();
        for &id in neighbours {
            let mut links = self.links(id, layer)?;
            for other in self.ranked(id, neighbours)? {
                let has_few = links.len() < self.most_links(layer) / 2;
                if links.len() >= self.most_links(layer) || (!has_few && mended.contains(&id)) {
                    break;
                }
                let is_taken = !has_few && mended.contains(&other.id());
                if is_taken || other.id() == id || links.contains(&other.id()) {
                    continue;
                }
                let theirs = self.links(other.id(), layer)?;
                if theirs.len() >= self.most_links(layer) {
                    continue;
                }
                let shared = Vec::from_iter(theirs.into_iter().filter(|it| links.contains(it)));
                let is_needed = !self.is_covered(other, &shared)?;
                if is_needed || has_few {
                    self.connect(id, other.id(), layer)?;
                    links.push(other.id());
                }
                if is_needed {
                    mended.extend([id, other.id()]);
                }
            }
        }
        Ok(())
    }

    /// About the fuel for changing the links around one element, and for writing them.
    pub(super) fn linking_fuel(&self) -> usize {
        let links = self.most_links(0).min(self.len()) + 1;
        links * (300 + links * (links + 2 * self.header.shape.fuel()))
    }
}
