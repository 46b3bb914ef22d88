//! Encrypts the connection of a node that joins or repairs itself, before it logs in: see [`joining`].

use os::logging::Recurring;
use os::tls;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use transport::joining;

use super::pipeline::Pipeline;
use super::registered::Registered;

static REFUSED: Recurring = Recurring::new();

/// Whether the first requests of a connection ask for encryption, and for nothing else.
pub(super) fn is_requested(pipeline: &Pipeline) -> bool {
    pipeline.len() == 1 && pipeline.args(0)[..] == [joining::START_TLS.as_bytes()]
}

/// Answers the request. Returns `None` unless the other side proves the cluster secret.
pub(super) async fn accept(
    client: &Registered,
    mut stream: TcpStream,
) -> Option<Box<TlsStream<TcpStream>>> {
    let Some(transport) = client.shared().store.transport() else {
        // The connection ends, whether or not the reason arrives.
        let _ = stream
            .write_all(format!("-{}\r\n", joining::NO_SECRET).as_bytes())
            .await;
        return None;
    };
    match transport.accept_encryption(stream).await {
        Ok(link) => Some(Box::new(link.stream)),
        Err(error) => {
            let what = format!("refused a node at the client port: {}", tls::reason(&error));
            REFUSED.warn(what, &client.client().address.remote);
            None
        }
    }
}
