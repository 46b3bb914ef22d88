//! How the nodes are doing, and what an operator has to act on.

pub mod changes;
pub mod copies;
pub mod findings;
pub mod report;
pub mod survey;
