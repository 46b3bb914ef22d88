//! Texts such as `$.name~` and `-$.a`, which are an expression in Redis 8.10, and name a member in the older grammar.
//!
//! They mean the expression. A program that was written for the member must not get another result unnoticed, so the older path is followed
//! too, and fails if it finds such a member.

use std::ops::Range;

use super::parse::NOT_A_PATH;
use crate::error::CommandError;

/// An unquoted name that only the older grammar reads as a name.
#[derive(Debug, PartialEq)]
pub(super) struct AmbiguousName<'a> {
    /// The whole path.
    pub(super) text: &'a [u8],
    /// The position of the name in it.
    pub(super) range: Range<usize>,
}

impl AmbiguousName<'_> {
    pub(super) fn name(&self) -> &[u8] {
        &self.text[self.range.clone()]
    }

    /// The error for a document that has the member.
    #[cold]
    pub(super) fn found(&self) -> CommandError {
        self.error("ERR ambiguous JSON path: it is an expression, but also names a member")
    }

    /// The error of a command that accepts no projections.
    #[cold]
    pub(super) fn refused(&self) -> CommandError {
        self.error(&NOT_A_PATH.to_string())
    }

    /// An error that ends with the same path, in which the name is quoted.
    fn error(&self, reason: &str) -> CommandError {
        let before = match &self.text[..self.range.start] {
            all @ [.., b'.', b'.'] => all,
            [before @ .., b'.'] | before => before,
        };
        CommandError::quoting([
            reason.as_bytes(),
            b". For the member, write ",
            before,
            b"[\"",
            self.name(),
            b"\"]",
            &self.text[self.range.end..],
        ])
    }
}
