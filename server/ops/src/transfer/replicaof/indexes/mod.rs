//! Copies what the source has for search: indexes, synonyms, aliases and dictionaries. Its RDB file has them in a module's private format,
//! so they are rebuilt from its replies instead.
//!
//! What cannot be copied does not stop the copy of the keys. It is a [`Gap`], which the log names, and RAFT.SOURCE CHECK beforehand.

mod definition;
mod gaps;

use std::collections::{BTreeMap, BTreeSet};

use base::config::Settings;
use bytes::BytesMut;
use os::logging::list;
use os::outbound::Outbound;
use resp::Frame;
use state_machine::framing;
use storage::engine::memory::MemoryEngine;
use storage::ids::DB_COUNT;

use self::definition::{entry, words};
pub(crate) use self::gaps::Gap;
use crate::transfer::import::scratch::Scratch;

/// A longer reply is an error.
const MAX_REPLY_BYTES: usize = 64 << 20;
/// A longer list of words takes several commands.
const WORDS_OF_COMMAND: usize = 1000;
/// A batch of this size takes no further command.
const BATCH_BYTES: usize = 512 << 10;

/// Sends a command to the source. The reply is `None` if the source refuses it, and an error if the connection fails.
pub(crate) type Ask<'a> = &'a mut dyn FnMut(&[&[u8]]) -> anyhow::Result<Option<Frame>>;

/// Batches of commands, each with its database.
pub(super) type Batches = Vec<(u32, BytesMut)>;

/// What a copy gets for search, and what it lacks.
#[derive(Default)]
pub(crate) struct SearchCopy {
    batches: Batches,
    /// How many indexes are copied.
    pub(crate) indexes: usize,
    /// How many groups of synonyms are.
    pub(crate) synonym_groups: usize,
    /// Each gap with the names that it concerns.
    pub(crate) gaps: BTreeMap<Gap, BTreeSet<String>>,
}

/// The commands that give a copy the search of `server`. Logs what they lack.
pub(super) fn ask(
    server: &mut Outbound<'_>,
    settings: &Settings,
    is_of_cluster: bool,
) -> anyhow::Result<Batches> {
    let ask: Ask<'_> = &mut |command| {
        Ok(Some(server.exchange(command, MAX_REPLY_BYTES)?).filter(|it| !it.is_error()))
    };
    let copy = SearchCopy::of(ask, settings, is_of_cluster)?;
    for (gap, names) in &copy.gaps {
        let (text, advice) = gap.text_and_advice();
        tracing::warn!("REPLICAOF: {text}: {}. {advice}", list(names));
    }
    if copy.indexes > 0 {
        tracing::info!("REPLICAOF: search {}", copy.summary());
    }
    Ok(copy.batches)
}

impl SearchCopy {
    /// Asks the source, on behalf of a cluster with this level and these settings.
    pub(crate) fn of(
        ask: Ask<'_>,
        settings: &Settings,
        is_of_cluster: bool,
    ) -> anyhow::Result<Self> {
        let is_tinykv = info(ask, "server")?.contains("\ntinykv_version:");
        let mut survey = Survey {
            ask,
            is_tinykv,
            is_of_cluster,
            db: 0,
            scratch: Scratch::open(MemoryEngine::new(), 0, 0)?,
            copy: Self::default(),
        };
        // Redis has indexes only in database 0. A server that refuses SELECT is there already.
        for db in 0..if is_tinykv { DB_COUNT } else { 1 } {
            survey.db = db.into();
            if (survey.ask)(&[b"SELECT", db.to_string().as_bytes()])?.is_some() || db == 0 {
                survey.database()?;
            } else if !is_of_cluster {
                survey.note(
                    Gap::Untold,
                    "indexes of other databases than 0 (SELECT is refused)",
                );
            }
        }
        if survey.copy.indexes > 0 {
            for line in gaps::other_settings(survey.ask, settings)? {
                survey.note(Gap::Settings, line);
            }
        }
        Ok(survey.copy)
    }

    /// What is copied, for operators.
    pub(crate) fn summary(&self) -> String {
        format!(
            "indexes that are copied: {}; their groups of synonyms: {}",
            self.indexes, self.synonym_groups
        )
    }
}

/// A section of the source's INFO; empty if it is refused.
fn info(ask: Ask<'_>, section: &str) -> anyhow::Result<String> {
    let reply = ask(&[b"INFO", section.as_bytes()])?;
    Ok(
        String::from_utf8_lossy(reply.as_ref().and_then(Frame::as_bytes).unwrap_or_default())
            .into_owned(),
    )
}

/// A [`SearchCopy`] in the making.
struct Survey<'a> {
    ask: Ask<'a>,
    is_tinykv: bool,
    is_of_cluster: bool,
    db: u32,
    /// Each command is tried here, because one that fails in the log would end the copy.
    scratch: Scratch,
    copy: SearchCopy,
}

