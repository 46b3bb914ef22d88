//! Changes a document, and records the [effects](crate::effects) for Redis replicas.
//!
//! The modules of Redis and Valkey disagree on filters, negative indexes, arithmetic and more. So a replica never gets the client's
//! command. It gets one simple command for each change, whose path names one place. If there are too many changes, or the modules would
//! read a name differently, the replica gets the smallest value that contains all changes.

use std::ops::Range;

use keyspace::dataset::Txn;
use keyspace::skew::ClockSkew;
use keyspace::types::Edit;
use keyspace::types::json::{self, Document, Json, JsonValue, Shape};

use super::path::{self, Way};
use crate::effects::Effects;

/// The commands for one document may take as many bytes as the document, within these bounds.
const MIN_LOG_BYTES: usize = 4 << 10;
const MAX_LOG_BYTES: usize = 8 << 20;

/// The overhead of a command besides its key, its path and its arguments.
const BYTES_OF_COMMAND: usize = 128;

/// Valkey refuses a path of more than 128 KB, and a path has up to 127 names.
const MAX_NAME_BYTES: usize = 1000;

const SET: &str = "JSON.SET";

/// A document that is being changed.
pub(super) struct Editor<'e, 'a> {
    pub(super) document: &'e mut Document,
    pub(super) edit: &'e mut Edit<'a>,
    /// Set only while there are Redis replicas.
    pub(super) log: Option<&'e mut Log>,
}

/// The changes of one document.
pub(super) struct Log {
    key: Vec<u8>,
    /// `None` if the commands would not cover all changes.
    commands: Option<Vec<Command>>,
    bytes: usize,
    /// The way to the smallest value that contains all changes.
    common_way: Option<Way>,
}

struct Command {
    name: &'static str,
    path: Vec<u8>,
    args: Vec<Vec<u8>>,
}

/// Whether all modules read the quoted name the same way.
fn has_common_spelling(name: &[u8]) -> bool {
    name.len() <= MAX_NAME_BYTES
        && !name
            .iter()
            .any(|byte| matches!(byte, ..b' ' | b'"' | b'\\' | b'~'))
}

fn quoted(name: &[u8]) -> Vec<u8> {
    [b"[\"", name, b"\"]"].concat()
}

/// Writes `way` as a path, up to the first name without a common spelling. Also returns the number of steps written.
fn spell(root: Json<'_>, way: &[u32]) -> (Vec<u8>, usize) {
    let (mut text, mut steps) = (b"$".to_vec(), 0);
    for child in path::children_on(root, way) {
        match child {
            path::Child::Element(nth) => text.extend(format!("[{nth}]").bytes()),
            path::Child::Member(name) if has_common_spelling(&name) => text.extend(quoted(&name)),
            path::Child::Member(_) => break,
        }
        steps += 1;
    }
    (text, steps)
}

fn number(number: usize) -> Vec<u8> {
    number.to_string().into_bytes()
}

impl Command {
    fn new(name: &'static str, args: impl IntoIterator<Item = Vec<u8>>) -> Self {
        Self {
            name,
            path: Vec::new(),
            args: args.into_iter().collect(),
        }
    }

    fn of_member(self, name: &[u8]) -> Option<Self> {
        has_common_spelling(name).then(|| Self {
            path: quoted(name),
            ..self
        })
    }
}

