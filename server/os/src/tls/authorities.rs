//! The certificates of `tls-ca-cert-file` and `tls-ca-cert-dir`.

use std::sync::Arc;

use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::Certificate;
use super::{Error, TlsSettings, files};

/// The most issuers that are looked up above a certificate. It also ends a cycle of CAs that have signed each other.
const MAX_ISSUERS: usize = 6;

/// What this node trusts. Empty if neither directive is set.
#[derive(Debug)]
pub(super) struct Authorities {
    pub(super) roots: Arc<RootCertStore>,
    certificates: Vec<Certificate>,
}

impl Authorities {
    pub(super) fn read(settings: &TlsSettings) -> Result<Self, Error> {
        let (mut roots, mut certificates) = (RootCertStore::empty(), Vec::new());
        for file in files::of_authorities(settings)? {
            for der in file.certificates()? {
                certificates.extend(Certificate::parse(&der));
                roots.add(der).map_err(|error| file.error(error))?;
            }
        }
        Ok(Self {
            roots: Arc::new(roots),
            certificates,
        })
    }

    /// The self-signed certificate that equals `der` byte for byte.
    pub(super) fn self_signed(&self, der: &CertificateDer<'_>) -> Option<&Certificate> {
        let mut all = self.certificates.iter();
        all.find(|it| it.der == *der && it.is_self_issued())
    }

    /// Whether `der` is self-signed with the key of an authority. rustls accepts it as issued by that authority.
    pub(super) fn has_key_of_self_signed(&self, der: &CertificateDer<'_>) -> bool {
        Certificate::parse(der).is_some_and(|presented| {
            let mut keys = self.certificates.iter().map(|it| &it.public_key);
            presented.is_self_issued() && keys.any(|key| *key == presented.public_key)
        })
    }

    /// The CAs above a certificate, from its issuer towards the root. Several certificates have the same name if a CA was renewed. Each
    /// item has all of them.
    pub(super) fn above<'a>(
        &'a self,
        certificate: &Certificate,
    ) -> impl Iterator<Item = Vec<&'a Certificate>> + use<'a> {
        let issuers = |below: &[&Certificate]| {
            let is_needed = |issuer: &&Certificate| {
                (below.iter()).any(|it| it.is_issued_by(issuer) && !it.is_self_issued())
            };
            let found: Vec<_> = self.certificates.iter().filter(is_needed).collect();
            (!found.is_empty()).then_some(found)
        };
        std::iter::successors(issuers(&[certificate]), move |below| issuers(below))
            .take(MAX_ISSUERS)
    }

    /// The intermediate certificates that a peer needs if it trusts only the root above `certificate`.
    pub(super) fn intermediates(&self, certificate: &Certificate) -> Vec<CertificateDer<'static>> {
        let (now, mut found) = (UnixTime::now(), Vec::new());
        for issuer in self.above(certificate).flatten() {
            if !issuer.is_self_issued() && issuer.not_after >= now && !found.contains(&issuer.der) {
                found.push(issuer.der.clone());
            }
        }
        found
    }
}
