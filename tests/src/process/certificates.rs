//! Certificates for TLS, made for one test.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// Signs certificates.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Default for Authority {
    fn default() -> Self {
        Self::new()
    }
}

impl Authority {
    /// Creates an authority that is not trusted anywhere yet.
    pub fn new() -> Self {
        Self::expiring_in(Duration::from_hours(24 * 365))
    }

    /// Like [`Self::new`], with this lifetime of the authority's own certificate.
    pub fn expiring_in(lifetime: Duration) -> Self {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        let name = &mut params.distinguished_name;
        name.push(DnType::CommonName, "authority");
        params.not_after = (SystemTime::now() + lifetime).into();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("an authority");
        Self { issuer }
    }

    /// Writes `ca.crt`, and a new certificate for `localhost` as `NAME.crt` and `NAME.key`, into a directory.
    pub fn write(&self, dir: &Path, name: &str) -> Files {
        std::fs::create_dir_all(dir).expect("a directory");
        let (certificate, key) = self.sign();
        let files = Files {
            cert: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
            ca: dir.join("ca.crt"),
        };
        let texts = [
            (&files.cert, certificate),
            (&files.key, key),
            (&files.ca, self.issuer.pem()),
        ];
        for (path, text) in texts {
            std::fs::write(path, text).expect("written");
        }
        files
    }

    /// A new certificate and its key, in PEM.
    fn sign(&self) -> (String, String) {
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        let certificate = params.signed_by(&key, &self.issuer);
        (certificate.expect("signed").pem(), key.serialize_pem())
    }

    /// Writes the authority's own certificate and key as the only files of a node. `openssl req -x509` makes such a certificate.
    pub fn write_self_signed(&self, dir: &Path) -> Files {
        let mut files = self.write(dir, "self");
        std::fs::write(&files.key, self.issuer.key().serialize_pem()).expect("written");
        files.cert.clone_from(&files.ca);
        files
    }

    /// The configuration of a client that trusts this authority and presents no certificate.
    pub fn stranger(&self) -> Arc<ClientConfig> {
        let builder = self.trusting();
        Arc::new(builder.with_no_client_auth())
    }

    /// The configuration of a client that trusts this authority and presents a certificate from `signer`.
    pub fn client_of(&self, signer: &Self) -> Arc<ClientConfig> {
        let (certificate, key) = signer.sign();
        let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).expect("PEM");
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("PEM");
        let config = self
            .trusting()
            .with_client_auth_cert(vec![certificate], key);
        Arc::new(config.expect("a pair"))
    }

    fn trusting(
        &self,
    ) -> tokio_rustls::rustls::ConfigBuilder<
        ClientConfig,
        tokio_rustls::rustls::client::WantsClientCert,
    > {
        let mut roots = RootCertStore::empty();
        roots.add(self.issuer.der().clone()).expect("an authority");
        ClientConfig::builder_with_provider(Arc::new(os::tls::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots)
    }
}

/// Paths of what was written.
#[derive(Clone, Debug)]
pub struct Files {
    /// The certificate.
    pub cert: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// The authority's certificate.
    pub ca: PathBuf,
}

impl Files {
    /// The options that give them to a server.
    pub fn options(&self) -> Vec<String> {
        let named = [
            ("--tls-cert-file", &self.cert),
            ("--tls-key-file", &self.key),
            ("--tls-ca-cert-file", &self.ca),
        ];
        named
            .iter()
            .flat_map(|(name, path)| [(*name).to_owned(), path.display().to_string()])
            .collect()
    }
}
