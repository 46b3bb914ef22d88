//! Why a schema or a request is refused.

use std::fmt::Display;

/// The most bytes of a client's text that an error quotes.
const SHOWN_BYTES: usize = 100;

/// The code of an error that is due to one of TinyKV's own limits.
pub(crate) const LIMIT_OVER: &str = "SEARCH_LIMIT_OVER";

/// An error of this crate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text of an error reply, which begins with its code.
    #[error("{0}")]
    Reply(String),
    /// A query or an expression has too many brackets and operators around one clause.
    #[error(
        "SEARCH_SYNTAX Syntax error {position}: clauses may be nested {max_depth} deep at most"
    )]
    TooDeep {
        /// Where the limit is exceeded: the offset, and the text there.
        position: String,
        /// The limit.
        max_depth: usize,
    },
    /// An expression needs the property with this name, and the row has no value for it.
    #[error(
        "SEARCH_VALUE_NOT_FOUND Could not find the value for a parameter name, consider using EXISTS if applicable for {0}"
    )]
    MissingValue(String),
    /// The text of an error reply for a valid path whose values cannot be read from a document.
    #[error("{0}")]
    Unreadable(String),
    /// The [`Source`](crate::Source) has ended the search, and knows why.
    #[error("the search was interrupted")]
    Interrupted,
}

/// A result of this crate.
pub type Result<T = ()> = std::result::Result<T, Error>;

impl Error {
    /// An error with one of Redis's codes.
    pub(crate) fn coded(code: &str, text: impl Display) -> Self {
        Self::Reply(format!("{code} {text}"))
    }

    /// A mistake at `offset` of a query or expression.
    pub(crate) fn syntax(text: &[u8], offset: usize, reason: impl Display) -> Self {
        let position = position(text, offset);
        Self::Reply(format!("SEARCH_SYNTAX Syntax error {position}: {reason}"))
    }

    /// A mistake in the arguments of a command.
    pub(crate) fn argument(reason: impl Display) -> Self {
        Self::Reply(format!("SEARCH_PARSE_ARGS {reason}"))
    }

    /// A feature of Redis that is missing here.
    pub(crate) fn unsupported(feature: &[u8]) -> Self {
        Self::Reply(format!(
            "ERR {} is not supported by TinyKV's search",
            shown(feature)
        ))
    }

    /// A request that exceeds a limit.
    pub(crate) fn limit(reason: impl Display) -> Self {
        Self::coded(LIMIT_OVER, reason)
    }

    /// Why a document is not indexed. The text begins with [`LIMIT_OVER`] unless the document is malformed.
    pub(crate) fn into_reason(self) -> String {
        match self {
            Self::Unreadable(text) => Self::limit(text.trim_start_matches("ERR ")).to_string(),
            other => other.to_string(),
        }
    }

    pub(crate) fn too_much_memory() -> Self {
        Self::limit(
            "The search needs more memory than command-max-memory allows. Narrow the query, return fewer rows or fields, or raise the limit",
        )
    }

    pub(crate) fn too_many_fields() -> Self {
        Self::limit(format!(
            "A search may name {} fields at most",
            crate::request::MAX_LOADS
        ))
    }

    pub(crate) fn too_many_rows() -> Self {
        Self::limit(format!(
            "A search may have {} rows at most. Narrow the query",
            crate::request::MAX_ROWS
        ))
    }

    /// A name that is neither a field of the schema nor of the rows.
    pub(crate) fn unknown_property(name: &[u8]) -> Self {
        Self::Reply(format!(
            "SEARCH_PROP_NOT_FOUND Property `{}` not loaded nor in schema",
            shown(name)
        ))
    }
}

/// Names an offset of a query or expression, with the word that begins there.
pub(crate) fn position(text: &[u8], offset: usize) -> String {
    let rest = text.get(offset..).unwrap_or_default();
    let near = rest
        .split(u8::is_ascii_whitespace)
        .next()
        .filter(|it| !it.is_empty());
    let near = near.map_or("the end".to_owned(), shown);
    format!("at offset {offset} near {near}")
}

/// The start of a client's text, fit for one line of an error.
pub(crate) fn shown(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES)]).replace(char::is_control, " ")
}
