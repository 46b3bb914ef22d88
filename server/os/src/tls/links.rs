//! The TLS handshakes of the links between nodes.

use std::io::{self, Write as _};
use std::net::TcpStream as BlockingStream;

use tokio::net::TcpStream;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};

use super::anonymous::{self, ChannelBinding};
use super::{BlockingTls, Tls, server_name};

/// How a link is encrypted. A later variant also satisfies a node that requires an earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkEncryption {
    /// Clear text.
    #[default]
    None,
    /// TLS that only the cluster secret authenticates (`cluster-encryption`).
    Secret,
    /// TLS with certificates on both sides (`tls-cluster`).
    Certificates,
}

impl LinkEncryption {
    /// The name in INFO.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Secret => "secret",
            Self::Certificates => "certificates",
        }
    }
}

/// A link whose TLS handshake is complete.
#[derive(Debug)]
pub struct TlsLink {
    /// The connection.
    pub stream: TlsStream<TcpStream>,
    /// Present if no certificate has authenticated the other side. The proofs of the cluster secret must then cover it.
    pub channel_binding: Option<ChannelBinding>,
}

impl TlsLink {
    fn new(stream: TlsStream<TcpStream>, encryption: LinkEncryption) -> io::Result<Self> {
        let channel_binding = match &stream {
            _ if encryption == LinkEncryption::Certificates => None,
            TlsStream::Client(stream) => Some(anonymous::channel_binding(stream.get_ref().1)?),
            TlsStream::Server(stream) => Some(anonymous::channel_binding(stream.get_ref().1)?),
        };
        Ok(Self {
            stream,
            channel_binding,
        })
    }

    /// How the link is encrypted.
    pub fn encryption(&self) -> LinkEncryption {
        match self.channel_binding {
            Some(_) => LinkEncryption::Secret,
            None => LinkEncryption::Certificates,
        }
    }
}

impl Tls {
    /// The weakest encryption with which this node opens or accepts a link.
    pub fn required_encryption(&self) -> LinkEncryption {
        self.required_encryption
    }

    /// Whether this node can open a link with this encryption.
    pub fn supports(&self, encryption: LinkEncryption) -> bool {
        encryption != LinkEncryption::Certificates || self.links().is_ok()
    }

    /// The accepting side of a link's handshake. The dialer chooses whether certificates are used.
    pub async fn accept_link(&self, stream: TcpStream) -> io::Result<TlsLink> {
        let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let is_anonymous = (begun.client_hello().alpn())
            .is_some_and(|mut all| all.any(|it| it == anonymous::PROTOCOL));
        let (configuration, encryption) = match is_anonymous {
            true => (anonymous::configuration()?, LinkEncryption::Secret),
            false => (self.links()?, LinkEncryption::Certificates),
        };
        TlsLink::new(
            begun.into_stream(configuration.accept).await?.into(),
            encryption,
        )
    }

    /// The dialing side of a link's handshake; `host` is where it was dialed.
    pub async fn dial_link(
        &self,
        encryption: LinkEncryption,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<TlsLink> {
        let configuration = match encryption {
            LinkEncryption::Certificates => self.links()?,
            LinkEncryption::Secret | LinkEncryption::None => anonymous::configuration()?,
        };
        let connected = TlsConnector::from(configuration.dial).connect(server_name(host), stream);
        TlsLink::new(connected.await?.into(), encryption)
    }

    /// Like [`Self::dial_link`] with [`LinkEncryption::Secret`], for a blocking socket. The other side is not authenticated yet.
    pub(crate) fn dial_anonymous(
        stream: BlockingStream,
    ) -> io::Result<(BlockingTls, ChannelBinding)> {
        let connection = ClientConnection::new(anonymous::configuration()?.dial, server_name(""));
        let mut stream = StreamOwned::new(connection.map_err(io::Error::other)?, stream);
        // Completes the handshake.
        stream.flush()?;
        let channel_binding = anonymous::channel_binding(&stream.conn)?;
        Ok((stream, channel_binding))
    }
}
