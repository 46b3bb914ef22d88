//! What TLS is configured with.

use super::LinkEncryption;

/// The values of the TLS directives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "each field is documented by the directive of the same name"
)]
pub struct TlsSettings {
    /// 0: no TLS port.
    pub port: u16,
    /// Empty: none.
    pub cert_file: String,
    pub key_file: String,
    /// Empty: as `cert_file`.
    pub client_cert_file: String,
    pub client_key_file: String,
    /// Empty: none.
    pub ca_cert_file: String,
    pub ca_cert_dir: String,
    pub auth_clients: AuthClients,
    pub cluster: bool,
    pub replication: bool,
    pub cluster_encryption: bool,
    pub metrics: MetricsTls,
    /// As given; empty allows all. Likewise for the cipher suites.
    pub protocols: String,
    pub ciphers: String,
    pub ciphersuites: String,
    pub prefer_server_ciphers: bool,
    pub session_caching: bool,
    pub session_cache_size: u64,
    pub session_cache_timeout_seconds: u64,
}

impl TlsSettings {
    /// Whether the links between nodes need certificates. Redis has a directive for each of its two kinds of links; here one link
    /// carries both.
    pub fn links(&self) -> bool {
        self.cluster || self.replication
    }

    /// The weakest encryption of a link between nodes.
    pub fn required_encryption(&self) -> LinkEncryption {
        match (self.links(), self.cluster_encryption) {
            (true, _) => LinkEncryption::Certificates,
            (false, true) => LinkEncryption::Secret,
            (false, false) => LinkEncryption::None,
        }
    }

    /// Whether any connection needs a certificate.
    pub fn is_used(&self) -> bool {
        self.port != 0 || self.links() || self.serves_https()
    }

    /// Whether `metrics-port` speaks HTTPS.
    pub fn serves_https(&self) -> bool {
        match self.metrics {
            MetricsTls::Auto => self.port != 0,
            MetricsTls::Yes => true,
            MetricsTls::No => false,
        }
    }

    /// Finds values that contradict each other. The error says what to do.
    pub fn check(&self) -> Result<(), String> {
        let pair = |cert: &str, key: &str| cert.is_empty() != key.is_empty();
        if pair(&self.cert_file, &self.key_file) {
            return Err("tls-cert-file and tls-key-file belong together: give both".to_owned());
        }
        if pair(&self.client_cert_file, &self.client_key_file) {
            return Err(
                "tls-client-cert-file and tls-client-key-file belong together: give both"
                    .to_owned(),
            );
        }
        if self.is_used() && self.cert_file.is_empty() {
            return Err(
                "tls-port, tls-cluster and metrics-tls need a certificate: give tls-cert-file and tls-key-file"
                    .to_owned(),
            );
        }
        let verifies = self.links() || (self.port != 0 && self.auth_clients != AuthClients::No);
        if verifies && self.ca_cert_file.is_empty() && self.ca_cert_dir.is_empty() {
            return Err(
                "tls-ca-cert-file or tls-ca-cert-dir is needed to check the certificates of clients and nodes; with \
                 tls-auth-clients no, clients need none"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

/// Whether clients must show a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuthClients {
    /// They are not asked for one.
    No,
    /// Clients must present a certificate.
    #[default]
    Yes,
    /// Clients may present a certificate, which must then be valid.
    Optional,
}

/// Whether `metrics-port` speaks HTTPS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MetricsTls {
    /// If there is a `tls-port`, because the status page takes the passwords that this port protects. Clients on the same
    /// machine may still use plain HTTP.
    #[default]
    Auto,
    /// Always.
    Yes,
    /// Never.
    No,
}
