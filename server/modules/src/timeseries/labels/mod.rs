//! Queries by label.

use commands::spec::DataCommand;

pub(crate) static COMMANDS: &[DataCommand] = &[];
