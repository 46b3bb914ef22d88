//! TLS for clients (`tls-port`), for HTTP (`metrics-tls`) and for the links between nodes (`tls-cluster`, `cluster-encryption`), by rustls.
//!
//! The configured files are read at startup, when CONFIG SET changes a directive, and when the files change (`watch`). The result is one
//! immutable `Material`. A connection starts with the current one and keeps it. Unusable files are logged, and the last good ones stay in
//! force.
//!
//! With `tls-cluster`, a link is authenticated twice. Both sides present a certificate from the authority, and then prove the cluster secret
//! inside TLS (`transport`). Names in node certificates are not checked, because nodes are known by their ids and may move.
//!
//! | file | what it holds |
//! |---|---|
//! | `anonymous` | TLS between nodes without certificates |
//! | `authorities` | the trusted certificates |
//! | `certificate` | the fields of a certificate |
//! | `cipher` | the session of a link, apart from its socket |
//! | `cipher_list` | OpenSSL's lists of cipher suites |
//! | `expiry` | when this node's certificates expire |
//! | `files` | PEM files |
//! | `identity` | a certificate that this node presents |
//! | `links` | the handshakes of links between nodes |
//! | `material` | builds the rustls configuration from files and settings |
//! | `reasons` | why a handshake has failed |
//! | `settings` | the values of the directives |
//! | `suites` | the provider of cryptography, protocol versions and cipher suites |
//! | `sessions` | sessions that clients may resume |
//! | `verify` | the check of a peer's certificate |
//! | `watch` | files that change |

mod anonymous;
mod authorities;
mod certificate;
mod cipher;
mod cipher_list;
mod expiry;
mod files;
mod identity;
mod links;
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
use tokio_rustls::{TlsAcceptor, TlsStream};

pub use anonymous::ChannelBinding;
pub use cipher::Cipher;
pub use expiry::Expiry;
pub use links::{LinkEncryption, TlsLink};
pub use material::Error;
use material::{LinkTls, Material};
pub use reasons::reason;
pub use settings::{AuthClients, MetricsTls, TlsSettings};
pub use suites::default_provider;
pub use watch::keep_current;

/// First byte of a TLS connection: the type of its handshake's records.
pub const FIRST_BYTE: u8 = 0x16;

/// A connection of this node, as a client, to another one.
pub type BlockingTls = StreamOwned<ClientConnection, BlockingStream>;

/// The TLS configuration in force for new connections.
#[derive(Debug, Default)]
pub struct Tls {
    current: ArcSwapOption<Material>,
    /// It changes only with a restart, which ends the links that are open.
    required_encryption: LinkEncryption,
}

impl Tls {
    /// Reads the files.
    pub fn open(settings: &TlsSettings) -> Result<Self, Error> {
        let tls = Self {
            required_encryption: settings.required_encryption(),
            ..Self::default()
        };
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

    /// When the certificates in force expire.
    pub fn expiries(&self) -> Vec<Expiry> {
        let current = self.current.load_full();
        current.map_or_default(|it| it.expiries.clone())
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

    /// The server's side of an HTTPS handshake. The client presents no certificate.
    pub async fn accept_https(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let current = self.current.load_full().ok_or_else(off)?;
        let acceptor = TlsAcceptor::from(Arc::clone(&current.https));
        Ok(acceptor.accept(stream).await?.into())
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
    io::Error::other(
        "this node has no certificates: give tls-cert-file, tls-key-file and tls-ca-cert-file",
    )
}
