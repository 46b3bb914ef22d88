//! Reads certificates and keys from PEM files.

use std::io;
use std::path::{Path, PathBuf};

use tokio_rustls::rustls::pki_types::pem::{self, PemObject as _};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{Error, TlsSettings};

/// How an encrypted private key begins.
const ENCRYPTED: &str = "ENCRYPTED";

const BYTE_ORDER_MARK: char = '\u{feff}';

/// A file, and the directive that names it.
#[derive(Debug)]
pub(super) struct PemFile {
    directive: &'static str,
    pub(super) path: PathBuf,
}

impl PemFile {
    pub(super) fn new(directive: &'static str, path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        Self { directive, path }
    }

    pub(super) fn error(&self, reason: impl ToString) -> Error {
        Error::File {
            directive: self.directive,
            path: self.path.clone(),
            reason: reason.to_string(),
        }
    }

    /// All certificates in the file, of which there is at least one.
    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let text = self.text()?;
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        match all {
            Ok(all) if all.is_empty() => Err(self.missing("certificate", &text)),
            all => all.map_err(|error| self.error(error)),
        }
    }

    pub(super) fn private_key(&self) -> Result<PrivateKeyDer<'static>, Error> {
        let text = self.text()?;
        PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
            _ if text.contains(ENCRYPTED) => self.error(
                "an encrypted key cannot be read: write it without a password (openssl pkey -in FILE -out FILE), and protect the \
                 file by its permissions",
            ),
            pem::Error::NoItemsFound => self.missing("private key", &text),
            error => self.error(error),
        })
    }

    /// Removes every byte order mark, because a bundle is often several files joined by `cat`.
    fn text(&self) -> Result<String, Error> {
        let bytes = std::fs::read(&self.path).map_err(|error| self.error(error))?;
        Ok(String::from_utf8_lossy(&bytes).replace(BYTE_ORDER_MARK, ""))
    }

    fn missing(&self, item: &str, text: &str) -> Error {
        let advice = match text.contains('\0') {
            true => ". Convert DER and PKCS #12 with openssl, and save UTF-16 as UTF-8",
            false => "",
        };
        self.error(format!("the file contains no {item} in PEM format{advice}"))
    }
}

/// The files of `tls-ca-cert-file` and `tls-ca-cert-dir`.
pub(super) fn of_authorities(settings: &TlsSettings) -> Result<Vec<PemFile>, Error> {
    let mut files = Vec::new();
    if !settings.ca_cert_file.is_empty() {
        files.push(PemFile::new("tls-ca-cert-file", &settings.ca_cert_file));
    }
    if !settings.ca_cert_dir.is_empty() {
        let dir = PemFile::new("tls-ca-cert-dir", &settings.ca_cert_dir);
        let found = list(&dir.path).map_err(|error| dir.error(error))?;
        if found.is_empty() {
            return Err(dir.error("no file in it ends in .pem, .crt or .cer"));
        }
        files.extend(found.into_iter().map(|it| PemFile::new(dir.directive, it)));
    }
    Ok(files)
}

/// The files of a directory that may be certificates, in order of name.
fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        let extension = path.extension().and_then(|end| end.to_str());
        // OpenSSL's rehash makes links named by a hash and a number.
        let is_number = |end: &str| end.parse::<u32>().is_ok();
        if extension.is_some_and(|end| ["pem", "crt", "cer"].contains(&end) || is_number(end)) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Every file that the settings name.
pub(super) fn all(settings: &TlsSettings) -> Vec<PathBuf> {
    let named = [
        &settings.cert_file,
        &settings.key_file,
        &settings.client_cert_file,
        &settings.client_key_file,
    ];
    let named = named.into_iter().filter(|name| !name.is_empty());
    // An unreadable directory is reported when the files are loaded.
    let authorities = of_authorities(settings).unwrap_or_default();
    let authorities = authorities.into_iter().map(|file| file.path);
    named.map(PathBuf::from).chain(authorities).collect()
}
