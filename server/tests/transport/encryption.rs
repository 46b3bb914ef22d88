//! Links that are encrypted with only the cluster secret.

use std::sync::Arc;
use std::time::Duration;

use os::outbound::Outbound;
use os::tls::{LinkEncryption, Tls, TlsSettings};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use transport::{DialAnswer, TransportConfig, joining};

use super::nodes::{Ports, SECRET, echo, pair, until};
use super::proxy::Proxy;

const PAYLOAD: &[u8] = b"a value that nobody may read";

pub(super) fn encrypt(config: &mut TransportConfig) {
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
        let is_plain = encrypts == [false, false];
        for node in [&one, &two] {
            assert_eq!(
                node.transport.links()[0].encryption == LinkEncryption::None,
                is_plain
            );
        }
        let is_readable =
            |(_, bytes): &(u8, Vec<u8>)| bytes.windows(PAYLOAD.len()).any(|part| part == PAYLOAD);
        assert_eq!(
            proxy.recorded.lock().iter().any(is_readable),
            is_plain,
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

/// Plays a joining node that has sent its request to `listener`. Returns whether it trusts the other side.
async fn join_at(
    listener: &TcpListener,
    secret: &'static [u8],
    serve: impl AsyncFnOnce(TcpStream),
) -> Result<(), String> {
    let port = listener.local_addr().expect("bound").port();
    let joiner = tokio::task::spawn_blocking(move || {
        let mut member =
            Outbound::connect(("127.0.0.1", port), None, Duration::from_secs(60), &|| true)?;
        assert_eq!(member.reply()?.as_deref(), Ok("OK"));
        joining::encrypt(&mut member, secret)
    });
    serve(listener.accept().await.expect("it calls").0).await;
    joiner.await.expect("no panic").expect("an answer")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_node_and_a_member_trust_only_a_holder_of_the_secret() {
    let member = Ports::bind(1)
        .await
        .start(0, |config| {
            config.secrets.insert(0, b"a newer secret".to_vec())
        })
        .await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    for (secret, expected) in [
        (SECRET, Ok(())),
        (b"a guess", Err(joining::WRONG_SECRET.to_owned())),
    ] {
        let serve = async |stream| {
            assert_eq!(
                member.transport.accept_encryption(stream).await.is_ok(),
                expected.is_ok()
            )
        };
        assert_eq!(join_at(&listener, secret, serve).await, expected);
    }
    let reflect = async |mut stream: TcpStream| {
        stream.write_all(b"+OK\r\n").await.expect("sent");
        let mut stream = Tls::default()
            .accept_link(stream)
            .await
            .expect("TLS")
            .stream;
        let mut proof = [0; 32];
        stream.read_exact(&mut proof).await.expect("a proof");
        let answer = format!("+{}\r\n", hex::encode(proof));
        stream.write_all(answer.as_bytes()).await.expect("sent");
        stream.flush().await.expect("sent");
    };
    let refusal = join_at(&listener, SECRET, reflect)
        .await
        .expect_err("its own proof");
    assert!(
        refusal.contains("does not know the cluster secret"),
        "{refusal}"
    );
}
