//! The cryptography: its provider, and the protocol versions and cipher suites that the settings allow.

use tokio_rustls::rustls::SupportedProtocolVersion;
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::version::{TLS12, TLS13};

use super::{Error, TlsSettings, cipher_list};

/// The versions that `tls-protocols` names.
pub(super) fn versions(
    settings: &TlsSettings,
) -> Result<Vec<&'static SupportedProtocolVersion>, Error> {
    let words: Vec<&str> = settings.protocols.split_ascii_whitespace().collect();
    if words.is_empty() {
        return Ok(vec![&TLS13, &TLS12]);
    }
    let version = |word: &&str| match word.to_ascii_lowercase().as_str() {
        "tlsv1.2" => Ok(&TLS12),
        "tlsv1.3" => Ok(&TLS13),
        _ => Err(Error::Setting(format!(
            "tls-protocols {word:?} is not supported: use TLSv1.2 or TLSv1.3"
        ))),
    };
    words.iter().map(version).collect()
}

/// The cryptography of every TLS connection.
pub fn default_provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}

/// The cryptography, with the cipher suites that the settings name, in their order.
pub(super) fn provider(settings: &TlsSettings) -> Result<CryptoProvider, Error> {
    let mut provider = default_provider();
    let (tls13, tls12): (Vec<_>, Vec<_>) = provider
        .cipher_suites
        .iter()
        .copied()
        .partition(|suite| suite.tls13().is_some());
    let select = |directive: &str, list: &str, available: &[_]| {
        cipher_list::select(list, available)
            .map_err(|reason| Error::Setting(format!("{directive} {list:?}: {reason}")))
    };
    provider.cipher_suites = [
        select("tls-ciphersuites", &settings.ciphersuites, &tls13)?,
        select("tls-ciphers", &settings.ciphers, &tls12)?,
    ]
    .concat();
    Ok(provider)
}

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::CipherSuite;

    use super::*;

    #[test]
    fn each_directive_selects_the_suites_of_its_version() {
        let some = TlsSettings {
            ciphers: "ECDHE-RSA-AES128-GCM-SHA256:ECDHE-RSA-AES256-GCM-SHA384".to_owned(),
            ciphersuites: "TLS_AES_128_CCM_SHA256:TLS_CHACHA20_POLY1305_SHA256".to_owned(),
            ..TlsSettings::default()
        };
        let suites: Vec<CipherSuite> = provider(&some)
            .expect("known names")
            .cipher_suites
            .iter()
            .map(|suite| suite.suite())
            .collect();
        assert_eq!(
            suites,
            [
                CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
                CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
                CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
            ]
        );
    }

    #[test]
    fn unknown_names_are_refused_with_the_known_ones() {
        let wrong = TlsSettings {
            ciphers: "MEDIUM".to_owned(),
            ..TlsSettings::default()
        };
        let error = provider(&wrong).expect_err("no such name").to_string();
        assert!(error.contains("tls-ciphers \"MEDIUM\"") && error.contains("ECDHE-RSA"));
        let wrong = TlsSettings {
            protocols: "TLSv1.1 TLSv1.2".to_owned(),
            ..TlsSettings::default()
        };
        assert!(
            versions(&wrong)
                .expect_err("too old")
                .to_string()
                .contains("TLSv1.1")
        );
    }
}
