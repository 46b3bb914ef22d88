//! Handshakes between two configurations, in memory.

use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, SignatureAlgorithm, date_time_ymd,
};
use tokio_rustls::rustls::client::ResolvesClientCert;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::tls::material::{LinkTls, Material};
use crate::tls::{TlsSettings, default_provider, reason, server_name};

type Identity = CertifiedIssuer<'static, KeyPair>;

fn key() -> KeyPair {
    KeyPair::generate().expect("a key")
}

fn leaf(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Also the certificate that `openssl req -x509` makes.
fn ca(name: &str) -> CertificateParams {
    let mut params = leaf(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn ending(year: i32, mut params: CertificateParams) -> CertificateParams {
    params.not_after = date_time_ymd(year, 1, 1);
    params
}

fn self_signed(params: CertificateParams, key: KeyPair) -> Identity {
    CertifiedIssuer::self_signed(params, key).expect("a certificate")
}

fn signed(params: CertificateParams, issuer: &Identity) -> Identity {
    CertifiedIssuer::signed_by(params, key(), issuer).expect("a certificate")
}

fn load(own: &Identity, trusted: &[&Identity], protocols: &str) -> Material {
    let dir = tempfile::tempdir().expect("a directory");
    let put = |name: &str, text: String| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    };
    let settings = TlsSettings {
        cert_file: put("own.crt", own.pem()),
        key_file: put("own.key", own.key().serialize_pem()),
        ca_cert_file: put("ca.crt", trusted.iter().map(|it| it.pem()).collect()),
        protocols: protocols.to_owned(),
        ..TlsSettings::default()
    };
    let loaded = Material::load(&settings).expect("good files");
    loaded.expect("a certificate")
}

fn node(own: &Identity, trusted: &[&Identity]) -> LinkTls {
    load(own, trusted, "").links.expect("authorities")
}

/// The client's and the server's complaints. Empty if the handshake succeeds.
async fn handshake(client: &Arc<ClientConfig>, server: &Arc<ServerConfig>) -> String {
    let (near, far) = tokio::io::duplex(1 << 16);
    let (dialed, accepted) = tokio::join!(
        TlsConnector::from(Arc::clone(client)).connect(server_name("node"), near),
        TlsAcceptor::from(Arc::clone(server)).accept(far),
    );
    let errors = [("client", dialed.err()), ("server", accepted.err())];
    let complaints = errors
        .iter()
        .filter_map(|(side, error)| Some(format!("{side}: {}", reason(error.as_ref()?))));
    complaints.collect::<Vec<_>>().join("\n")
}

/// Asserts that a node which trusts `trusted` rejects `presented`, both from a server and from a client.
async fn assert_rejected(presented: &Identity, trusted: &Identity, why: &str) {
    let own = self_signed(ca("judge"), key());
    let (judge, peer) = (node(&own, &[trusted]), node(presented, &[&own]));
    for (side, complaints) in [
        ("client", handshake(&judge.dial, &peer.accept).await),
        ("server", handshake(&peer.dial, &judge.accept).await),
    ] {
        let mut lines = complaints.lines();
        assert!(
            lines.any(|line| line.starts_with(side) && line.contains(why)),
            "{side} should say {why:?}: {complaints}"
        );
    }
}

#[tokio::test]
async fn one_self_signed_certificate_is_server_client_and_authority() {
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        for params in [ca("only"), leaf("only")] {
            let only = self_signed(params, key());
            let material = load(&only, &[&only], protocols);
            let links = material.links.expect("authorities");
            assert_eq!(handshake(&links.dial, &links.accept).await, "");
            assert_eq!(handshake(&links.dial, &material.clients).await, "");
        }
    }
}

#[tokio::test]
async fn a_self_signed_certificate_is_trusted_only_if_exactly_it_is_listed() {
    let listed = self_signed(ca("only"), key());
    let same_key = || KeyPair::from_pem(&listed.key().serialize_pem()).expect("a key");
    for other in [
        self_signed(ca("only"), key()),
        self_signed(ending(2999, ca("only")), same_key()),
        self_signed(leaf("only"), same_key()),
        signed(ca("below"), &listed),
    ] {
        assert_rejected(&other, &listed, "tls-ca-cert-file").await;
    }
    let intermediate = signed(ca("intermediate"), &listed);
    assert_rejected(&intermediate, &intermediate, "marked as a CA").await;
}

#[tokio::test]
async fn a_listed_certificate_must_still_be_valid() {
    let mut early = ca("early");
    early.not_before = date_time_ymd(2999, 1, 1);
    let mut for_mail = ca("mail");
    for_mail.extended_key_usages = vec![ExtendedKeyUsagePurpose::EmailProtection];
    for (params, why) in [
        (ending(2020, ca("old")), "has expired"),
        (early, "not valid yet"),
        (for_mail, "extendedKeyUsage"),
    ] {
        let listed = self_signed(params, key());
        assert_rejected(&listed, &listed, why).await;
    }

    let mut for_servers = ca("server");
    for_servers.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let only = self_signed(for_servers, key());
    let material = load(&only, &[&only], "");
    let links = material.links.expect("authorities");
    assert_eq!(handshake(&links.dial, &material.https).await, "");
    let complaints = handshake(&links.dial, &links.accept).await;
    assert!(complaints.contains("extendedKeyUsage"), "{complaints}");
}

/// A client's configuration that presents `certificate` and signs with `key`, whether or not they match.
fn presenting(links: &LinkTls, certificate: &Identity, key: &KeyPair) -> Arc<ClientConfig> {
    let key = PrivateKeyDer::try_from(key.serialize_der()).expect("a key");
    let key = default_provider().key_provider.load_private_key(key);
    let pair = CertifiedKey::new(vec![certificate.der().clone()], key.expect("a key"));
    let resolver: Arc<dyn ResolvesClientCert> = Arc::new(SingleCertAndKey::from(pair));
    let mut config = ClientConfig::clone(&links.dial);
    config.client_auth_cert_resolver = resolver;
    Arc::new(config)
}

#[tokio::test]
async fn a_listed_certificate_needs_its_key_and_no_unknown_critical_extension() {
    let only = self_signed(ca("only"), key());
    let mut extension =
        CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 32473, 1], vec![5, 0]);
    extension.set_criticality(true);
    let mut odd = ca("odd");
    odd.custom_extensions.push(extension);
    let odd = self_signed(odd, key());
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        let links = load(&only, &[&only, &odd], protocols).links;
        let links = links.expect("authorities");
        for client in [
            presenting(&links, &only, &key()),
            presenting(&links, &odd, odd.key()),
        ] {
            let complaints = handshake(&client, &links.accept).await;
            assert!(complaints.contains("server: the cert"), "{complaints}");
        }
        let genuine = presenting(&links, &only, only.key());
        assert_eq!(handshake(&genuine, &links.accept).await, "");
    }
}

