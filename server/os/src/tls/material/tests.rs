//! Files that can and cannot be used.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use super::{Authorities, Material};
use crate::tls::{AuthClients, TlsSettings, files};

/// A certificate from `openssl x509 -req` without extensions, like the test certificates of old versions of Redis.
const VERSION_1: &str = "\
-----BEGIN CERTIFICATE-----
MIIBGTCBwQIUDfCyUM2cQpSRNdnUkzkMzBTrHl0wCgYIKoZIzj0EAwIwDzENMAsG
A1UEAwwEbm9kZTAgFw0yNjEyMjMwOTI5NTFaGA8yMTI2MTEyOTA5Mjk1MVowDzEN
MAsGA1UEAwwEbm9kZTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABLRyywbBP9aG
LhCcWPLF074Oll9Voe+3ga2kp1oC9sznYj9vPNmMcOcDvNvn73WBWgQaUivP8YJj
rPz6CT1JiZAwCgYIKoZIzj0EAwIDRwAwRAIgXedaVZnpCDZkzgU6eBMhvosPoLqL
TDI51fCk/wNVfy0CIDH2FqQeQYeDQaW7kSfNB8FBBg3tNRbxsA4cPavyb9tD
-----END CERTIFICATE-----
";

fn authority() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::new(Vec::new()).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("an authority")
}

/// Writes `ca.pem`, `node.pem` and `node.key` into `dir`.
fn write(dir: &Path) -> TlsSettings {
    let authority = authority();
    let key = KeyPair::generate().expect("a key");
    let params = CertificateParams::new(vec!["node".to_owned()]).expect("a name");
    let certificate = params.signed_by(&key, &authority).expect("a certificate");
    let put = |name: &str, text: String| {
        let path = dir.join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    };
    TlsSettings {
        cert_file: put("node.pem", certificate.pem()),
        key_file: put("node.key", key.serialize_pem()),
        ca_cert_file: put("ca.pem", authority.pem()),
        ..TlsSettings::default()
    }
}

fn refusal(settings: &TlsSettings) -> String {
    match Material::load(settings) {
        Ok(_) => panic!("{settings:?} is accepted"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn good_files_serve_clients_and_links() {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = write(dir.path());
    let material = Material::load(&settings)
        .expect("good files")
        .expect("some");
    assert!(material.links.is_some());
    let no_authority = TlsSettings {
        ca_cert_file: String::new(),
        auth_clients: AuthClients::No,
        ..settings.clone()
    };
    let material = Material::load(&no_authority)
        .expect("good files")
        .expect("some");
    assert!(material.links.is_none());
    let by_directory = TlsSettings {
        ca_cert_file: String::new(),
        ca_cert_dir: dir.path().display().to_string(),
        ..settings.clone()
    };
    assert!(Material::load(&by_directory).expect("good files").is_some());
    assert_eq!(files::all(&settings).len(), 3);
    assert!(
        Material::load(&TlsSettings::default())
            .expect("nothing to do")
            .is_none()
    );
}

#[test]
fn byte_order_marks_and_windows_line_ends_are_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = write(dir.path());
    let as_on_windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for path in files::all(&settings) {
        let mut text = as_on_windows(&std::fs::read_to_string(&path).expect("read"));
        if path == Path::new(&settings.ca_cert_file) {
            text += &as_on_windows(&authority().pem());
        }
        std::fs::write(&path, text).expect("written");
    }
    assert!(Material::load(&settings).expect("good files").is_some());
    let authorities = Authorities::read(&settings).expect("good files");
    assert_eq!(authorities.roots.len(), 2);
}

#[test]
fn bad_files_are_named_with_what_is_wrong() {
    let dir = tempfile::tempdir().expect("a directory");
    let other_dir = tempfile::tempdir().expect("a directory");
    let settings = write(dir.path());
    let other = write(other_dir.path());
    let with_key = |key_file: &str| TlsSettings {
        key_file: key_file.to_owned(),
        ..settings.clone()
    };
    assert!(refusal(&with_key(&other.key_file)).contains("the private key does not match"));
    assert!(refusal(&with_key("/nowhere")).starts_with("tls-key-file /nowhere: No such file"));
    assert!(refusal(&with_key(&settings.cert_file)).contains("contains no private key"));
    let encrypted = dir.path().join("encrypted.key");
    let text = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    std::fs::write(&encrypted, text).expect("written");
    assert!(refusal(&with_key(&encrypted.display().to_string())).contains("openssl pkey"));
    std::fs::write(&encrypted, text.replace("ENCRYPTED ", "")).expect("written");
    assert!(refusal(&with_key(&encrypted.display().to_string())).contains("Use RSA with 2048"));
    let no_certificate = TlsSettings {
        cert_file: settings.key_file.clone(),
        ..settings.clone()
    };
    assert!(refusal(&no_certificate).contains("contains no certificate"));
    let old = dir.path().join("old.crt");
    std::fs::write(&old, VERSION_1).expect("written");
    let version_1 = TlsSettings {
        cert_file: old.display().to_string(),
        ..settings.clone()
    };
    let message = refusal(&version_1);
    assert!(message.contains("X.509 version 1"), "{message}");
    let end = format!("-out {}", old.display());
    assert!(
        message.contains(&settings.key_file) && message.ends_with(&end),
        "{message}"
    );
}
