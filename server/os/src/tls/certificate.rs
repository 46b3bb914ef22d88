//! The fields of an X.509 certificate (RFC 5280, section 4.1) that rustls does not expose.
//!
//! Only the operator's files are parsed here, and certificates that rustls has already verified.

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode as _, Reader as _, SliceReader, Tagged as _};
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

/// The encoded object identifier 2.5.29.37.
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Server,
    Client,
}

impl Purpose {
    /// The encoded object identifiers 1.3.6.1.5.5.7.3.1 and 1.3.6.1.5.5.7.3.2.
    fn identifier(self) -> &'static [u8] {
        match self {
            Self::Server => &[0x2b, 6, 1, 5, 5, 7, 3, 1],
            Self::Client => &[0x2b, 6, 1, 5, 5, 7, 3, 2],
        }
    }
}

/// A parsed certificate. Its signature has not been checked.
#[derive(Debug)]
pub(super) struct Certificate {
    pub(super) der: CertificateDer<'static>,
    pub(super) not_before: UnixTime,
    pub(super) not_after: UnixTime,
    pub(super) public_key: Vec<u8>,
    issuer: Vec<u8>,
    subject: Vec<u8>,
    /// `None` allows every purpose.
    purposes: Option<Vec<Vec<u8>>>,
}

impl Certificate {
    /// `None` if the encoding is not understood.
    pub(super) fn parse(der: &CertificateDer<'_>) -> Option<Self> {
        let signed = elements(*elements(AnyRef::from_der(der).ok()?)?.first()?)?;
        let has_version = signed.first()?.tag().is_context_specific();
        let [
            _serial,
            _algorithm,
            issuer,
            validity,
            subject,
            key,
            rest @ ..,
        ] = &signed[usize::from(has_version)..]
        else {
            return None;
        };
        let [not_before, not_after] = elements(*validity)?[..] else {
            return None;
        };
        let extensions = match rest.last().filter(|it| it.tag().is_constructed()) {
            Some(tagged) => elements(*elements(*tagged)?.first()?)?,
            None => Vec::new(),
        };
        let mut purposes = None;
        for extension in extensions {
            if let [name, .., value] = elements(extension)?[..]
                && name.value() == EXTENDED_KEY_USAGE
            {
                let listed = elements(AnyRef::from_der(value.value()).ok()?)?;
                purposes = Some(listed.iter().map(|it| it.value().to_vec()).collect());
            }
        }
        Some(Self {
            der: der.clone().into_owned(),
            not_before: time(not_before)?,
            not_after: time(not_after)?,
            public_key: key.value().to_vec(),
            issuer: issuer.value().to_vec(),
            subject: subject.value().to_vec(),
            purposes,
        })
    }

    /// Whether this certificate names `other` as its issuer.
    pub(super) fn is_issued_by(&self, other: &Self) -> bool {
        self.issuer == other.subject
    }

    /// Whether it names itself as its issuer.
    pub(super) fn is_self_issued(&self) -> bool {
        self.is_issued_by(self)
    }

    /// Whether `extendedKeyUsage` is missing, or lists this purpose.
    pub(super) fn allows(&self, purpose: Purpose) -> bool {
        let listed = self.purposes.as_ref();
        listed.is_none_or(|all| all.iter().any(|it| it == purpose.identifier()))
    }
}

fn elements(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(sequence.value()).ok()?;
    let mut all = Vec::new();
    while !reader.is_finished() {
        all.push(AnyRef::decode(&mut reader).ok()?);
    }
    Some(all)
}

fn time(value: AnyRef<'_>) -> Option<UnixTime> {
    let short = value.decode_as::<UtcTime>().map(|it| it.to_unix_duration());
    let long = |_| (value.decode_as::<GeneralizedTime>()).map(|it| it.to_unix_duration());
    short.or_else(long).ok().map(UnixTime::since_unix_epoch)
}