#[tokio::test]
async fn p_521_keys_and_sha_512_signatures_are_accepted() {
    let generate = |it: &'static SignatureAlgorithm| KeyPair::generate_for(it).expect("a key");
    for algorithm in [
        &rcgen::PKCS_ECDSA_P521_SHA512,
        &rcgen::PKCS_ECDSA_P521_SHA256,
    ] {
        let root = self_signed(ca("root"), generate(algorithm));
        let own = CertifiedIssuer::signed_by(leaf("node"), generate(algorithm), &root);
        let own = own.expect("a certificate");
        for protocols in ["TLSv1.2", "TLSv1.3"] {
            let links = load(&own, &[&root], protocols).links.expect("authorities");
            assert_eq!(handshake(&links.dial, &links.accept).await, "");
        }
    }
}

#[tokio::test]
async fn intermediates_from_the_ca_file_complete_the_chain() {
    let root = self_signed(ca("root"), key());
    let upper = signed(ca("upper"), &root);
    let lower = signed(ca("lower"), &upper);
    let own = signed(leaf("node"), &lower);
    let peer = node(&signed(leaf("peer"), &root), &[&root]);
    let complete = node(&own, &[&lower, &root, &upper]);
    assert_eq!(handshake(&peer.dial, &complete.accept).await, "");
    assert_eq!(handshake(&complete.dial, &peer.accept).await, "");
    assert_rejected(&own, &root, "not signed by an authority").await;
}

#[test]
fn only_the_certificates_that_the_node_depends_on_have_an_expiry() {
    let root = self_signed(ending(2060, ca("root")), key());
    let renewed = signed(ending(2050, ca("intermediate")), &root);
    let former = signed(ending(2020, ca("intermediate")), &root);
    let unrelated = self_signed(ending(2020, ca("unrelated")), key());
    let own = signed(ending(2040, leaf("node")), &renewed);
    let expiries = |own, trusted: &[&Identity]| {
        let all = load(own, trusted, "").expiries.into_iter();
        Vec::from_iter(all.map(|it| (it.label(), it.unix_seconds)))
    };
    let start_of = |year| date_time_ymd(year, 1, 1).unix_timestamp() as u64;
    assert_eq!(
        expiries(&own, &[&unrelated, &former, &renewed, &root]),
        [("server", start_of(2040)), ("ca", start_of(2050))]
    );
    assert_eq!(expiries(&root, &[&root]), [("server", start_of(2060))]);
}
