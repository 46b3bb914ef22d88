//! TimeSeries.

pub(crate) mod labels;

use commands::spec::DataCommand;
use storage::types::Kind;
use storage::types::paged::Format;

pub(crate) static COMMANDS: &[DataCommand] = &[];

pub(crate) static FORMAT: Format = Format {
    kind: Kind::TimeSeries,
    module_types: &[],
    write: |_, _| unreachable!("no command makes this type"),
    read: |_, _| None,
    import: None,
};
