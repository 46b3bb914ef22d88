//! Explains a failed TLS handshake to operators. The library's own messages refer to its internals.

use std::io;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

/// Other keys, such as Ed448, DSA and those on Brainpool curves, do not work.
pub(super) const SUPPORTED_KEYS: &str =
    "Use RSA with 2048 to 8192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519";

/// Describes what was wrong with the other side, or why the other side refused this one.
pub fn reason(error: &io::Error) -> String {
    let inner = error.get_ref();
    match inner.and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(error) => of_library(error).to_owned(),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "the other side closed the connection".to_owned()
        }
        None => error.to_string(),
    }
}

fn of_library(error: &Error) -> &'static str {
    match error {
        Error::NoCertificatesPresented => "the other side presented no certificate",
        Error::InvalidCertificate(error) => of_certificate(error),
        Error::AlertReceived(alert) => of_alert(*alert),
        Error::InvalidMessage(_) => "the other side does not speak TLS",
        Error::PeerIncompatible(_) => {
            "the two sides have no TLS version or no cipher suite in common"
        }
        _ => "the other side violated the TLS protocol",
    }
}

/// Whether the error is about an X.509 version 1 certificate, as `openssl x509 -req` makes without extensions.
pub(super) fn is_of_version_1(error: &CertificateError) -> bool {
    is_other(error, "UnsupportedCertVersion")
}

/// rustls wraps some errors of another library, so only their text identifies them.
fn is_other(error: &CertificateError, name: &str) -> bool {
    matches!(error, CertificateError::Other(other) if format!("{other:?}").contains(name))
}

fn of_certificate(error: &CertificateError) -> &'static str {
    match error {
        error if is_of_version_1(error) => {
            "the certificate of the other side is X.509 version 1, and version 3 is needed"
        }
        error if is_other(error, "CaUsedAsEndEntity") => {
            "the certificate of the other side is marked as a CA. If it is self-signed, add exactly that certificate to \
             tls-ca-cert-file. Otherwise issue it again with basicConstraints=CA:FALSE"
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the extendedKeyUsage in the certificate of the other side does not allow this use: a server needs serverAuth, a client \
             clientAuth, and a node both"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "the certificate of the other side uses an unsupported algorithm, such as SHA-1 or Ed448: issue it again with RSA, ECDSA \
             or Ed25519, and with SHA-256, SHA-384 or SHA-512"
        }
        CertificateError::BadSignature => {
            "the certificate of the other side has a wrong signature, or it involves an RSA key of fewer than 2048 bits"
        }
        CertificateError::UnknownIssuer => {
            "the certificate of the other side is not signed by an authority in tls-ca-cert-file or tls-ca-cert-dir"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the certificate of the other side has expired"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the certificate of the other side is not valid yet: are both clocks right?"
        }
        CertificateError::Revoked => "the certificate of the other side was revoked",
        _ => "the certificate of the other side cannot be used for this connection",
    }
}

fn of_alert(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::UnknownCA => {
            "the other side does not know the authority of this node's certificate"
        }
        AlertDescription::CertificateExpired => {
            "the other side reports that this node's certificate has expired"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateRevoked => "the other side refuses this node's certificate",
        AlertDescription::CertificateRequired => "the other side requires a certificate",
        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
            "the two sides have no TLS version or no cipher suite in common"
        }
        _ => "the other side aborted the handshake",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_become_sentences() {
        let message = |error| reason(&io::Error::new(io::ErrorKind::InvalidData, error));
        assert!(message(Error::NoCertificatesPresented).contains("no certificate"));
        let unknown = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        assert!(message(unknown).contains("tls-ca-cert-file"));
        let alert = Error::AlertReceived(AlertDescription::UnknownCA);
        assert!(message(alert).contains("authority of this node"));
        assert_eq!(reason(&io::Error::other("TLS is off")), "TLS is off");
    }
}
