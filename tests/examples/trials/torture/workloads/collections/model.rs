//! What the large collections must contain, and the commands that change them.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use resp::Frame;

use crate::torture::stage::{items, number, text};

const ELEMENT_BYTES: usize = 500;

/// The four collections take turns at these numbers of elements: 100 KB, 500 KB, 850 KB and 2 MB.
const SIZES: [usize; 4] = [200, 1_000, SWINGING_SIZE, 4_000];

/// The collection that begins with this size grows and shrinks within [`SWING`]. So it crosses the 1 MB above which it is kept on disk.
const SWINGING_SIZE: usize = 1_700;
const SWING: Range<usize> = 1_300..2_500;
const SWING_PER_STEP: usize = 32;

/// The first bytes of the bitmap. Only [`Model::add_once`] changes them.
const ONCE_BYTES: usize = 50_000;

/// The numbers of a collection's elements. New ones come at the end, and old ones leave at the start.
struct Window {
    numbers: Range<usize>,
    /// Whether it grows at present. `None` if it keeps its size.
    grows: Option<bool>,
}

impl Window {
    /// Returns the numbers that have left, and those that have come.
    fn slide(&mut self) -> (Range<usize>, Range<usize>) {
        if let Some(grows) = &mut self.grows
            && !SWING.contains(&self.numbers.len())
        {
            *grows = self.numbers.len() < SWING.start;
        }
        let (removed, added) = match self.grows {
            None => (1, 1),
            Some(true) => (1, SWING_PER_STEP),
            Some(false) => (SWING_PER_STEP, 1),
        };
        let Range { start, end } = self.numbers;
        self.numbers = start + removed..end + added;
        (start..start + removed, end..end + added)
    }
}

/// The contents after all commands that were returned so far.
pub(super) struct Model {
    /// Of the hash, the sorted set, the list and the bitmap.
    keys: [String; 4],
    windows: [Window; 4],
    random: ChaCha8Rng,
    hash: BTreeMap<String, String>,
    scores: BTreeMap<String, usize>,
    list: VecDeque<String>,
    bitmap: Vec<u8>,
}

/// An element of full length that begins with `name`.
fn element(name: impl std::fmt::Display) -> String {
    format!("{:.<ELEMENT_BYTES$}", name.to_string())
}

fn words(each: impl Iterator<Item = String>) -> String {
    each.collect::<Vec<_>>().join(" ")
}

impl Model {
    /// Also returns the commands that create the collections.
    pub(super) fn new(keys: [String; 4], run: u64) -> (Self, Vec<String>) {
        let sizes: [usize; 4] = std::array::from_fn(|nth| SIZES[(run as usize + nth) % 4]);
        let bitmap: String = (0..sizes[3]).map(element).collect();
        let mut commands = vec![
            format!("DEL {}", keys.join(" ")),
            format!("SET {} {bitmap}", keys[3]),
        ];
        let mut model = Self {
            keys,
            windows: sizes.map(|size| Window {
                numbers: 0..size,
                grows: (size == SWINGING_SIZE).then_some(true),
            }),
            random: ChaCha8Rng::seed_from_u64(run),
            hash: BTreeMap::new(),
            scores: BTreeMap::new(),
            list: VecDeque::new(),
            bitmap: bitmap.into_bytes(),
        };
        commands.extend([
            model.add_fields(0..sizes[0]),
            model.add_members(0..sizes[1]),
            model.push(0..sizes[2]),
        ]);
        (model, commands)
    }

    /// Commands that may be repeated at any later time, because nothing else touches their elements.
    pub(super) fn add_once(&mut self, step: usize) -> Vec<String> {
        let ([hash, sorted, _, bitmap], name) = (&self.keys, format!("once:{step}"));
        self.hash.insert(name.clone(), step.to_string());
        self.scores.insert(name.clone(), step);
        self.bitmap[step % ONCE_BYTES] |= 0x80;
        vec![
            format!("HSET {hash} {name} {step}"),
            format!("ZADD {sorted} {step} {name}"),
            format!("SETBIT {bitmap} {} 1", step % ONCE_BYTES * 8),
        ]
    }

    /// Commands that add, remove and change elements. They must run exactly once. Some of their results depend on the old elements.
    pub(super) fn change(&mut self, step: usize) -> Vec<String> {
        [
            &self.change_hash(step)[..],
            &self.change_sorted_set(),
            &self.change_list(step),
            &self.change_bitmap(),
        ]
        .concat()
    }

    fn add_fields(&mut self, numbers: Range<usize>) -> String {
        let pairs = numbers.map(|it| {
            self.hash.insert(it.to_string(), element(it));
            format!("{it} {}", element(it))
        });
        format!("HSET {} {}", self.keys[0], words(pairs))
    }

    fn add_members(&mut self, numbers: Range<usize>) -> String {
        let pairs = numbers.map(|it| {
            self.scores.insert(element(it), it);
            format!("{it} {}", element(it))
        });
        format!("ZADD {} {}", self.keys[1], words(pairs))
    }

    fn push(&mut self, numbers: Range<usize>) -> String {
        self.list.extend(numbers.clone().map(element));
        format!("RPUSH {} {}", self.keys[2], words(numbers.map(element)))
    }

