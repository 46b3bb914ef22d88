//! Authenticates the other end: the hello, the proofs of the cluster secret, and the refusals.
//!
//! A proof is an HMAC-SHA256 keyed with the cluster secret. It covers a label for the role, the whole hello (protocol version, purpose,
//! cluster id, both node ids, the dialer's nonce) and the acceptor's nonce. So it cannot be replayed on another connection (nonces), for
//! another purpose or between other nodes. Nor can it be reflected to its sender (role and ids). On a TLS connection without certificates it
//! also covers the channel binding, so it cannot be relayed to another TLS connection.

use bytes::{Buf, BufMut};
use hmac::{Hmac, KeyInit as _, Mac};
use os::tls::ChannelBinding;
use sha2::Sha256;
use storage::ids::StoreId;

/// The version of the peer protocol. Any other version is refused.
pub(crate) const PROTOCOL_VERSION: u16 = 1;

const MAGIC: &[u8; 6] = b"TINYKV";
const DIALER_LABEL: &[u8] = b"tinykv peer link, proof of the dialer\0";
const ACCEPTOR_LABEL: &[u8] = b"tinykv peer link, proof of the acceptor\0";
const WITNESS_LABEL: &[u8] =
    b"tinykv peer link, proof of who knows another process of the dialer\0";
const MEMBER_LABEL: &[u8] = b"tinykv peer link, proof of the member of another cluster\0";
const REMOVER_LABEL: &[u8] =
    b"tinykv peer link, proof of the member of another cluster that has removed the dialer's id\0";
const RECOVERED_LABEL: &[u8] =
    b"tinykv peer link, proof of the node that has recovered from the dialer's cluster\0";

/// Length of a hello's payload.
pub(crate) const HELLO_BYTES: usize = 6 + 2 + 1 + 16 + 8 + 8 + 32;

/// Fresh randomness of one side.
pub(crate) type Nonce = [u8; 32];

/// The prefix of a nonce that identifies its process. Nodes of the first release draw all 32 bytes at random.
const PROCESS_MARK: [u8; 8] = *b"process:";

/// Identifies one run of a node: a number that the node draws at startup, and sends in every nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessId(u64);

impl ProcessId {
    /// Draws the number for a node that starts now.
    pub fn draw() -> Result<Self, getrandom::Error> {
        getrandom::u64().map(Self)
    }

    /// A new nonce of this process. 16 of its bytes are random, which is enough to prevent repeats.
    pub(crate) fn nonce(self) -> Result<Nonce, getrandom::Error> {
        let mut nonce = [0; 32];
        let (mark, rest) = nonce.split_at_mut(PROCESS_MARK.len());
        let (number, fresh) = rest.split_at_mut(8);
        mark.copy_from_slice(&PROCESS_MARK);
        number.copy_from_slice(&self.0.to_le_bytes());
        getrandom::fill(fresh)?;
        Ok(nonce)
    }

    /// The process that made a nonce; `None` if the nonce does not identify one.
    pub(crate) fn of(nonce: &Nonce) -> Option<Self> {
        let number = nonce.strip_prefix(&PROCESS_MARK)?.first_chunk()?;
        Some(Self(u64::from_le_bytes(*number)))
    }
}

/// HMAC-SHA256's output.
pub(crate) type AuthProof = [u8; 32];

/// What a connection is for. Each connection has one purpose, so that bulk data never delays a heartbeat. The numbers are sent on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum LinkPurpose {
    Raft = 1,
    Forward = 2,
    Snapshot = 3,
    Meeting = 4,
    Control = 5,
}

impl LinkPurpose {
    const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Raft),
            2 => Some(Self::Forward),
            3 => Some(Self::Snapshot),
            4 => Some(Self::Meeting),
            5 => Some(Self::Control),
            _ => None,
        }
    }

    /// For the log and as a metrics label.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Forward => "forward",
            Self::Snapshot => "snapshot",
            Self::Meeting => "meeting",
            Self::Control => "control",
        }
    }
}

/// The dialer's first message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) version: u16,
    pub(crate) purpose: LinkPurpose,
    pub(crate) cluster_id: [u8; 16],
    /// The dialer.
    pub(crate) from: StoreId,
    /// The node that the dialer expects to reach.
    pub(crate) to: StoreId,
    pub(crate) nonce: Nonce,
}

