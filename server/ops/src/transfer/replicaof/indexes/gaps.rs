//! What a copy may lack of the source's search.

use base::config::search::{ROWS, UNLIMITED_ROWS, options};
use base::config::{Settings, cluster_value, directives};
use resp::Frame;

use super::definition::entry;
use super::{Ask, info, shown};

/// The defaults of Redis that differ from those here. They are no choice of the source's operator, and the manual names them.
const OF_REDIS: [(&str, &str); 4] = [
    ("search-timeout", "500"),
    ("search-min-prefix", "2"),
    ("search-max-prefix-expansions", "200"),
    ("search-max-aggregate-results", "2147483648"),
];

/// From this version of its module on, Redis scores with BM25STD by default.
const FIRST_WITH_BM25STD: u32 = 80000;

/// A kind of thing that a copy lacks, or may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Gap {
    Index,
    Vectors,
    Words,
    Forbidden,
    OfCluster,
    EfRuntime,
    Settings,
    Aliases,
    Untold,
    LaterChanges,
}

impl Gap {
    /// Whether clients would certainly miss something after the switch.
    pub(crate) fn is_obstacle(self) -> bool {
        matches!(
            self,
            Self::Index | Self::Vectors | Self::Words | Self::Forbidden
        )
    }

    /// The words before the list of names, and what to do.
    pub(crate) fn text_and_advice(self) -> (&'static str, &'static str) {
        match self {
            Self::Index => (
                "indexes that are not copied",
                "Change their schemas on the source, or create similar indexes here after the switch. docs/search.md lists what is missing.",
            ),
            Self::Vectors => (
                "indexes that are not copied, because the source does not describe their vector fields",
                "Update the source to RediSearch 2.8.10 or later, or send their FT.CREATE here after the switch.",
            ),
            Self::Words => (
                "synonyms, aliases or dictionaries that are not copied",
                "Add them here after the switch.",
            ),
            Self::Forbidden => (
                "search indexes or dictionaries are not copied, because the source refuses",
                "Allow that for masteruser.",
            ),
            Self::OfCluster => (
                "indexes of a Redis Cluster are not copied",
                "Do not change them during the copy, and create them here after the switch, with their synonyms, aliases and dictionaries.",
            ),
            Self::EfRuntime => (
                "indexes that get the default EF_RUNTIME of 10, because the source does not tell theirs",
                "If one was created with more, it finds fewer of the nearest vectors here. Create it anew after the switch, or put EF_RUNTIME into its queries.",
            ),
            Self::Settings => (
                "settings of the source's search that differ here",
                "Set them with RAFT.CLUSTER SET, or queries may have other results.",
            ),
            Self::Aliases => (
                "indexes whose aliases are not copied, because the source does not tell them",
                "Once the link is up, send FT.ALIASUPDATE for each alias to the source. Before that, do not change or drop an index by its alias.",
            ),
            Self::Untold => (
                "the source does not tell these of its search, so the copy lacks any that it has",
                "Add aliases and words here after the switch. Each index has all keys with its prefixes, matches no sounds, and never expires.",
            ),
            Self::LaterChanges => (
                "a TinyKV sends no later changes of indexes, aliases, synonyms and dictionaries, so these stay as they are copied",
                "Do not create or change any until the switch.",
            ),
        }
    }
}

/// The directives whose values on the source differ from `own`.
pub(super) fn other_settings(ask: Ask<'_>, own: &Settings) -> anyhow::Result<Vec<String>> {
    let mut theirs = Vec::new();
    if let Some(pairs) = ask(&[b"CONFIG", b"GET", b"search-*"])? {
        theirs.extend(
            ROWS.iter()
                .filter_map(|row| Some((row, shown(entry(&pairs, row.name)?.as_bytes()?)))),
        );
    }
    // Before Redis 8 there is only FT.CONFIG.
    if theirs.is_empty() {
        let Some(Frame::Array(pairs)) = ask(&[b"FT.CONFIG", b"GET", b"*"])? else {
            return Ok(vec![
                "unknown, because neither CONFIG GET nor FT.CONFIG GET tells them".to_owned(),
            ]);
        };
        for (name, row) in options().filter(|(_, row)| directives::lookup(row.name).is_some()) {
            let value = pairs.iter().find_map(|pair| entry(pair, &name)?.as_bytes());
            theirs.extend(value.map(|it| {
                (
                    row,
                    shown(it).replace("unlimited", &UNLIMITED_ROWS.to_string()),
                )
            }));
        }
        if module_version(&info(ask, "modules")?).is_some_and(|it| it < FIRST_WITH_BM25STD) {
            let scorer = ROWS.iter().find(|row| row.name == "search-default-scorer");
            theirs.extend(scorer.map(|row| (row, "TFIDF".to_owned())));
        }
    }
    let differing = theirs.into_iter().filter_map(|(row, value)| {
        let (value, here) = (
            cluster_value(row, &value).unwrap_or(value),
            row.kind.get(own),
        );
        let are_defaults = here == row.default && OF_REDIS.contains(&(row.name, value.as_str()));
        (value != here && !are_defaults).then(|| format!("{} {value} (here {here})", row.name))
    });
    Ok(differing.collect())
}

fn module_version(info: &str) -> Option<u32> {
    let (_, rest) = info.split_once("name=search,ver=")?;
    rest.split(',').next()?.parse().ok()
}
