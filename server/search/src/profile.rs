//! What one index has done for a request, for FT.PROFILE.

use prost::Message;

/// The work of one index.
#[derive(Clone, PartialEq, Message)]
pub struct Profile {
    /// The clauses of the query, each before those inside it.
    #[prost(message, repeated, tag = "1")]
    pub clauses: Vec<ProfiledClause>,
    /// The documents that match the query.
    #[prost(uint64, tag = "2")]
    pub matches: u64,
    /// The documents that got a score.
    #[prost(uint64, tag = "3")]
    pub scored: u64,
    /// The rows that the index has returned.
    #[prost(uint64, tag = "4")]
    pub rows: u64,
}

/// A clause of a query.
#[derive(Clone, PartialEq, Message)]
pub struct ProfiledClause {
    /// Its type, such as `UNION`.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// Its word, tag or field.
    #[prost(string, optional, tag = "2")]
    pub term: Option<String>,
    /// The documents that it has found. It may skip those that another clause has ruled out.
    #[prost(uint64, tag = "3")]
    pub matches: u64,
    /// The clauses right inside it.
    #[prost(uint32, tag = "4")]
    pub children: u32,
}
