//! Checks the certificates of peers. These are rustls's verifiers, with two differences:
//!
//! - A self-signed certificate is trusted only if exactly that certificate is among the authorities, as in OpenSSL. rustls would reject the
//!   one that `openssl req -x509` makes, because it is marked as a CA. Its validity period and its purpose are still checked, and the
//!   peer must still sign the handshake with its key.
//! - The name of a server is not checked. The parent module explains why.

use std::sync::Arc;

use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};

use super::authorities::Authorities;
use super::certificate::Purpose;

/// Wraps one of rustls's verifiers.
#[derive(Debug)]
pub(super) struct Verifier<Inner: ?Sized> {
    pub(super) inner: Arc<Inner>,
    pub(super) authorities: Arc<Authorities>,
}

impl<Inner: ?Sized> Verifier<Inner> {
    /// Checks a trusted self-signed certificate here, and any other one with `verify_chain`.
    fn verify(
        &self,
        presented: &CertificateDer<'_>,
        purpose: Purpose,
        now: UnixTime,
        verify_chain: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Some(trusted) = self.authorities.self_signed(presented) else {
            verify_chain()?;
            return match self.authorities.has_key_of_self_signed(presented) {
                true => Err(CertificateError::UnknownIssuer.into()),
                false => Ok(()),
            };
        };
        // This rejects version 1 and unknown critical extensions.
        ParsedCertificate::try_from(presented)?;
        if now < trusted.not_before {
            Err(CertificateError::NotValidYet.into())
        } else if now > trusted.not_after {
            Err(CertificateError::Expired.into())
        } else if !trusted.allows(purpose) {
            Err(CertificateError::InvalidPurpose.into())
        } else {
            Ok(())
        }
    }
}

impl ServerCertVerifier for Verifier<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(end_entity, Purpose::Server, now, || {
            let inner = &self.inner;
            match inner.verify_server_cert(
                end_entity,
                intermediates,
                server_name,
                ocsp_response,
                now,
            ) {
                // The name is checked last, after the chain, the time and the purpose.
                Err(Error::InvalidCertificate(
                    CertificateError::NotValidForName
                    | CertificateError::NotValidForNameContext { .. },
                )) => Ok(()),
                verified => verified.map(drop),
            }
        })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Verifier<dyn ClientCertVerifier> {
    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(end_entity, Purpose::Client, now, || {
            let verified = self
                .inner
                .verify_client_cert(end_entity, intermediates, now);
            verified.map(drop)
        })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests;
