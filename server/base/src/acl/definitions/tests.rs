use super::*;
use crate::acl::selector::words;

/// The files of a node: its `user` lines, separated by `;`, and its `requirepass`.
fn files(lines: &str, requirepass: &str) -> Definitions {
    let lines = lines.split_terminator(';');
    let lines = lines.map(|line| (line, words(line.as_bytes()).collect()));
    let users = Users::of_lines(lines, ChannelsDefault::None).expect("valid lines");
    Definitions::decode(&Definitions::new(users, requirepass, 1).encode()).expect("it decodes")
}

/// Replicates a change.
fn commit(users: &mut Users, edit: impl FnOnce(&mut Users)) {
    let before = users.clone();
    edit(users);
    let mut stored = users.encode_since(&before);
    stored.version += 1;
    *users = before.after(&stored).expect("it decodes").expect("a base");
}

fn seeded(files: &Definitions) -> Users {
    let mut users = files.users.clone();
    commit(&mut users, |_| ());
    users
}

fn restart(users: &mut Users, before: &Definitions, now: &Definitions) {
    commit(users, |users| users.apply_edits(before, now, true));
}

fn set(users: &mut Users, name: &str, rules: &str) {
    let rules: Vec<_> = words(rules.as_bytes()).collect();
    commit(users, |users| {
        let set = users.set(name.as_bytes(), &rules, ChannelsDefault::None, "");
        set.expect("valid rules");
    });
}

/// Whether a node with this `requirepass` accepts the login.
fn accepts(users: &Users, requirepass: &str, name: &str, password: &str) -> bool {
    users.get(name.as_bytes()).is_some_and(|user| {
        (users.with_requirepass(user, requirepass))
            .accepts(Some(&PasswordHash::of(password.as_bytes())))
    })
}

#[test]
fn only_what_was_edited_is_applied() {
    let old = files("a on >1 +get; b on >1 +get; c on >1 +get; d on >1 +get", "");
    let new = files("a on >2 +get; b on >1 +set; c on >1 +set; e on >1", "");
    let users = &mut seeded(&old);
    set(users, "a", "-get");
    set(users, "b", "resetpass >3");
    set(users, "own", "on >1");
    commit(users, |users| _ = users.remove(b"c"));
    restart(users, &old, &new);
    let expected = files("a on >2 -get; b on >3 +set; e on >1; own on >1", "");
    let lines = |users: &Users| Vec::from_iter(users.iter().map(|it| it.describe()));
    assert_eq!(lines(users), lines(&expected.users));
    let names = ["a", "b", "c", "own"].map(|name| Difference::User(name.into()));
    assert_eq!(new.differences(&old, users, "", true), names);
    assert_eq!(new.differences(&old, users, "", false), names[..3]);
}

#[test]
fn an_edit_applies_once_although_every_node_gets_it() {
    let (old, new) = (files("", "first"), files("app on >1", "second"));
    let users = &mut seeded(&old);
    restart(users, &old, &new);
    assert!(accepts(users, "", "app", "1") && accepts(users, "first", "default", "second"));
    assert!(!accepts(users, "first", "default", "first"));
    commit(users, |users| _ = users.remove(b"app"));
    commit(users, |users| users.set_requirepass("third", true));
    restart(users, &old, &new);
    assert!(users.get(b"app").is_none() && accepts(users, "second", "default", "third"));

    // This node has loaded its files since, so the edit is a new one.
    let version = users.version();
    restart(users, &Definitions { version, ..old }, &new);
    assert!(accepts(users, "", "app", "1") && accepts(users, "", "default", "second"));
}

#[test]
fn no_edit_opens_the_cluster() {
    for locked in ["default off", "default on >1 ~* +@all"] {
        let (old, new) = (files(locked, ""), files("", ""));
        let users = &mut seeded(&old);
        restart(users, &old, &new);
        assert!(!users.is_open(""), "{locked}");
        assert_eq!(new.differences(&old, users, "", false).len(), 1);
    }
    let users = &mut seeded(&files("", "1"));
    commit(users, |users| users.set_requirepass("2", true));
    restart(users, &files("", "1"), &files("", ""));
    assert!(!users.is_open(""));

    let (old, new) = (files("default on >1 ~* +@all", "2"), files("", "2"));
    let users = &mut seeded(&old);
    restart(users, &old, &new);
    assert!(!accepts(users, "", "default", "1") && accepts(users, "", "default", "2"));
}

#[test]
fn the_requirepass_of_the_cluster_overrides_that_of_a_node() {
    let users = &mut Users::default();
    commit(users, |users| users.set_requirepass("new", true));
    // ACL LOAD of a file without the user default.
    commit(users, |users| users.replace_all(&Users::default()));
    assert!(accepts(users, "old", "default", "new") && !accepts(users, "old", "default", "old"));
    assert!(!users.is_open(""));
    commit(users, |users| users.set_requirepass("", true));
    assert!(users.is_open("old") && users.iter().len() == 1);

    let mut alone = Users::default();
    alone.set_requirepass("new", false);
    assert_eq!(alone, Users::default());
}

#[test]
fn an_edit_brings_back_nothing_that_a_later_command_has_revoked() {
    let old = files("a on >1 +get; b on >1 +get; c on >1 +get", "");
    // The first two follow commands, and the others do so roughly.
    let new = "a on >2 +get; b on >1 +get +set; c on >2 +ping; d on >1 +get; e on >1 +ping";
    let (new, users) = (files(new, ""), &mut seeded(&old));
    for (name, rules) in [("a", "<1 >2"), ("b", "+set"), ("c", ">2")] {
        set(users, name, rules);
    }
    for name in ["d", "e"] {
        set(users, name, "on >1 +get");
    }
    let mut revoked = users.clone();
    for (name, rules) in [("a", "<2 >3"), ("b", "-set"), ("c", "<2 >3")] {
        set(&mut revoked, name, rules);
    }
    commit(users, |users| {
        let before = users.clone();
        users.replace_all(&revoked);
        assert!(users.remove(b"d") && users.remove(b"e"));
        users.mark_replaced(&before);
    });
    restart(users, &old, &new);
    assert!(accepts(users, "", "a", "3") && !accepts(users, "", "a", "2"));
    assert!(users.get(b"d").is_none() && users.get(b"e").is_none());
    assert_eq!(users.get(b"b"), revoked.get(b"b"));
    // What the edit takes away does apply.
    let logins = ["1", "2", "3"].map(|password| accepts(users, "", "c", password));
    assert_eq!(logins, [false, false, true]);
}
