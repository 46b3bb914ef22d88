//! Links that are encrypted with only the cluster secret.

use std::sync::Arc;

use os::tls::{LinkEncryption, Tls, TlsSettings};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use transport::{DialAnswer, TransportConfig};

use super::nodes::{Ports, echo, pair, until};
use super::proxy::Proxy;

const PAYLOAD: &[u8] = b"a value that nobody may read";

fn encrypt(config: &mut TransportConfig) {
    let settings = TlsSettings {
        cluster_encryption: true,
        ..TlsSettings::default()
    };
    config.tls = Arc::new(Tls::open(&settings).expect("no files are needed"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_clear_text_is_sent_if_either_side_requires_encryption() {
    for encrypts in [[false, false], [true, false], [false, true], [true, true]] {
        let mut ports = Ports::bind(2).await;
        let proxy = Proxy::to(&ports.addresses[1]).await;
        ports.addresses[1].clone_from(&proxy.address);
        let mut start = async |at: usize| {
            ports
                .start(at, |config| {
                    if encrypts[at] {
                        encrypt(config)
                    }
                })
                .await
        };
        let (one, two) = (start(0).await, start(1).await);
        until("both are connected", || {
            one.is_connected() && two.is_connected()
        })
        .await;
        one.send(&two, 1, PAYLOAD);
        until("the message", || two.seen.numbers() == [1]).await;
        let is_readable =
            |(_, bytes): &(u8, Vec<u8>)| bytes.windows(PAYLOAD.len()).any(|part| part == PAYLOAD);
        assert_eq!(
            proxy.recorded.lock().iter().any(is_readable),
            encrypts == [false, false],
            "{encrypts:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_requests_and_answers_pass_whole() {
    let (one, two) = pair(encrypt).await;
    *two.seen.on_forward.lock() = Some(Box::new(echo));
    let large: Vec<u8> = (0..3_000_000_u32).map(|at| (at % 251) as u8).collect();
    assert!(one.forward(&two, &large).await.expect("an answer").replies == large);
}

/// Decrypts each connection, and relays it to `target`: with a new TLS connection, or in clear text.
async fn relay(listener: TcpListener, target: String, reencrypts: bool) {
    while let Ok((incoming, _)) = listener.accept().await {
        let target = target.clone();
        tokio::spawn(async move {
            let tls = Tls::default();
            let mut incoming = tls.accept_link(incoming).await?.stream;
            let mut outgoing = TcpStream::connect(target).await?;
            if !reencrypts {
                return copy_bidirectional(&mut incoming, &mut outgoing).await;
            }
            let mut outgoing = tls
                .dial_link(LinkEncryption::Secret, "localhost", outgoing)
                .await?;
            copy_bidirectional(&mut incoming, &mut outgoing.stream).await
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_man_in_the_middle_cannot_relay_the_proofs() {
    for reencrypts in [true, false] {
        let mut ports = Ports::bind(2).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let target = std::mem::replace(&mut ports.addresses[1], address);
        let middle = tokio::spawn(relay(listener, target, reencrypts));
        let (one, _two) = (ports.start(0, encrypt).await, ports.start(1, |_| ()).await);
        until("the proof is rejected", || {
            one.seen.dials.lock().contains(&DialAnswer::OtherSecret)
        })
        .await;
        assert_eq!(one.transport.links()[0].dials_ok, 0);
        middle.abort();
    }
}
