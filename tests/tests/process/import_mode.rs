//! `import-mode` and CLIENT IMPORT-SOURCE: a tool replays another server's writes, however late.

use tests::process::{Client, Cluster};

fn expect(client: &mut Client, steps: &[(&str, &str)]) {
    for (command, reply) in steps {
        assert_eq!(
            client.text(&Vec::from_iter(command.split(' '))),
            *reply,
            "{command}"
        );
    }
}

#[test]
fn late_writes_find_their_expired_keys_under_any_leader() {
    let mut cluster = Cluster::start(&[]);
    let first = cluster.leader(None);
    expect(
        &mut cluster.nodes[first].client(),
        &[
            (
                "CLIENT IMPORT-SOURCE ON",
                "ERR Server is not in import mode",
            ),
            ("CLIENT IMPORT-SOURCE OFF", "OK"),
            ("CONFIG SET import-mode yes", "OK"),
            ("CLIENT IMPORT-SOURCE ON", "OK"),
            ("SET kept 1 PXAT 1", "OK"),
            ("SET deleted 1 PXAT 1", "OK"),
            ("SET left 1 PXAT 1", "OK"),
            ("EXISTS kept deleted left", "0"),
            ("DBSIZE", "3"),
            ("DEL deleted", "1"),
        ],
    );
    cluster.wait_until_all_have_everything();
    cluster.nodes[first].kill();
    let tool = &mut cluster.nodes[3 - first - cluster.leader(Some(first))].client();
    tool.wait_for_text(&["CLIENT", "IMPORT-SOURCE", "ON"], "OK");
    expect(
        tool,
        &[
            ("INCR kept", "2"),
            ("PERSIST kept", "1"),
            ("GET kept", "2"),
            ("CONFIG SET import-mode no", "OK"),
        ],
    );
    // Expiry continues.
    tool.wait_for_text(&["DBSIZE"], "1");
}