impl Hello {
    pub(crate) fn encode(&self) -> [u8; HELLO_BYTES] {
        let mut bytes = [0; HELLO_BYTES];
        let mut out = &mut bytes[..];
        out.put_slice(MAGIC);
        out.put_u16_le(self.version);
        out.put_u8(self.purpose as u8);
        out.put_slice(&self.cluster_id);
        out.put_u64_le(self.from.get());
        out.put_u64_le(self.to.get());
        out.put_slice(&self.nonce);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; HELLO_BYTES]) -> Result<Self, AuthRefusal> {
        let mut rest = &bytes[..];
        let mut magic = [0; 6];
        rest.copy_to_slice(&mut magic);
        if &magic != MAGIC {
            return Err(AuthRefusal::Malformed);
        }
        let version = rest.get_u16_le();
        if version != PROTOCOL_VERSION {
            return Err(AuthRefusal::Version);
        }
        let purpose = LinkPurpose::from_byte(rest.get_u8()).ok_or(AuthRefusal::Version)?;
        let mut cluster_id = [0; 16];
        rest.copy_to_slice(&mut cluster_id);
        let from = StoreId(rest.get_u64_le());
        let to = StoreId(rest.get_u64_le());
        let mut nonce = [0; 32];
        rest.copy_to_slice(&mut nonce);
        Ok(Self {
            version,
            purpose,
            cluster_id,
            from,
            to,
            nonce,
        })
    }
}

/// Why a member of an established cluster rejects a dialer that has another cluster id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// Only for that reason.
    Foreign,
    /// The cluster has also removed a node with the dialer's id.
    Removed,
    /// The acceptor was a member of the dialer's cluster, and has left it with RAFT.RECOVER.
    Recovered,
}

/// Which side proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuthRole {
    Dialer,
    Acceptor,
    /// An acceptor that refuses the dialer because another process with the dialer's id is alive.
    Witness,
    /// An acceptor that refuses the dialer because it belongs to an established cluster with another id.
    Established(Rejection),
}

/// What the proofs of one handshake cover, besides the role.
#[derive(Clone, Copy)]
pub(crate) struct Transcript {
    pub(crate) hello: [u8; HELLO_BYTES],
    pub(crate) acceptor_nonce: Nonce,
    pub(crate) channel_binding: Option<ChannelBinding>,
}

impl Transcript {
    fn mac(&self, secret: &[u8], role: AuthRole) -> Hmac<Sha256> {
        let mut mac =
            Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of any length");
        mac.update(match role {
            AuthRole::Dialer => DIALER_LABEL,
            AuthRole::Acceptor => ACCEPTOR_LABEL,
            AuthRole::Witness => WITNESS_LABEL,
            AuthRole::Established(Rejection::Foreign) => MEMBER_LABEL,
            AuthRole::Established(Rejection::Removed) => REMOVER_LABEL,
            AuthRole::Established(Rejection::Recovered) => RECOVERED_LABEL,
        });
        mac.update(&self.hello);
        mac.update(&self.acceptor_nonce);
        if let Some(binding) = &self.channel_binding {
            mac.update(binding);
        }
        mac
    }

    /// Proof that `role` knows the secret.
    pub(crate) fn prove(&self, secret: &[u8], role: AuthRole) -> AuthProof {
        self.mac(secret, role).finalize().into_bytes().into()
    }

    /// Whether `proof` is `role`'s. Compares in constant time.
    pub(crate) fn verify(&self, secret: &[u8], role: AuthRole, proof: &AuthProof) -> bool {
        self.mac(secret, role).verify_slice(proof).is_ok()
    }
}

/// Why an acceptor turns a connection away. The byte goes first in a Refused frame, the text after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuthRefusal {
    Malformed = 1,
    Version = 2,
    ClusterId = 3,
    UnknownStore = 4,
    OwnId = 5,
    WrongStore = 6,
    Secret = 7,
    NoCertificate = 8,
    Unencrypted = 11,
}

/// The code of the refusal that is sent to a node's second process. It is followed by a proof of [`AuthRole::Witness`] and the address of the
/// first process. The refusal is signed, because it makes the receiver exit.
pub(crate) const TWIN_CODE: u8 = 9;

/// The code of the refusal that an established cluster sends to a node with another cluster id. It is followed by [`ESTABLISHED_TEXT`] and
/// a proof of [`AuthRole::Established`]. The proof is hexadecimal, because older releases log the whole refusal as text.
pub(crate) const ESTABLISHED_CODE: u8 = 10;
pub(crate) const ESTABLISHED_TEXT: &str = "different cluster ids: correct cluster-peers, or RAFT.NODE REMOVE the node and start it with --join. Proof: ";

impl AuthRefusal {
    pub(crate) const fn code(self) -> u8 {
        self as u8
    }

