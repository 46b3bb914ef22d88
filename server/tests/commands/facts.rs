//! COMMAND INFO describes each command as Redis does. `facts.txt` has a line for each: arity, group, flags, keys and categories.

use commands::docs;
use commands::spec::{Command, Spec};
use node::client;
use ops::admin;

/// The specs of the commands in these families, and of their subcommands.
fn specs<H>(families: &'static [&'static [Command<H>]]) -> impl Iterator<Item = &'static Spec> {
    let rows = families.iter().copied().flatten();
    rows.flat_map(|row| std::iter::once(row).chain(row.subcommands))
        .map(|row| &row.spec)
}

fn assert_as_in_redis(spec: &Spec) {
    assert!(docs::of(spec.name).is_some(), "{} has no docs", spec.name);
    let join = |words: Vec<&str>| words.join(" ");
    let ours = format!(
        "{} {} {} [{}] {} {} {} [{}]",
        spec.name,
        spec.arity,
        spec.group.name(),
        join(spec.flags.names().collect()),
        spec.keys.first,
        spec.keys.last,
        spec.keys.step,
        join(docs::categories(spec).collect()),
    );
    assert!(
        include_str!("facts.txt").lines().any(|line| line == ours),
        "{ours}"
    );
}

#[test]
fn metadata_of_data_commands_matches_redis() {
    let rows = commands::rows().flat_map(|row| row.subcommands.iter().chain([row]));
    rows.for_each(|row| assert_as_in_redis(&row.spec));
}

#[test]
fn metadata_of_session_commands_matches_redis() {
    specs(&client::commands::FAMILIES).for_each(assert_as_in_redis);
}

#[test]
fn metadata_of_admin_commands_matches_redis() {
    let is_ours = |name: &str| name.starts_with("raft.") || name == "slowlog|stages";
    specs(&admin::FAMILIES)
        .filter(|spec| !is_ours(spec.name))
        .for_each(assert_as_in_redis);
}