    fn change_hash(&mut self, step: usize) -> [String; 4] {
        let (removed, added) = self.windows[0].slide();
        let (key, added) = (self.keys[0].clone(), self.add_fields(added));
        let removed = removed.map(|it| it.to_string());
        let removed = words(removed.inspect(|it| _ = self.hash.remove(it)));
        let field = self.random.random_range(self.windows[0].numbers.clone());
        let value = element(format_args!("step:{step}"));
        self.hash.insert(field.to_string(), value.clone());
        let sum = self.hash.entry("sum".to_owned()).or_default();
        *sum = (sum.parse().unwrap_or(0) + step).to_string();
        [
            added,
            format!("HDEL {key} {removed}"),
            format!("HSET {key} {field} {value}"),
            format!("HINCRBY {key} sum {step}"),
        ]
    }

    fn change_sorted_set(&mut self) -> [String; 3] {
        let (removed, added) = self.windows[1].slide();
        let (key, added) = (self.keys[1].clone(), self.add_members(added));
        let removed = words(
            removed
                .map(element)
                .inspect(|it| _ = self.scores.remove(it)),
        );
        let member = element(self.random.random_range(self.windows[1].numbers.clone()));
        let increment = self.random.random_range(1..1_000);
        *self.scores.get_mut(&member).expect("it is in the window") += increment;
        [
            added,
            format!("ZREM {key} {removed}"),
            format!("ZINCRBY {key} {increment} {member}"),
        ]
    }

    fn change_list(&mut self, step: usize) -> [String; 4] {
        let (removed, added) = self.windows[2].slide();
        let (key, added) = (self.keys[2].clone(), self.push(added));
        self.list.drain(..removed.len());
        let index = self.random.random_range(0..self.list.len());
        let value = element(format_args!("step:{step}"));
        self.list[index].clone_from(&value);
        self.list.rotate_left(1);
        [
            added,
            format!("LPOP {key} {}", removed.len()),
            format!("LSET {key} {index} {value}"),
            format!("LMOVE {key} {key} LEFT RIGHT"),
        ]
    }

    /// A bitmap cannot shrink, so it crosses the limit only once.
    fn change_bitmap(&mut self) -> [String; 2] {
        let (key, length) = (&self.keys[3], self.bitmap.len());
        let set_at = match self.windows[3].grows.is_some() && length < SWING.end * ELEMENT_BYTES {
            true => length + SWING_PER_STEP * ELEMENT_BYTES,
            false => self.random.random_range(ONCE_BYTES..length),
        };
        self.bitmap.resize(length.max(set_at + 1), 0);
        self.bitmap[set_at] |= 0x80;
        let counter_at = self.random.random_range(ONCE_BYTES..length);
        self.bitmap[counter_at] = self.bitmap[counter_at].wrapping_add(1);
        [
            format!("SETBIT {key} {} 1", set_at * 8),
            format!("BITFIELD {key} INCRBY u8 #{counter_at} 1"),
        ]
    }

    /// Reads all collections with `ask`. The error names the first element that is wrong.
    pub(super) fn check(&self, ask: impl Fn(&str) -> Result<Frame, String>) -> Result<(), String> {
        let [hash, sorted, list, bitmap] = &self.keys;
        let reply = ask(&format!("HGETALL {hash}"))?;
        let mut found = Vec::from_iter(pairs(&reply));
        found.sort_unstable();
        let expected = self.hash.iter().map(|(field, value)| (&**field, &**value));
        compare(hash, found, expected)?;

        let reply = ask(&format!("ZRANGE {sorted} 0 -1 WITHSCORES"))?;
        let found = pairs(&reply).map(|(member, score)| (score.parse().ok(), member));
        let mut expected =
            Vec::from_iter(self.scores.iter().map(|(it, score)| (Some(*score), &**it)));
        expected.sort_unstable();
        compare(sorted, found, expected)?;

        let reply = ask(&format!("LRANGE {list} 0 -1"))?;
        compare(
            list,
            items(&reply).iter().map(text),
            self.list.iter().map(String::as_str),
        )?;

        let reply = ask(&format!("GET {bitmap}"))?;
        if reply.as_bytes() != Some(&self.bitmap[..]) {
            compare(bitmap, reply.as_bytes().unwrap_or_default(), &self.bitmap)?;
        }

        for (command, length) in [
            (format!("HLEN {hash}"), self.hash.len()),
            (format!("ZCARD {sorted}"), self.scores.len()),
            (format!("LLEN {list}"), self.list.len()),
        ] {
            compare(&command, number(&ask(&command)?), [length as u64])?;
        }
        Ok(())
    }
}

fn pairs(reply: &Frame) -> impl Iterator<Item = (&str, &str)> {
    let (pairs, _) = items(reply).as_chunks();
    pairs
        .iter()
        .map(|[first, second]| (text(first), text(second)))
}

fn compare<T: PartialEq + std::fmt::Debug>(
    key: &str,
    found: impl IntoIterator<Item = T>,
    expected: impl IntoIterator<Item = T>,
) -> Result<(), String> {
    let (mut found, mut expected, mut place) = (found.into_iter(), expected.into_iter(), 0);
    loop {
        match (found.next(), expected.next()) {
            (None, None) => return Ok(()),
            (found, expected) if found == expected => place += 1,
            (found, expected) => {
                let complaint =
                    format!("{key} has {found:?} at place {place}, instead of {expected:?}");
                return Err(complaint.replace("..", ""));
            }
        }
    }
}
