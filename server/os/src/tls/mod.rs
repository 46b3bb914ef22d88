//! TLS for clients (`tls-port`) and for the links between nodes (`tls-cluster`), by rustls.
//!
//! The configured files are read at startup, when CONFIG SET changes a directive, and when the files change (`watch`). The result is one
//! immutable `Material`. A connection starts with the current one and keeps it. Unusable files are logged, and the last good ones stay in
//! force.
//!
//! A link between nodes is authenticated twice. Both sides present a certificate from the authority, and then prove the cluster secret
//! inside TLS (`transport`). Names in node certificates are not checked, because nodes are known by their ids and may move.
//!
//! | file | what it holds |
//! |---|---|
//! | `material` | builds the rustls configuration from files and settings |
//! | `reasons` | why a handshake has failed |
//! | `settings` | the values of the directives |
//! | `suites` | names of protocol versions and cipher suites |
//! | `sessions` | sessions that clients may resume |
//! | `verify` | the check of another node's certificate |
//! | `watch` | files that change |

mod material;
mod reasons;
mod sessions;
mod settings;
mod suites;
mod verify;
mod watch;

use std::io;
use std::net::TcpStream as BlockingStream;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

pub use material::Error;
use material::{LinkTls, Material};
pub use reasons::reason;
pub use settings::{AuthClients, TlsSettings};
pub use watch::keep_current;

/// First byte of a TLS connection: the type of its handshake's records.
pub const FIRST_BYTE: u8 = 0x16;

/// A connection of this node, as a client, to another one.
pub type BlockingTls = StreamOwned<ClientConnection, BlockingStream>;

/// The TLS configuration in force for new connections.
#[derive(Debug, Default)]
pub struct Tls {
    current: ArcSwapOption<Material>,
}

impl Tls {
    /// Reads the files.
    pub fn open(settings: &TlsSettings) -> Result<Self, Error> {
        let tls = Self::default();
        tls.replace(settings)?;
        Ok(tls)
    }

    /// Reads the files again. After an error the old configuration stays in force.
    pub fn replace(&self, settings: &TlsSettings) -> Result<(), Error> {
        self.current.store(Material::load(settings)?.map(Arc::new));
        Ok(())
    }

    /// Whether there is a certificate, so that clients can be served.
    pub fn is_on(&self) -> bool {
        self.current.load().is_some()
    }

    /// Whether links between nodes must use TLS.
    pub fn links_must(&self) -> bool {
        let current = self.current.load();
        current.as_ref().is_some_and(|material| material.links_must)
    }

    /// Whether links between nodes can use TLS: a certificate and authorities are configured.
    pub fn links_can(&self) -> bool {
        self.links().is_ok()
    }

    fn links(&self) -> io::Result<LinkTls> {
        let current = self.current.load_full().ok_or_else(off)?;
        current.links.clone().ok_or_else(off)
    }

    /// The server's side of a client's handshake.
    pub async fn accept_client(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let current = self.current.load_full().ok_or_else(off)?;
        let acceptor = TlsAcceptor::from(Arc::clone(&current.clients));
        Ok(acceptor.accept(stream).await?.into())
    }

    /// The accepting side of a link's handshake.
    pub async fn accept_link(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let acceptor = TlsAcceptor::from(self.links()?.accept);
        Ok(acceptor.accept(stream).await?.into())
    }

    /// The dialing side of a link's handshake; `host` is where it was dialed.
    pub async fn dial_link(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let connector = TlsConnector::from(self.links()?.dial);
        Ok(connector.connect(server_name(host), stream).await?.into())
    }

    /// Wraps a connection to another node's client port in TLS. The first read or write does the handshake.
    pub fn dial_blocking(&self, host: &str, stream: BlockingStream) -> io::Result<BlockingTls> {
        let connection = ClientConnection::new(self.links()?.dial, server_name(host))
            .map_err(io::Error::other)?;
        Ok(StreamOwned::new(connection, stream))
    }
}

/// The server name to request (SNI), by which a proxy may choose the node. It is not compared with the certificate.
fn server_name(host: &str) -> ServerName<'static> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let fallback = || ServerName::IpAddress(std::net::IpAddr::from([127, 0, 0, 1]).into());
    ServerName::try_from(host.to_owned()).unwrap_or_else(|_| fallback())
}

fn off() -> io::Error {
    io::Error::other("TLS is not configured here")
}
