//! The sweep of the benchmarks times every data command.

use std::collections::BTreeSet;

use node::services::registry::{CommandHandler, Lookup, Registry};

const TABLE: &str = include_str!("../../benches/sweep.txt");

#[test]
fn every_data_command_has_a_row_or_a_reason() {
    let registry = Registry::new(&node::client::commands::FAMILIES, &ops::admin::FAMILIES);
    let (mut timed, mut omitted) = (BTreeSet::new(), BTreeSet::new());
    for line in TABLE.lines() {
        if let Some(line) = line.strip_prefix("omit ") {
            let (names, _reason) = line.split_once(": ").expect("a reason");
            omitted.extend(names.split(' '));
        } else if line.starts_with(char::is_uppercase) {
            for command in line.split(" ; ") {
                let words = Vec::from_iter(command.split(' ').map(str::as_bytes));
                if let Lookup::Command(entry, _) = registry.find(&words) {
                    timed.insert(entry.spec.name);
                }
            }
        }
    }
    let data = registry.entries().iter().filter(
        |it| matches!(it.runs, CommandHandler::Data(command) if command.subcommands.is_empty()),
    );
    let data = BTreeSet::from_iter(data.map(|entry| entry.spec.name));
    assert_eq!(
        &data - &timed,
        omitted,
        "benches/sweep.txt must have a row for each command, or omit it"
    );
}