    /// Says what to check; for the frame and for both logs.
    pub(crate) const fn advice(self) -> &'static str {
        match self {
            Self::Malformed => "malformed handshake: is this a TinyKV peer?",
            Self::Version => {
                "a different version of the peer protocol: run the same tinykv-server on all nodes"
            }
            Self::ClusterId => {
                "different cluster ids: cluster-peers is not the same on both nodes, or the data directory belongs to another \
                 cluster. Correct the one that is wrong, and start it again; if that is not enough, RAFT.NODE REMOVE it and start \
                 it with --join"
            }
            Self::UnknownStore => {
                "this node id is not a member: it was removed, or never added. To add the node, empty its dir and start it with --join"
            }
            Self::OwnId => {
                "the connecting node has this node's own id: check that every node has its own node-id"
            }
            Self::WrongStore => {
                "another node id is expected at this address: check node-id here and cluster-peers there"
            }
            Self::Secret => {
                "wrong cluster secret: check that cluster-secret, or cluster-secret-file, is the same on all nodes"
            }
            Self::Unencrypted => {
                "links between nodes are encrypted here (cluster-encryption yes): the connecting node retries with encryption, unless \
                 its version is older than 0.13"
            }
            Self::NoCertificate => {
                "links between nodes use TLS here: give tls-cert-file, tls-key-file, tls-ca-cert-file and tls-cluster yes"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::ids::StoreId;

    use super::{
        AuthRefusal, AuthRole, Hello, LinkPurpose, PROTOCOL_VERSION, ProcessId, Transcript,
    };
    use crate::frame::FrameKind;

    fn hello() -> Hello {
        Hello {
            version: PROTOCOL_VERSION,
            purpose: LinkPurpose::Raft,
            cluster_id: [9; 16],
            from: StoreId(1),
            to: StoreId(2),
            nonce: [7; 32],
        }
    }

    #[test]
    fn a_hello_round_trips() {
        for purpose in [
            LinkPurpose::Raft,
            LinkPurpose::Forward,
            LinkPurpose::Snapshot,
            LinkPurpose::Control,
        ] {
            let hello = Hello { purpose, ..hello() };
            assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
        }
        let other = Hello {
            version: PROTOCOL_VERSION + 1,
            ..hello()
        };
        assert_eq!(Hello::decode(&other.encode()), Err(AuthRefusal::Version));
    }

    #[test]
    fn a_nonce_identifies_its_process_and_is_unique() {
        let process = ProcessId::draw().expect("randomness");
        let nonces = [0; 2].map(|_| process.nonce().expect("randomness"));
        assert_ne!(nonces[0], nonces[1]);
        assert_eq!(
            nonces.map(|nonce| ProcessId::of(&nonce)),
            [Some(process); 2]
        );
        assert_eq!(ProcessId::of(&[7; 32]), None, "of an earlier release");
    }

    /// Each case changes one thing that the proof must bind.
    #[test]
    fn a_proof_is_good_for_one_handshake_only() {
        let secret = b"secret".as_slice();
        let transcript = Transcript {
            hello: hello().encode(),
            acceptor_nonce: [3; 32],
            channel_binding: Some([5; 32]),
        };
        let proof = transcript.prove(secret, AuthRole::Dialer);
        assert!(transcript.verify(secret, AuthRole::Dialer, &proof));
        assert!(!transcript.verify(b"Secret", AuthRole::Dialer, &proof));
        assert!(!transcript.verify(secret, AuthRole::Acceptor, &proof));
        for (acceptor_nonce, channel_binding) in [
            ([4; 32], Some([5; 32])),
            ([3; 32], Some([6; 32])),
            ([3; 32], None),
        ] {
            let other = Transcript {
                acceptor_nonce,
                channel_binding,
                ..transcript
            };
            assert!(!other.verify(secret, AuthRole::Dialer, &proof));
        }
        let others = [
            Hello {
                purpose: LinkPurpose::Forward,
                ..hello()
            },
            Hello {
                cluster_id: [8; 16],
                ..hello()
            },
            Hello {
                from: StoreId(3),
                ..hello()
            },
            Hello {
                to: StoreId(3),
                ..hello()
            },
            Hello {
                from: StoreId(2),
                to: StoreId(1),
                ..hello()
            },
            Hello {
                nonce: [6; 32],
                ..hello()
            },
        ];
        for other in others {
            let changed = Transcript {
                hello: other.encode(),
                ..transcript
            };
            assert!(
                !changed.verify(secret, AuthRole::Dialer, &proof),
                "{other:?}"
            );
        }
    }

    #[test]
    fn every_advice_fits_its_frame() {
        let all = [
            AuthRefusal::Malformed,
            AuthRefusal::Version,
            AuthRefusal::ClusterId,
            AuthRefusal::UnknownStore,
            AuthRefusal::OwnId,
            AuthRefusal::WrongStore,
            AuthRefusal::Secret,
            AuthRefusal::NoCertificate,
            AuthRefusal::Unencrypted,
        ];
        for refusal in all {
            assert!(
                refusal.advice().len() < FrameKind::Refused.max_bytes(),
                "{refusal:?}"
            );
        }
    }
}
