//! Redis replicas get newer commands in a form that every version executes with the same result.

use std::sync::Arc;

use resp::Frame;
use tempfile::TempDir;
use tests::process::{Client, Server};

fn say(client: &mut Client, command: &str) -> Frame {
    client.call(&Vec::from_iter(command.split(' '))).unwrap()
}

/// A primary and its replica, each with its directory.
fn start_linked() -> [(Server, Arc<TempDir>); 2] {
    let [primary, replica] = [(); 2].map(|()| Server::start_temporary(&[]));
    let copy = &mut replica.0.client();
    say(copy, &format!("REPLICAOF 127.0.0.1 {}", primary.0.port()));
    copy.wait_for_info("replication", "master_link_status", "up");
    [primary, replica]
}

fn wait_for_replica(client: &mut Client, copy: &mut Client) {
    let written = client.text(&["INCR", "writes"]);
    copy.wait_for_text(&["GET", "writes"], &written);
}

#[test]
fn a_replica_reaches_the_same_data_without_the_new_commands() {
    let [(primary, _primary_dir), (replica, _replica_dir)] = start_linked();
    let (client, copy) = (&mut primary.client(), &mut replica.client());
    let mut writes = Vec::from(
        [
            "RPUSH l 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20",
            "EXPIRE l 10000",
            "HSET h old 1",
            "HIMPORT PREPARE set b a",
            "HIMPORT SET h set 1 2",
            "XGROUP CREATE s g 0 MKSTREAM",
            "XGROUP CREATE t g 0 MKSTREAM",
            "XADD s 1-1 f v",
            "XADD s 2-1 f v",
            "XADD t 1-1 f v",
            "XADD t 2-1 f v",
            "XREADGROUP GROUP g ann MAXSIZE 1 STREAMS s t > >",
            "XREADGROUP GROUP g bob MAXCOUNT 2 STREAMS s t > >",
            "XREADGROUP GROUP g bob MAXCOUNT 1 NOACK STREAMS s t > >",
            "ZADD z 1 a 2.5 b 3 c inf d 5 e",
            "ZMOVE z y MAX",
            "BZMOVE z y MIN 0 COUNT 2",
            "ZMOVEMEMBER y z NX MEMBERS 2 a c",
            "SADDEX e EX 10000 MEMBERS 2 a b",
            "SEXPIRE e 20000 GT MEMBERS 2 a c",
            "SMOVE e f a",
            "SPERSIST e MEMBERS 1 b",
            "COPY f f DB 1",
            "MOVE f 1 REPLACE",
        ]
        .map(String::from),
    );
    for ends in ["LEFT LEFT", "LEFT RIGHT", "RIGHT LEFT", "RIGHT RIGHT"] {
        for order in ["OBO", "BULK"] {
            writes.push(format!("BLMOVEM l other {ends} 0 EXACTLY 2 {order}"));
            writes
                .extend([1, 3, 99].map(|count| format!("LMOVEM l l {ends} COUNT {count} {order}")));
        }
    }
    for write in writes {
        let reply = say(client, &write);
        assert!(!matches!(reply, Frame::Error(_)), "{write}: {reply:?}");
        wait_for_replica(client, copy);
        for read in [
            "LRANGE l 0 -1",
            "LRANGE other 0 -1",
            "PEXPIRETIME l",
            "HGETALL h",
            "ZRANGE z 0 -1 WITHSCORES",
            "ZRANGE y 0 -1 WITHSCORES",
            "SPEXPIRETIME e MEMBERS 2 a b",
            "SPEXPIRETIME f MEMBERS 1 a",
            "XPENDING s g",
            "XPENDING t g",
            "XINFO GROUPS s",
            "XINFO GROUPS t",
        ] {
            assert_eq!(say(copy, read), say(client, read), "{read} after {write}");
        }
    }
    assert_eq!(copy.text(&["LLEN", "other"]), "16");
}

#[test]
fn a_duplicate_stream_message_is_not_replicated() {
    let [(primary, _primary_dir), (replica, _replica_dir)] = start_linked();
    let (client, copy) = (&mut primary.client(), &mut replica.client());
    let add = "XADD s IDMP p 1 * f v";
    assert_eq!(say(client, add), say(client, add));
    wait_for_replica(client, copy);
    assert_eq!(copy.text(&["XLEN", "s"]), "1");
    let duplicates = |client: &mut Client| {
        let info = say(client, "XINFO STREAM s");
        let mut fields = info.as_slice()?.as_chunks().0.iter();
        let [_, count] = fields.find(|[name, _]| name.as_str() == Some("iids-duplicates"))?;
        count.as_integer()
    };
    assert_eq!((duplicates(client), duplicates(copy)), (Some(1), Some(0)));
}
