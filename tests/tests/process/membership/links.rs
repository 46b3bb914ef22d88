//! The links between nodes are encrypted unless the operator declines.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::json;
use tests::process::{Cluster, Load, free_port, until};

use crate::status_page::{column, figures, open_page};

pub(super) const VALUE: &str = "card-4111-1111-1111-1111";

/// Relays connections from one port to another, and records both directions.
#[derive(Clone, Default)]
pub(super) struct Tap(Arc<Mutex<Vec<u8>>>);

impl Tap {
    pub(super) fn relay(&self, port: u16, target: u16) {
        let (tap, listener) = (
            self.clone(),
            TcpListener::bind(("127.0.0.1", port)).expect("a free port"),
        );
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                if let Ok(far) = TcpStream::connect(("127.0.0.1", target)) {
                    tap.pump(&near, &far);
                    tap.pump(&far, &near);
                }
            }
        });
    }

    fn pump(&self, source: &TcpStream, sink: &TcpStream) {
        let [mut source, mut sink] = [source, sink].map(|it| it.try_clone().expect("a descriptor"));
        let tap = self.clone();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = source.read(&mut buffer) {
                tap.0.lock().extend(&buffer[..count]);
                if sink.write_all(&buffer[..count]).is_err() {
                    break;
                }
            }
            let _ = sink.shutdown(Shutdown::Both);
        });
    }

    pub(super) fn has_seen(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.0.lock()).contains(text)
    }
}

#[test]
fn values_cross_the_network_in_clear_text_only_on_request() {
    for options in [&[][..], &["--cluster-encryption", "no"]] {
        let tap = Tap::default();
        let cluster = Cluster::start_with(options, |_, dialed_port| {
            let bus_port = free_port();
            tap.relay(dialed_port, bus_port);
            let ports = [
                format!("--cluster-port={bus_port}"),
                format!("--cluster-announce-bus-port={dialed_port}"),
            ];
            ports.to_vec()
        });
        cluster.nodes[0].wait_for_text(&["SET", "payment", VALUE], "OK");
        cluster.wait_until_all_have_everything();
        assert_eq!(tap.has_seen(VALUE), !options.is_empty());
    }
}

#[test]
fn encryption_is_turned_off_and_on_node_by_node_under_load() {
    let mut cluster = Cluster::start(&["--cluster-encryption", "yes"]);
    let page = open_page(&mut cluster.nodes[0]);
    let load = Load::start(2, &cluster.ports(), 5);
    let mut values = ["yes"; 3];
    for (value, at) in [("no", 0), ("no", 1), ("no", 2), ("yes", 0)] {
        let node = &mut cluster.nodes[at];
        node.signal(Signal::TERM);
        node.wait();
        node.set_option("--cluster-encryption", value);
        node.restart();
        values[at] = value;
        let others = |own: usize| (0..3).filter(move |other| *other != own);
        let is_plain = |one: usize, other: usize| [values[one], values[other]] == ["no"; 2];
        for (own, node) in cluster.nodes.iter().enumerate() {
            for (number, other) in others(own).enumerate() {
                let encryption = if is_plain(own, other) {
                    "none"
                } else {
                    "secret"
                };
                let line = format!(
                    "raft_link{number}:node={},encryption={encryption}\r\n",
                    other + 1
                );
                until(&line, || {
                    node.client()
                        .text(&["INFO", "raft"])
                        .contains(&line)
                        .then_some(())
                });
            }
        }
        let linked = |plain: bool| {
            let of = |own| {
                json!(Vec::from_iter(
                    others(own)
                        .filter(|it| is_plain(own, *it) == plain)
                        .map(|it| it + 1)
                ))
            };
            [0, 1, 2].map(of)
        };
        until("the status page shows the links of all nodes", || {
            let members = &figures(page)["members"];
            (column(members, "encryptedTo") == linked(false)
                && column(members, "unencryptedTo") == linked(true))
            .then_some(())
        });
        load.wait_for(50);
    }
    let verdict = load.stop(5);
    for node in &cluster.nodes {
        verdict.check(&mut node.client());
    }
}
