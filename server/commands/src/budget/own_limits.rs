//! The errors of the limits that TinyKV has and Redis does not. A program that is correct for Redis does not expect them, so a script or
//! transaction that gets one is undone.
//!
//! Errors pass through several crates as text, so they are recognized by their text. All replicas must agree: a change needs a new level.

/// How each error begins. No argument of a client comes that early in an error.
const BEGINNINGS: &[&str] = &[
    // Memory, work and disk.
    "ERR this needs more memory than command-max-memory",
    "ERR the command needs all of a collection",
    "ERR the command would take too long",
    "ERR the reply would be longer",
    "OOM command not allowed when used disk",
    "MISCONF The disk is nearly full",
    // Replies that differ between nodes.
    "ERR A script that writes cannot call",
    // Arguments.
    "ERR the pattern would take too long",
    "ERR GEOSEARCH BYPOLYGON must have at most",
    "ERR XREADGROUP may name the same stream",
    "ERR fieldsets may use at most",
    "ERR the new name is too long",
    "ERR a JSON path may have",
    "ERR invalid JSON path: expected at most",
    "ERR the JSON path takes too much work",
    "ERR invalid regular expression: it is nested too deeply",
    "ERR invalid regular expression: it is too large",
    "ERR the FILTER expression is nested too deeply",
    "ERR the projection is too large",
    "ERR TSDB: the filter is longer",
    // Values.
    "ERR a JSON document may take",
    "ERR the filter would exceed",
    "ERR Insufficient memory: the filter would exceed",
    "ERR TSDB: the labels of a series may take",
    "ERR TSDB: the rules of a series may take",
    "ERR TSDB: the name or the labels are too long",
    // The catalog.
    "ERR too many loaded scripts",
    "ERR too many functions",
    "ERR a library name may have",
    "SEARCH_LIMIT_OVER A ",
    "SEARCH_LIMIT_OVER IF may have",
    "SEARCH_LIMIT_OVER Index definitions",
    "SEARCH_LIMIT_OVER Synonyms and dictionaries",
    "SEARCH_LIMIT_OVER The definition of an index",
];

/// The text of an encoded reply, if it is the error of such a limit.
#[inline]
pub fn own_limit_in(reply: &[u8]) -> Option<&str> {
    let text = reply.strip_prefix(b"-")?.strip_suffix(b"\r\n")?;
    let is_limit = BEGINNINGS.iter().any(|it| text.starts_with(it.as_bytes()));
    str::from_utf8(text).ok().filter(|_| is_limit)
}
