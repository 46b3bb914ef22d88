//! How the Stores are doing, and what an operator has to act on.

pub mod findings;
pub mod report;
pub mod survey;
