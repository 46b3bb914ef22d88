//! The COMMAND DOCS entries for HyperLogLogs, sorted by name.

use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
pub(super) const PFADD: &Doc = &Doc::new("pfadd", "2.8.9", "Adds elements to a HyperLogLog.")
    .complexity("O(1) for each element")
    .arguments(&[KEY, Argument::string("element").optional().multiple()]);

pub(super) const PFCOUNT: &Doc = &Doc::new(
    "pfcount",
    "2.8.9",
    "Estimates how many different elements one or several HyperLogLogs have seen.",
)
.complexity("O(1) with a constant of 16384 registers for each key")
.arguments(&[KEY.multiple()]);

pub(super) const PFDEBUG: &Doc = &Doc::new("pfdebug", "2.8.9", "Shows how a HyperLogLog is kept.")
    .system()
    .complexity("O(1) with a constant of 16384 registers")
    .arguments(&[Argument::string("subcommand"), KEY]);

pub(super) const PFMERGE: &Doc = &Doc::new(
    "pfmerge",
    "2.8.9",
    "Merges HyperLogLogs into the first one.",
)
.complexity("O(N) for N keys, with a constant of 16384 registers for each")
.arguments(&[
    Argument::key("destkey", 0),
    Argument::key("sourcekey", 1).optional().multiple(),
]);
