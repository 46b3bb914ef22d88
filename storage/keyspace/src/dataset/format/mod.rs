//! The records on disk: their order, their keys and their values.

pub(super) mod position;
pub(super) mod record;
pub(super) mod system;