impl Survey<'_> {
    fn note(&mut self, gap: Gap, name: impl Into<String>) {
        self.copy.gaps.entry(gap).or_default().insert(name.into());
    }

    fn ask_words(&mut self, command: &[&[u8]]) -> anyhow::Result<Option<Vec<Vec<u8>>>> {
        Ok((self.ask)(command)?.as_ref().and_then(words))
    }

    fn database(&mut self) -> anyhow::Result<()> {
        let Some(names) = self.ask_words(&[b"FT._LIST"])? else {
            self.note(Gap::Forbidden, "FT._LIST");
            return Ok(());
        };
        if self.is_of_cluster {
            names
                .iter()
                .for_each(|it| self.note(Gap::OfCluster, shown(it)));
            return Ok(());
        }
        for name in &names {
            self.index(name)?;
        }
        let dictionaries = match self.is_tinykv {
            true => self.ask_words(&[b"FT._DICTLIST"])?,
            false => None,
        };
        if dictionaries.is_none() && !names.is_empty() {
            self.note(Gap::Untold, "dictionaries");
        }
        for name in dictionaries.unwrap_or_default() {
            match self.ask_words(&[b"FT.DICTDUMP", &name])? {
                Some(words) => _ = self.add_words(&[b"FT.DICTADD", &name], &words),
                None => self.note(Gap::Forbidden, "FT.DICTDUMP"),
            }
        }
        Ok(())
    }

    fn index(&mut self, name: &[u8]) -> anyhow::Result<()> {
        let info = (self.ask)(&[b"FT.INFO", name])?.unwrap_or(Frame::Null);
        if definition::hides_vectors(&info) {
            self.note(Gap::Vectors, shown(name));
            return Ok(());
        }
        let created = match definition::of(&info) {
            Some(arguments) => self.add(&[b"FT.CREATE", name], &arguments),
            None => Err("FT.INFO is refused, or not understood".to_owned()),
        };
        if let Err(why) = created {
            self.note(Gap::Index, format!("{} ({why})", shown(name)));
            return Ok(());
        }
        self.copy.indexes += 1;
        if definition::hides_ef_runtime(&info) {
            self.note(Gap::EfRuntime, shown(name));
        }
        match self.is_tinykv {
            true => self.note(Gap::LaterChanges, shown(name)),
            false => ["PHONETIC", "SKIPINITIALSCAN", "TEMPORARY"]
                .into_iter()
                .for_each(|it| self.note(Gap::Untold, it)),
        }
        self.aliases(name, &info)?;
        self.synonyms(name)
    }

    /// TinyKV tells them in FT.INFO, and Redis has FT.ALIASLIST from 8.10 on.
    fn aliases(&mut self, name: &[u8], info: &Frame) -> anyhow::Result<()> {
        let aliases = match entry(info, "aliases") {
            Some(list) => words(list),
            None => self.ask_words(&[b"FT.ALIASLIST", name])?,
        };
        match aliases {
            None if self.is_tinykv => self.note(Gap::Untold, "aliases"),
            None => self.note(Gap::Aliases, shown(name)),
            Some(_) => {}
        }
        for alias in aliases.unwrap_or_default() {
            self.add_words(&[b"FT.ALIASADD", &alias], &[name.to_vec()]);
        }
        Ok(())
    }

    fn synonyms(&mut self, name: &[u8]) -> anyhow::Result<()> {
        let dump = (self.ask)(&[b"FT.SYNDUMP", name])?;
        let Some(groups) = dump.as_ref().and_then(definition::synonym_groups) else {
            self.note(Gap::Untold, "synonyms (FT.SYNDUMP is refused)");
            return Ok(());
        };
        for (group, words) in groups {
            let is_added = self.add_words(&[b"FT.SYNUPDATE", name, &group], &words);
            self.copy.synonym_groups += usize::from(is_added);
        }
        Ok(())
    }

    /// Adds commands that begin with `head`, for all `words`. Returns false after it has noted a gap.
    fn add_words(&mut self, head: &[&[u8]], words: &[Vec<u8>]) -> bool {
        let added = words
            .chunks(WORDS_OF_COMMAND)
            .try_for_each(|it| self.add(head, it));
        added
            .map_err(|why| {
                self.note(
                    Gap::Words,
                    format!("{} {} ({why})", shown(head[0]), shown(head[1])),
                )
            })
            .is_ok()
    }

    /// Adds a command to the copy, or tells why it would fail.
    fn add(&mut self, head: &[&[u8]], rest: &[Vec<u8>]) -> Result<(), String> {
        let args = Vec::from_iter(head.iter().copied().chain(rest.iter().map(Vec::as_slice)));
        let mut command = BytesMut::new();
        framing::push(&mut command, &args);
        let reply = self
            .scratch
            .execute(self.db, command.clone().freeze())
            .map_err(|it| it.to_string())?;
        if let Some(error) = reply.strip_prefix(b"-") {
            return Err(String::from_utf8_lossy(error.trim_ascii_end()).into_owned());
        }
        match self.copy.batches.last_mut() {
            Some((db, batch)) if *db == self.db && batch.len() < BATCH_BYTES => {
                batch.unsplit(command)
            }
            _ => self.copy.batches.push((self.db, command)),
        }
        Ok(())
    }
}

fn shown(name: &[u8]) -> String {
    const MAX_CHARS: usize = 64;
    name.escape_ascii()
        .take(MAX_CHARS)
        .map(char::from)
        .collect()
}

#[cfg(test)]
mod tests;
