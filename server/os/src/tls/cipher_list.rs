//! OpenSSL's language for selecting cipher suites, as in `HIGH:!aNULL:-AES128`.
//!
//! As in OpenSSL, a word that matches no suite is skipped. Lists written for OpenSSL name many suites that rustls does not have.

use tokio_rustls::rustls::SupportedCipherSuite;

/// Keywords that match every TLS 1.2 suite of rustls, since all of them use ECDHE and an AEAD cipher.
const EVERY_SUITE: &[&str] = &[
    "ALL", "DEFAULT", "HIGH", "TLSv1.2", "ECDH", "ECDHE", "EECDH", "kECDHE", "kEECDH",
];

/// The other keywords that match any suite, each with a part of the standard names that it matches. `RSA` and `SHA256` are not among
/// them: they mean a key exchange and a MAC that these suites do not use.
const KEYWORDS: &[(&str, &str)] = &[
    ("aRSA", "_RSA_"),
    ("aECDSA", "_ECDSA_"),
    ("ECDSA", "_ECDSA_"),
    ("AES", "_AES_"),
    ("AESGCM", "_AES_"),
    ("FIPS", "_AES_"),
    ("AES128", "_AES_128_"),
    ("AES256", "_AES_256_"),
    ("CHACHA20", "_CHACHA20_"),
];

/// The standard name, such as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`.
fn standard_name(suite: SupportedCipherSuite) -> String {
    let name = suite.suite().as_str().unwrap_or_default();
    name.replace("TLS13_", "TLS_")
}

/// OpenSSL's name, such as `ECDHE-RSA-AES128-GCM-SHA256`.
fn name(suite: SupportedCipherSuite) -> String {
    let name = standard_name(suite);
    if suite.tls13().is_some() {
        return name;
    }
    (name.trim_start_matches("TLS_"))
        .replace("WITH_", "")
        .replace("AES_", "AES")
        .replace("POLY1305_SHA256", "POLY1305")
        .replace('_', "-")
}

/// Whether a suite matches all parts of a word such as `ECDHE+AESGCM`.
fn matches(word: &str, suite: SupportedCipherSuite) -> bool {
    let standard = standard_name(suite);
    word.split('+').all(|part| {
        let is = |known: &str| known.eq_ignore_ascii_case(part);
        let is_keyword = EVERY_SUITE.iter().any(|it| is(it))
            || (KEYWORDS.iter()).any(|(keyword, piece)| is(keyword) && standard.contains(piece));
        is(&standard) || is(&name(suite)) || (is_keyword && suite.tls13().is_none())
    })
}

/// The suites that `list` selects from `available`, in its order. An empty list selects all.
pub(super) fn select(
    list: &str,
    available: &[SupportedCipherSuite],
) -> Result<Vec<SupportedCipherSuite>, String> {
    if list.is_empty() {
        return Ok(available.to_vec());
    }
    let (mut allowed, mut selected) = (available.to_vec(), Vec::new());
    // These two signs begin a word even without a separator.
    let list = list.replace('!', ":!").replace('@', ":@");
    for word in list.split([':', ',', ';', ' ']) {
        match word.split_at_checked(1) {
            Some(("!", word)) => {
                allowed.retain(|it| !matches(word, *it));
                selected.retain(|it| allowed.contains(it));
            }
            Some(("-", word)) => selected.retain(|it| !matches(word, *it)),
            Some(("+", word)) => selected.sort_by_key(|it| matches(word, *it)),
            Some(("@", "STRENGTH")) => selected.sort_by_key(|it| matches("AES128", *it)),
            // Every supported key and signature meets level 2.
            Some(("@", "SECLEVEL=0" | "SECLEVEL=1" | "SECLEVEL=2")) => {}
            Some(("@", _)) => {
                return Err(format!(
                    "{word} is not supported: remove it. Keys and signatures always meet @SECLEVEL=2"
                ));
            }
            _ => {
                for suite in &allowed {
                    if matches(word, *suite) && !selected.contains(suite) {
                        selected.push(*suite);
                    }
                }
            }
        }
    }
    if selected.is_empty() {
        let names: Vec<_> = available.iter().copied().map(name).collect();
        return Err(format!(
            "selects no supported cipher suite; these are {}",
            names.join(":")
        ));
    }
    Ok(selected)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The selected TLS 1.2 suites, each abbreviated to its signature and its cipher.
    fn selected(list: &str) -> Result<String, String> {
        let mut available = crate::tls::default_provider().cipher_suites;
        available.retain(|it| it.tls13().is_none());
        let short = |suite| name(suite).split('-').collect::<Vec<_>>()[1..3].join("-");
        let names: Vec<_> = select(list, &available)?.into_iter().map(short).collect();
        Ok(names.join(" "))
    }

    /// `openssl ciphers LIST` selects the same suites. Only its order within one keyword differs.
    #[test]
    fn lists_select_what_they_select_in_openssl() {
        let all = "ECDSA-AES256 ECDSA-AES128 ECDSA-CHACHA20 RSA-AES256 RSA-AES128 RSA-CHACHA20";
        for (list, expected) in [
            ("", all),
            ("DEFAULT:!MEDIUM", all),
            ("DEFAULT@SECLEVEL=2", all),
            ("HIGH:!aNULL:!MD5:!SHA256:!RSA", all),
            ("ECDHE+AESGCM:!AES128", "ECDSA-AES256 RSA-AES256"),
            ("ALL!AES:AES128", "ECDSA-CHACHA20 RSA-CHACHA20"),
            ("aRSA:-AES, AES128+aRSA", "RSA-CHACHA20 RSA-AES128"),
            ("ECDSA:+AES256", "ECDSA-AES128 ECDSA-CHACHA20 ECDSA-AES256"),
            ("aRSA:@STRENGTH", "RSA-AES256 RSA-CHACHA20 RSA-AES128"),
            (
                "ECDHE-RSA-CHACHA20-POLY1305:DHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-AES128-GCM-SHA256",
                "RSA-CHACHA20 ECDSA-AES128",
            ),
        ] {
            assert_eq!(selected(list).as_deref(), Ok(expected), "{list}");
        }
    }

    #[test]
    fn a_list_that_cannot_be_met_is_refused() {
        for (list, advice) in [
            ("AES256-SHA:MEDIUM", "ECDHE-RSA-AES256-GCM-SHA384"),
            ("!HIGH:ALL", "selects no supported"),
            ("DEFAULT:@SECLEVEL=3", "@SECLEVEL=3 is not supported"),
        ] {
            let error = selected(list).expect_err(list);
            assert!(error.contains(advice), "{error}");
        }
    }
}
