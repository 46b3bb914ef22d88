//! A chunk of a write set's arena. Snapshots can share it, and a write then copies it first.

use bytes::Bytes;

pub(super) enum RecordChunk {
    Own(Vec<u8>),
    Shared(Bytes),
}

impl AsRef<[u8]> for RecordChunk {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

impl RecordChunk {
    /// The bytes, for writing. A shared chunk is made private first.
    #[inline]
    pub(super) fn writable(&mut self) -> &mut Vec<u8> {
        if let Self::Shared(bytes) = self {
            *self = Self::Own(std::mem::take(bytes).into());
        }
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(_) => unreachable!("it has just been made its own"),
        }
    }

    pub(super) fn share(&mut self) {
        if let Self::Own(bytes) = self {
            *self = Self::Shared(std::mem::take(bytes).into());
        }
    }

    /// The bytes if the chunk is shared, so that no copy is needed.
    pub(super) fn shared(&self) -> Option<Bytes> {
        match self {
            Self::Own(_) => None,
            Self::Shared(bytes) => Some(bytes.clone()),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Own(bytes) => bytes.capacity(),
            Self::Shared(bytes) => bytes.len(),
        }
    }
}
