//! Findings about TLS certificates that expire soon.

use os::tls::Expiry;
use storage::proto::stats::Finding;

use super::finding;
use crate::services::Shared;

pub(super) fn of_certificates(shared: &Shared) -> Vec<Finding> {
    let expiries = shared.store.tls.expiries();
    let problems = expiries.iter().filter_map(Expiry::problem);
    problems.map(|it| finding(it, Expiry::ADVICE)).collect()
}
