//! TLS 1.3 between nodes without certificates (`cluster-encryption`).
//!
//! The acceptor presents a raw public key (RFC 7250) that its process has generated, and the dialer accepts any key. That encrypts the
//! connection, but authenticates nobody. Both sides must then prove the cluster secret over the connection's [`ChannelBinding`] (RFC 9266).

use std::io;
use std::sync::{Arc, LazyLock};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::Ed25519KeyPair;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use tokio_rustls::rustls::server::AlwaysResolvesServerRawPublicKeys;
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    ClientConfig, ConnectionCommon, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
};

use super::material::LinkTls;

/// The application protocol (ALPN) by which a dialer asks for this kind of TLS.
pub(super) const PROTOCOL: &[u8] = b"tinykv-secret";

/// A value that only the two ends of one TLS connection know.
pub type ChannelBinding = [u8; 32];

/// The configurations of both sides. The key lasts as long as the process.
pub(super) fn configuration() -> io::Result<LinkTls> {
    static CONFIGURATION: LazyLock<Result<LinkTls, Error>> = LazyLock::new(configure);
    CONFIGURATION.clone().map_err(io::Error::other)
}

/// Derives the binding of a connection whose handshake is complete.
pub(super) fn channel_binding<Side>(
    connection: &ConnectionCommon<Side>,
) -> io::Result<ChannelBinding> {
    let binding = connection.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", None);
    binding.map_err(io::Error::other)
}

fn configure() -> Result<LinkTls, Error> {
    let provider = Arc::new(super::default_provider());
    let generated = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new())
        .map_err(|_| Error::FailedToGetRandomBytes)?;
    let key = (provider.key_provider)
        .load_private_key(PrivatePkcs8KeyDer::from(generated.as_ref().to_vec()).into())?;
    let public_key = key.public_key().map(|it| CertificateDer::from(it.to_vec()));
    let presented = Arc::new(CertifiedKey::new(public_key.into_iter().collect(), key));

    let mut accept = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(presented)));
    accept.alpn_protocols = vec![PROTOCOL.to_vec()];
    accept.send_tls13_tickets = 0;

    let verifier = Arc::new(AnyKey(provider.signature_verification_algorithms));
    let mut dial = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    dial.alpn_protocols = vec![PROTOCOL.to_vec()];
    dial.resumption = Resumption::disabled();
    Ok(LinkTls {
        accept: Arc::new(accept),
        dial: Arc::new(dial),
    })
}

/// Accepts any raw public key with which the handshake is signed.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("only TLS 1.3 is offered".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