impl Editor<'_, '_> {
    pub(super) fn at(&self, way: &[u32]) -> Option<Json<'_>> {
        self.document.at(way)
    }

    /// Records a change of the value at `way`, before it is made. `command` gets that value, and its path is relative to it.
    fn note(&mut self, way: &[u32], command: impl FnOnce(Option<Json<'_>>) -> Option<Command>) {
        let Some(log) = &mut self.log else {
            return;
        };
        let common = log.common_way.get_or_insert_with(|| Way::from(way));
        common.truncate(path::common_len(common, way));
        let root = self.document.root();
        let max_bytes = root
            .map_or(0, Json::document_bytes)
            .clamp(MIN_LOG_BYTES, MAX_LOG_BYTES);
        let Some(mut commands) = log.commands.take().filter(|_| log.bytes <= max_bytes) else {
            return;
        };
        let (start, steps) = root.map_or((b"$".to_vec(), 0), |root| spell(root, way));
        if steps == way.len()
            && let Some(mut command) = command(self.document.at(way))
        {
            command.path.splice(..0, start);
            let words = command.args.iter().chain([&log.key, &command.path]);
            log.bytes += BYTES_OF_COMMAND + words.map(Vec::len).sum::<usize>();
            commands.push(command);
            log.commands = Some(commands);
        }
    }

    /// Sets the value at `way`: see [`Document::set`].
    pub(super) fn set(&mut self, way: &[u32], value: Json<'_>) {
        self.note(way, |_| Some(Command::new(SET, [json::text(value)])));
        self.document.set(way, value, self.edit);
    }

    /// Replaces a string by `longer`, which is the string plus `suffix`.
    pub(super) fn append(&mut self, way: &[u32], longer: Json<'_>, suffix: Json<'_>) {
        self.note(way, |_| {
            Some(match longer.shape() {
                // Valkey would end the string there.
                Shape::String(text) if text.contains(&0) => return None,
                _ => Command::new("JSON.STRAPPEND", [json::text(suffix)]),
            })
        });
        self.document.set(way, longer, self.edit);
    }

    /// Inserts elements into an array.
    pub(super) fn insert(&mut self, way: &[u32], at: usize, elements: &[JsonValue]) {
        self.note(way, |array| {
            let texts = elements.iter().map(|value| json::text(value.json()));
            Some(match at == array?.len() {
                true => Command::new("JSON.ARRAPPEND", texts),
                false => Command::new("JSON.ARRINSERT", [number(at)].into_iter().chain(texts)),
            })
        });
        self.document.splice(way, at..at, elements, self.edit);
    }

    /// Removes elements of an array: see [`Document::remove_elements`].
    pub(super) fn remove_elements(&mut self, way: &[u32], ranges: &[Range<usize>]) {
        if self.log.is_some() {
            let mut len = self.at(way).map_or(0, Json::len);
            for range in ranges {
                let range = range.start..range.end.min(len);
                self.note_removal(way, range.clone(), len);
                len -= range.len();
            }
        }
        self.document.remove_elements(way, ranges, self.edit);
    }

    /// Avoids JSON.DEL: some modules delete the key with the root's last child, and some miss elements of a slice.
    fn note_removal(&mut self, way: &[u32], range: Range<usize>, len: usize) {
        let keep = |kept: Range<usize>| {
            Command::new("JSON.ARRTRIM", [kept.start, kept.end - 1].map(number))
        };
        match (range.start == 0, range.end == len) {
            _ if range.is_empty() => {}
            (true, true) => self.note(way, |_| Some(Command::new("JSON.CLEAR", []))),
            (true, false) => self.note(way, |_| Some(keep(range.end..len))),
            (false, true) => self.note(way, |_| Some(keep(0..range.start))),
            (false, false) => {
                for nth in range.rev() {
                    self.note(way, |_| Some(Command::new("JSON.ARRPOP", [number(nth)])));
                }
            }
        }
    }

    /// Adds a member to an object: see [`Document::add_member`].
    pub(super) fn add_member(&mut self, way: &[u32], name: &[u8], value: Json<'_>) -> usize {
        self.note(way, |_| {
            let command = Command::new(SET, [json::text(value)]).of_member(name);
            // Valkey reads a slash in a new name as a further step of the path.
            command.filter(|_| !name.contains(&b'/'))
        });
        self.document.add_member(way, name, value, self.edit)
    }

    /// See [`Document::remove_member`]. Only an object that is not paged can keep the order of its members.
    pub(super) fn remove_member(&mut self, way: &[u32], nth: usize, keeps_order: bool) {
        self.note(way, |object| match object?.len() {
            1 => Some(Command::new("JSON.CLEAR", [])),
            _ => Command::new("JSON.DEL", []).of_member(object?.children_from(nth).next()?.0),
        });
        match keeps_order && !self.at(way).is_some_and(Json::is_paged) {
            true => self.document.splice(way, nth..nth + 1, &[], self.edit),
            false => self.document.remove_member(way, nth, self.edit),
        }
    }

    /// Removes the document, and with it the key.
    pub(super) fn remove_root(&mut self) {
        self.document.remove_root(self.edit);
    }
}

impl Log {
    pub(super) fn new(key: &[u8]) -> Self {
        Self {
            key: key.to_vec(),
            commands: Some(Vec::new()),
            bytes: 0,
            common_way: None,
        }
    }

    /// Adds the effects, after the document was changed.
    pub(super) fn send(
        self,
        txn: &mut Txn<'_>,
        effects: &mut Effects,
        skew: ClockSkew,
    ) -> storage::Result<()> {
        effects.add_side_effects(txn);
        let (db, key, view) = (txn.db(), &self.key[..], txn.view());
        let object = view.peek(key)?;
        let Some(root) = object.as_ref().and_then(|object| object.json()) else {
            effects.push(db, &[b"DEL", key]);
            return Ok(());
        };
        let commands = self.commands.or_else(|| {
            let way = self.common_way?;
            let (path, steps) = spell(root, &way);
            let value = root
                .at(&way[..steps])
                .filter(|value| effects.reserve(value.bytes()))?;
            Some(vec![Command {
                path,
                ..Command::new(SET, [json::text(value)])
            }])
        });
        for Command { name, path, args } in commands.unwrap_or_default() {
            let mut words = vec![name.as_bytes(), key, &path];
            words.extend(args.iter().map(Vec::as_slice));
            effects.push(db, &words);
            // Valkey drops the time to live with the old root.
            if name == SET
                && path::is_root(&path)
                && let Some(at_ms) = object.as_ref().and_then(|object| object.expire_at_ms())
            {
                let at_ms = skew.unix_ms(at_ms).max(1).to_string();
                effects.push(db, &[b"PEXPIREAT", key, at_ms.as_bytes()]);
            }
        }
        Ok(())
    }
}
