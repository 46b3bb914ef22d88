//! A message as subscribers get it.

use bytes::{Bytes, BytesMut};
use resp::{Protocol, Writer};

use super::PushSupport;

/// Room for the words and lengths around a message.
const ENVELOPE_BYTES: usize = 64;

/// An encoded message without its first byte, which is all that differs between RESP2 and RESP3. Copies share its bytes.
#[derive(Clone, Debug)]
pub struct PushFrame(Bytes);

impl PushFrame {
    /// An invalidation of these keys, or of all keys. `None` if the client cannot receive one.
    pub fn forget(keys: Option<&[&[u8]]>, hears: PushSupport) -> Option<Self> {
        let bytes: usize = keys.into_iter().flatten().map(|key| key.len()).sum();
        let mut encoded = BytesMut::with_capacity(bytes + 2 * ENVELOPE_BYTES);
        let mut out = match hears {
            PushSupport::Nothing => return None,
            PushSupport::Messages => {
                let mut out = Writer::new(&mut encoded, Protocol::Resp2);
                out.array(3);
                out.bulk(b"message");
                out.bulk(b"__redis__:invalidate");
                out
            }
            PushSupport::Pushes => {
                let mut out = Writer::new(&mut encoded, Protocol::Resp3);
                out.push(2);
                out.bulk(b"invalidate");
                out
            }
        };
        match keys {
            Some(keys) => {
                out.bulks(keys.iter());
            }
            None => out.null(),
        }
        Some(Self(encoded.freeze().split_off(1)))
    }

    /// Notifies a client that the target of its redirected invalidations is gone.
    pub fn redirect_is_broken(redirect: u64) -> Self {
        let mut encoded = BytesMut::with_capacity(ENVELOPE_BYTES);
        let mut out = Writer::new(&mut encoded, Protocol::Resp3);
        out.push(2);
        out.bulk(b"tracking-redir-broken");
        out.integer(redirect as i64);
        Self(encoded.freeze().split_off(1))
    }

    /// A message for subscribers: its kind, such as `pmessage`, then its names and its text.
    pub(super) fn of(parts: &[&[u8]]) -> Self {
        let bytes = parts.iter().map(|part| part.len()).sum::<usize>();
        let mut encoded = BytesMut::with_capacity(bytes + ENVELOPE_BYTES);
        let mut out = Writer::new(&mut encoded, Protocol::Resp2);
        out.bulks(parts.iter());
        Self(encoded.freeze().split_off(1))
    }

    /// The byte before [`Self::rest`].
    pub(super) fn first(protocol: Protocol) -> u8 {
        match protocol {
            Protocol::Resp2 => b'*',
            Protocol::Resp3 => b'>',
        }
    }

    /// All bytes but the first.
    pub(super) fn rest(&self) -> &Bytes {
        &self.0
    }

    /// The size of the whole frame in bytes.
    pub(super) fn len(&self) -> usize {
        1 + self.0.len()
    }
}
