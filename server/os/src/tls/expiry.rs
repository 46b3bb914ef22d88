//! When this node's certificates expire. Open connections outlive a certificate, so without a warning the next restart would be the
//! first sign.

use tokio_rustls::rustls::pki_types::UnixTime;

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// How long before its expiry a certificate is reported. The alert rule in docs/monitoring/alerts.yml has the same value.
const NOTICE_DAYS: u64 = 30;

/// What a certificate is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// `tls-cert-file`, including its chain.
    Server,
    /// `tls-client-cert-file`, including its chain.
    Client,
    /// The CAs above those two. Other CAs in a bundle may expire without harm.
    Authority,
}

/// The earliest expiry among the certificates of one role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub(super) role: Role,
    /// The last second of validity.
    pub unix_seconds: u64,
}

impl Expiry {
    /// What to do about a [`Self::problem`].
    pub const ADVICE: &str = "Replace the file with a renewed certificate; the node reloads it without a restart. With an expired \
                              certificate, clients and restarted nodes cannot connect.";

    /// `server`, `client` or `ca`.
    pub fn label(&self) -> &'static str {
        match self.role {
            Role::Server => "server",
            Role::Client => "client",
            Role::Authority => "ca",
        }
    }

    /// A sentence for the operator, if the certificate has expired or expires soon.
    pub fn problem(&self) -> Option<String> {
        self.problem_at(UnixTime::now().as_secs())
    }

    fn problem_at(&self, now_seconds: u64) -> Option<String> {
        let left_seconds = self.unix_seconds.checked_sub(now_seconds);
        let when = match left_seconds.map(|left| left.div_ceil(DAY_SECONDS)) {
            None => "has expired".to_owned(),
            Some(0 | 1) => "expires within 24 hours".to_owned(),
            Some(days @ ..=NOTICE_DAYS) => format!("expires within {days} days"),
            Some(_) => return None,
        };
        let which = match self.role {
            Role::Server => "A certificate in tls-cert-file",
            Role::Client => "A certificate in tls-client-cert-file",
            Role::Authority => {
                "The certificate of this node's CA in tls-ca-cert-file or tls-ca-cert-dir"
            }
        };
        Some(format!("{which} {when}."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reported_from_30_days_before_its_expiry() {
        let end = 100 * DAY_SECONDS;
        let expiry = Expiry {
            role: Role::Server,
            unix_seconds: end,
        };
        assert_eq!(expiry.problem_at(end - 30 * DAY_SECONDS - 1), None);
        for (now, text) in [
            (end - 30 * DAY_SECONDS, "expires within 30 days."),
            (end, "expires within 24 hours."),
            (end + 1, "has expired."),
        ] {
            let problem = expiry.problem_at(now).expect(text);
            assert!(problem.ends_with(text), "{problem}");
        }
    }
}
