//! Builds the rustls configuration from the files and settings.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error as ThisError;
use tokio_rustls::rustls;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

use super::authorities::Authorities;
use super::expiry::{Expiry, Role};
use super::files::PemFile;
use super::identity::Identity;
use super::sessions::Sessions;
use super::verify::Verifier;
use super::{AuthClients, TlsSettings, suites};

/// Why TLS cannot be used. Says which file, and what to do.
#[derive(Debug, ThisError)]
pub enum Error {
    /// A file is missing or invalid.
    #[error("{directive} {}: {reason}", path.display())]
    File {
        /// The directive that names the file.
        directive: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// A value that is not understood.
    #[error("{0}")]
    Setting(String),
    /// The values do not go together.
    #[error("TLS: {0}")]
    Rustls(#[from] rustls::Error),
}

/// The rustls configurations for new connections.
#[derive(Debug)]
pub(super) struct Material {
    /// For the port for clients.
    pub(super) clients: Arc<ServerConfig>,
    /// For `metrics-port`.
    pub(super) https: Arc<ServerConfig>,
    /// For links to other nodes, if authorities are configured.
    pub(super) links: Option<LinkTls>,
    /// When the certificates in these configurations expire.
    pub(super) expiries: Vec<Expiry>,
}

/// Both sides of a link.
#[derive(Clone, Debug)]
pub(super) struct LinkTls {
    pub(super) accept: Arc<ServerConfig>,
    pub(super) dial: Arc<ClientConfig>,
}

impl Material {
    /// Reads the files. `None` if no certificate is configured.
    pub(super) fn load(settings: &TlsSettings) -> Result<Option<Self>, Error> {
        if settings.cert_file.is_empty() {
            return Ok(None);
        }
        let provider = Arc::new(suites::provider(settings)?);
        let authorities = Arc::new(Authorities::read(settings)?);
        let read = |certificate, key| Identity::read(&certificate, &key, &authorities, &provider);
        let own = read(
            PemFile::new("tls-cert-file", &settings.cert_file),
            PemFile::new("tls-key-file", &settings.key_file),
        )?;
        let has_authorities = !authorities.roots.is_empty();
        let as_client = match has_authorities && !settings.client_cert_file.is_empty() {
            true => Some(read(
                PemFile::new("tls-client-cert-file", &settings.client_cert_file),
                PemFile::new("tls-client-key-file", &settings.client_key_file),
            )?),
            false => None,
        };
        let base = Base {
            provider,
            versions: suites::versions(settings)?,
            authorities,
            own,
        };
        let (auth_clients, links) = match has_authorities {
            true => {
                let links = base.links(as_client.as_ref().unwrap_or(&base.own))?;
                (settings.auth_clients, Some(links))
            }
            false => (AuthClients::No, None),
        };
        Ok(Some(Self {
            clients: Arc::new(base.clients(settings, auth_clients)?),
            https: Arc::new(base.clients(settings, AuthClients::No)?),
            links,
            expiries: expiries(&base.own, as_client.as_ref()),
        }))
    }
}

fn expiries(own: &Identity, as_client: Option<&Identity>) -> Vec<Expiry> {
    let both = std::iter::once(own).chain(as_client);
    let ends = [
        (Role::Server, own.not_after),
        (Role::Client, as_client.and_then(|it| it.not_after)),
        (
            Role::Authority,
            both.filter_map(|it| it.authorities_not_after).min(),
        ),
    ];
    let known = ends.into_iter().filter_map(|(role, end)| {
        let unix_seconds = end?.as_secs();
        Some(Expiry { role, unix_seconds })
    });
    known.collect()
}

/// The parts that client connections and links share.
struct Base {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    authorities: Arc<Authorities>,
    own: Identity,
}

impl Base {
    fn clients(&self, settings: &TlsSettings, auth: AuthClients) -> Result<ServerConfig, Error> {
        let mut config = self.server(auth)?;
        config.ignore_client_order = settings.prefer_server_ciphers;
        if settings.session_caching {
            config.session_storage = Arc::new(Sessions::new(
                settings.session_cache_size as usize,
                Duration::from_secs(settings.session_cache_timeout_seconds),
            ));
        } else {
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(config)
    }

    fn links(&self, as_client: &Identity) -> Result<LinkTls, Error> {
        let (roots, provider) = (&self.authorities.roots, &self.provider);
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider));
        let dial = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&self.versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier {
                inner: verifier.build().map_err(unusable_authorities)?,
                authorities: Arc::clone(&self.authorities),
            }))
            .with_client_cert_resolver(as_client.presented.clone());
        Ok(LinkTls {
            accept: Arc::new(self.server(AuthClients::Yes)?),
            dial: Arc::new(dial),
        })
    }

    fn client_verifier(&self, auth: AuthClients) -> Result<Arc<dyn ClientCertVerifier>, Error> {
        let (roots, provider) = (&self.authorities.roots, &self.provider);
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider));
        let builder = match auth {
            AuthClients::No => return Ok(WebPkiClientVerifier::no_client_auth()),
            AuthClients::Yes => builder,
            AuthClients::Optional => builder.allow_unauthenticated(),
        };
        Ok(Arc::new(Verifier {
            inner: builder.build().map_err(unusable_authorities)?,
            authorities: Arc::clone(&self.authorities),
        }))
    }

    fn server(&self, auth: AuthClients) -> Result<ServerConfig, Error> {
        Ok(
            ServerConfig::builder_with_provider(Arc::clone(&self.provider))
                .with_protocol_versions(&self.versions)?
                .with_client_cert_verifier(self.client_verifier(auth)?)
                .with_cert_resolver(self.own.presented.clone()),
        )
    }
}

fn unusable_authorities(error: rustls::server::VerifierBuilderError) -> Error {
    Error::Setting(format!(
        "the certificates of tls-ca-cert-file and tls-ca-cert-dir cannot be used: {error}"
    ))
}

#[cfg(test)]
mod tests;
