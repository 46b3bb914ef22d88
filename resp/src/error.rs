//! Protocol errors, which end a connection.

/// A request that cannot be understood. The connection is closed after its text has been sent as an error reply.
///
/// Displays as Redis sends it after `-ERR `, for instance `Protocol error: invalid bulk length`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Protocol error: {0}")]
pub struct ProtocolError(pub(crate) Violation);

impl ProtocolError {
    /// Whether Redis closes the connection without sending the text (only when the query buffer's limit is exceeded).
    pub fn is_silent(&self) -> bool {
        self.0 == Violation::QueryBufferLimit
    }
}

/// What was wrong with the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Violation {
    #[error("invalid multibulk length")]
    MultibulkLength,
    #[error("unauthenticated multibulk length")]
    UnauthenticatedMultibulkLength,
    #[error("too big mbulk count string")]
    MultibulkCountTooBig,
    #[error("expected '$', got '{}'", char::from(*.0))]
    ExpectedDollar(u8),
    #[error("invalid bulk length")]
    BulkLength,
    #[error("unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    #[error("too big bulk count string")]
    BulkCountTooBig,
    #[error("too big inline request")]
    InlineTooBig,
    #[error("unbalanced quotes in request")]
    UnbalancedQuotes,
    #[error("query buffer limit exceeded")]
    QueryBufferLimit,
}

impl From<Violation> for ProtocolError {
    fn from(violation: Violation) -> Self {
        ProtocolError(violation)
    }
}
