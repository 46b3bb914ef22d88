//! A certificate that this node presents, with its chain and its key.

use std::sync::Arc;

use tokio_rustls::rustls;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::authorities::Authorities;
use super::certificate::Certificate;
use super::files::PemFile;
use super::{Error, reasons};

#[derive(Debug)]
pub(super) struct Identity {
    pub(super) presented: Arc<SingleCertAndKey>,
    /// The earliest expiry in the certificate's file.
    pub(super) not_after: Option<UnixTime>,
    /// The earliest expiry of the CAs that continue that file's chain. `None` if the authorities include none of them.
    pub(super) authorities_not_after: Option<UnixTime>,
}

impl Identity {
    pub(super) fn read(
        file: &PemFile,
        key_file: &PemFile,
        authorities: &Authorities,
        provider: &CryptoProvider,
    ) -> Result<Self, Error> {
        let mut chain = file.certificates()?;
        let parsed: Vec<_> = chain.iter().filter_map(Certificate::parse).collect();
        if parsed.len() < chain.len() {
            let path = file.path.display();
            tracing::warn!(
                "a certificate in {path} has an unusual encoding, so its expiry is not monitored"
            );
        }
        // As in OpenSSL, a chain that the file gives is left as it is.
        if let [only] = &parsed[..]
            && chain.len() == 1
        {
            chain.extend(authorities.intermediates(only));
        }
        let key = provider
            .key_provider
            .load_private_key(key_file.private_key()?);
        let key = key.map_err(|_| {
            key_file.error(format!(
                "the key is damaged, or its type is not supported. {}",
                reasons::SUPPORTED_KEYS
            ))
        })?;
        let pair = CertifiedKey::new(chain, key);
        match pair.keys_match() {
            Ok(()) | Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) => {}
            Err(error) => return Err(file.error(mismatch(&error, file, key_file))),
        }
        let above = parsed
            .last()
            .into_iter()
            .flat_map(|it| authorities.above(it));
        // A CA that was renewed lasts as long as its newest certificate.
        let ends = above.filter_map(|same_name| same_name.iter().map(|it| it.not_after).max());
        Ok(Self {
            presented: Arc::new(pair.into()),
            not_after: parsed.iter().map(|it| it.not_after).min(),
            authorities_not_after: ends.min(),
        })
    }
}

fn mismatch(error: &rustls::Error, file: &PemFile, key_file: &PemFile) -> String {
    match error {
        rustls::Error::InconsistentKeys(_) => {
            "the private key does not match the certificate".to_owned()
        }
        rustls::Error::InvalidCertificate(error) if reasons::is_of_version_1(error) => format!(
            "the certificate is X.509 version 1, and version 3 is needed. With the authority's ca.crt and ca.key, OpenSSL 3 \
             makes one for the same key: openssl req -x509 -CA ca.crt -CAkey ca.key -key {} -subj /CN=NAME -days 365 -addext \
             basicConstraints=CA:FALSE -out {}",
            key_file.path.display(),
            file.path.display()
        ),
        error => error.to_string(),
    }
}
