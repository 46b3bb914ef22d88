//! The forms in which Redis 8.8 passes on writes of streams.

use super::primary::Primary;
use super::{becomes, follow, node, say};

#[test]
fn the_primary_decides_which_messages_are_new() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    let end = primary.write(
        "XADD s IDMP p old 1-0 f v; XADD s IDMP p old * f v; XADD s IDMP p unknown * f v; \
         XADD s IDMP p 1 9000000000000-0 f v; \
         MULTI; XADD s IDMP p 1 * f v; XADD s ACKED IDMP p 1 MAXLEN = 9 LIMIT 5 9000000000000-1 f v; EXEC",
    );
    primary.wait("all writes", |it| it.acknowledged == end);
    assert_eq!(say(copy, "XLEN s"), "3");
    assert_eq!(say(copy, "REPLICAOF NO ONE"), "OK");
    assert_eq!(say(copy, "XADD s IDMP p 1 * f v"), "9000000000000-1");
    assert!(say(copy, "XADD s IDMP p 2 9000000000000-2 f v").contains("auto-generated"));
}

#[test]
fn a_copy_of_another_tinykv_remembers_its_messages() {
    let ((source, _source_dir), (node, _dir)) = (node(), node());
    let add = "XADD s IDMP p 1 * f v";
    let id = say(&mut source.client(), add);
    let copy = &mut node.client();
    let follow = format!("REPLICAOF 127.0.0.1 {}", source.port());
    assert_eq!(say(copy, &follow), "OK");
    becomes(copy, "INFO replication", "master_link_status:up");
    assert_eq!(say(copy, "REPLICAOF NO ONE"), "OK");
    assert_eq!(say(copy, add), id);
}
