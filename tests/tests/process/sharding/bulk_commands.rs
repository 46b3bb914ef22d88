//! HIMPORT, LMOVEM, the counts of sets, and capped stream reads in a sharded cluster. `b`, `c` and `a` are in the Regions 1, 2 and 3.

use tests::process::until;

use super::clients::{expect, show, three_regions};
use super::say;
use super::transactions::block;

#[test]
fn they_work_across_regions_through_any_node() {
    let cluster = three_regions(&[]);
    for node in &cluster.nodes {
        expect(
            &mut node.client(),
            &[
                ("FLUSHALL", "OK"),
                ("HIMPORT PREPARE set y x", "OK"),
                ("HIMPORT SET a set 1 2", "OK"),
                ("HIMPORT SET b set 3 4", "OK"),
                ("MULTI", "OK"),
                ("HIMPORT SET b set 5 6", "QUEUED"),
                ("HIMPORT PREPARE set z", "QUEUED"),
                ("HIMPORT SET c set 7", "QUEUED"),
                ("EXEC", "[OK OK OK]"),
                ("HGETALL a", "[x 2 y 1]"),
                ("HGETALL b", "[x 6 y 5]"),
                ("HGETALL c", "[z 7]"),
                ("HIMPORT DISCARD set", "1"),
                ("HIMPORT SET a set 8", "ERR no such fieldset"),
                ("HIMPORT PREPARE set w", "OK"),
                ("MULTI", "OK"),
                ("HIMPORT SET a set 8", "QUEUED"),
                ("HIMPORT DISCARDALL", "QUEUED"),
                ("HIMPORT SET c set 9", "QUEUED"),
                ("EXEC", "[OK 1 ERR no such fieldset]"),
                ("HGETALL a", "[w 8]"),
                ("HGETALL c", "[z 7]"),
                ("DEL a b c", "3"),
                ("RPUSH a 1 2 3", "3"),
                ("LMOVEM a c LEFT LEFT EXACTLY 2 OBO", "[2 1]"),
                ("LRANGE c 0 -1", "[2 1]"),
                ("DEL a c", "2"),
                ("SADD a 1 2", "2"),
                ("SADD c 2 3", "2"),
                ("SUNIONCARD 3 a b c", "3"),
                ("SDIFFCARD 3 a b c", "1"),
                ("DEL a c", "2"),
                ("XADD a 1-1 f v", "1-1"),
                ("XADD c 1-1 f v", "1-1"),
                ("XADD c 2-1 f v", "2-1"),
                (
                    "XREAD MAXCOUNT 2 STREAMS a c 0 0",
                    "[[a [[1-1 [f v]]]] [c [[1-1 [f v]]]]]",
                ),
                ("XGROUP CREATE a g 0", "OK"),
                ("XGROUP CREATE c g 0", "OK"),
                (
                    "XREADGROUP GROUP g ann MAXSIZE 1 STREAMS c a > >",
                    "[[c [[1-1 [f v]]]]]",
                ),
                ("XPENDING a g", "[0 "),
            ],
        );
    }
}

#[test]
fn fieldsets_and_blocked_moves_outlive_the_loss_of_a_node() {
    for lost in 0..3 {
        let mut cluster = three_regions(&[]);
        let node = &cluster.nodes[(lost + 1) % 3];
        let client = &mut node.client();
        expect(
            client,
            &[
                ("HIMPORT PREPARE set f", "OK"),
                ("RPUSH a 1", "1"),
                ("RPUSH c 1", "1"),
            ],
        );
        let mut workers = [
            block(node, "BLMOVEM a {a}to LEFT RIGHT 0 EXACTLY 3 BULK"),
            block(node, "BLMOVEM c b LEFT RIGHT 0 EXACTLY 3 BULK"),
        ];
        cluster.nodes[lost].kill();
        for key in ["{a}h", "{b}h", "{c}h"] {
            until("its Region has a leader", || {
                (say(client, &format!("HIMPORT SET {key} set v")) == "OK").then_some(())
            });
            assert_eq!(say(client, &format!("HGET {key} f")), "v");
        }
        for (key, worker) in ["a", "c"].into_iter().zip(&mut workers) {
            assert_eq!(say(client, &format!("RPUSH {key} 2")), "2");
            assert_eq!(say(client, &format!("RPUSH {key} 3")), "3");
            assert_eq!(show(&worker.reply().expect("a reply")), "[1 2 3]");
        }
    }
}
