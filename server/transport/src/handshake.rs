//! The four frames that open a link, on both sides.
//!
//! Reads have an exact length and go into arrays on the stack. So a peer causes no allocation until it has proved the secret.

use std::io;

use os::tls::{self, LinkEncryption};
use storage::ids::StoreId;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Duration, timeout};

use crate::DialAnswer;
use crate::auth::{
    AuthProof, AuthRefusal, AuthRole, ESTABLISHED_CODE, ESTABLISHED_TEXT, HELLO_BYTES, Hello,
    LinkPurpose, Nonce, PROTOCOL_VERSION, ProcessId, Rejection, TWIN_CODE, Transcript,
};
use crate::directory::LinkDirectory;
use crate::frame::{FrameError, FrameHeader, FrameKind, HEADER_BYTES, header};
use crate::link::TransportContext;
use crate::secrets::Secrets;
use crate::socket::LinkSocket;

/// How long a refused connection stays open so that the reason arrives, and how many of its bytes are discarded meanwhile. Closing with
/// unread bytes would reset the connection and lose the reason.
const LINGER: Duration = Duration::from_millis(500);
const LINGER_BYTES: usize = 64 * 1024;

/// The reply to a client of another protocol. It is readable in redis-cli, telnet and a browser.
const FOREIGN_REPLY: &[u8] =
    b"-ERR this port is for TinyKV peers only, clients use the node's own port\r\n";

/// This node's identity in handshakes.
pub(crate) struct LinkIdentity {
    pub(crate) store_id: StoreId,
    pub(crate) cluster_id: [u8; 16],
    pub(crate) secrets: Secrets,
    pub(crate) process: ProcessId,
}

impl LinkIdentity {
    fn nonce(&self) -> io::Result<Nonce> {
        let nonce = self.process.nonce();
        nonce.map_err(|error| io::Error::other(error.to_string()))
    }
}

/// The node that has dialed, and the purpose of its connection.
pub(crate) struct Dialer {
    pub(crate) store: StoreId,
    pub(crate) purpose: LinkPurpose,
    /// `None` if the caller does not identify its process.
    pub(crate) process: Option<ProcessId>,
}

/// Why a handshake ended without a link.
#[derive(Debug, Error)]
pub(crate) enum HandshakeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// The other side turned this node away.
    #[error("refused: {reason}")]
    RefusedByPeer {
        /// The code of its [`AuthRefusal`].
        code: u8,
        /// Its advice.
        reason: String,
    },
    /// The preceding TLS handshake failed, on either side.
    #[error("the TLS handshake failed: {}", tls::reason(.0))]
    Tls(io::Error),
    /// This side turned the other one away.
    #[error("{}", .0.advice())]
    Refused(AuthRefusal),
    /// A node of another cluster, which knows the secret, mistakes this node for a member of that cluster.
    #[error("{}", AuthRefusal::ClusterId.advice())]
    Mistaken {
        /// The dialer.
        by: StoreId,
        /// The node that it expected to reach.
        taken_for: StoreId,
    },
    /// This dialer was refused by a member of an established cluster with another id.
    #[error("refused: {}", AuthRefusal::ClusterId.advice())]
    Established {
        /// The acceptor's proof, as [`AuthRole::Established`].
        proof: AuthProof,
        /// The reason, which is known once the proof is verified.
        rejection: Rejection,
    },
    /// Another process with the dialer's id is alive, and answers this side.
    #[error(
        "node {store} is running at {address}, so another process that claims to be node {store} was refused: it has the same \
         node-id, or a copy of the data directory"
    )]
    Twin {
        /// The id that both processes use.
        store: StoreId,
        /// The address of the live process.
        address: String,
    },
    /// This dialer was refused because another process with its id is alive.
    #[error("refused: another process of this node is running at {address}")]
    TwinLives {
        /// The acceptor's proof, as [`AuthRole::Witness`].
        proof: AuthProof,
        /// The address of the other process.
        address: String,
    },
    /// The acceptor could not prove the secret.
    #[error(
        "the node there does not know the cluster secret: check cluster-secret, and the address in cluster-peers"
    )]
    FalseAcceptor,
    /// This node was removed, and accepts no connections.
    #[error("this node was removed from the cluster")]
    Left,
    /// The first byte was not a hello's.
    #[error("{0}, not a TinyKV peer: clients connect to the node's own port, not to its peer port")]
    Foreign(&'static str),
    #[error("the handshake timed out")]
    TimedOut,
}

impl HandshakeError {
    /// Whether a quick retry is useless, because a configuration must be changed first.
    pub(crate) fn is_lasting(&self) -> bool {
        matches!(
            self,
            Self::RefusedByPeer { .. }
                | Self::Established { .. }
                | Self::TwinLives { .. }
                | Self::FalseAcceptor
        )
    }

    /// Whether the two sides used different secrets. Another secret may work.
    pub(crate) fn is_for_secret(&self) -> bool {
        match self {
            Self::RefusedByPeer { code, .. } => *code == AuthRefusal::Secret.code(),
            Self::FalseAcceptor => true,
            _ => false,
        }
    }

    /// What this error of a dial reveals about the other node.
    pub(crate) fn answer(&self) -> DialAnswer {
        match *self {
            Self::Established { rejection, .. } => DialAnswer::Established(rejection),
            _ if self.is_for_secret() => DialAnswer::OtherSecret,
            _ => DialAnswer::Other,
        }
    }

    /// Whether a node has answered, and has rejected this one.
    pub(crate) fn is_rejection(&self) -> bool {
        matches!(self, Self::RefusedByPeer { .. } | Self::Established { .. })
    }

    /// The stronger encryption that the other side requires, if that is why it has refused.
    pub(crate) fn required_encryption(&self) -> Option<LinkEncryption> {
        match *self {
            Self::RefusedByPeer { code, .. } if code == AuthRefusal::Unencrypted.code() => {
                Some(LinkEncryption::Secret)
            }
            Self::RefusedByPeer { code, .. } if code == AuthRefusal::NoCertificate.code() => {
                Some(LinkEncryption::Certificates)
            }
            _ => None,
        }
    }

    /// Whether the other side refused this node as a non-member.
    pub(crate) fn is_expulsion(&self) -> bool {
        matches!(self, Self::RefusedByPeer { code, .. } if *code == AuthRefusal::UnknownStore.code())
    }
}

/// Writes a frame of up to 256 bytes.
pub(crate) async fn write_frame(
    stream: &mut LinkSocket,
    kind: FrameKind,
    payload: &[u8],
) -> io::Result<()> {
    let mut bytes = [0; HEADER_BYTES + 256];
    let whole = HEADER_BYTES + payload.len();
    bytes[..HEADER_BYTES].copy_from_slice(&header(kind, &[payload]));
    bytes[HEADER_BYTES..whole].copy_from_slice(payload);
    stream.write_all(&bytes[..whole]).await?;
    // TLS may hold it back.
    stream.flush().await
}

/// Reads a frame of exactly `N` bytes, or the refusal that may come in its place.
pub(crate) async fn read_frame<const N: usize>(
    stream: &mut LinkSocket,
    kind: FrameKind,
) -> Result<[u8; N], HandshakeError> {
    let mut head = [0; HEADER_BYTES];
    stream.read_exact(&mut head).await?;
    let head = FrameHeader::parse(&head, &[kind, FrameKind::Refused])?;
    if head.kind == FrameKind::Refused {
        let mut text = [0; FrameKind::Refused.max_bytes()];
        let text = &mut text[..head.length];
        stream.read_exact(text).await?;
        head.verify(text)?;
        let reason = String::from_utf8_lossy(text.get(1..).unwrap_or_default()).into_owned();
        let code = text.first().copied().unwrap_or_default();
        if code == TWIN_CODE
            && let Some((proof, address)) = text[1..].split_first_chunk()
        {
            return Err(HandshakeError::TwinLives {
                proof: *proof,
                address: String::from_utf8_lossy(address).into_owned(),
            });
        }
        if code == ESTABLISHED_CODE
            && let Some(Ok(proof)) = reason.rsplit(' ').next().map(hex::FromHex::from_hex)
        {
            return Err(HandshakeError::Established {
                proof,
                rejection: Rejection::Foreign,
            });
        }
        return Err(HandshakeError::RefusedByPeer { code, reason });
    }
    if head.length != N {
        return Err(FrameError::Payload(kind).into());
    }
    let mut payload = [0; N];
    stream.read_exact(&mut payload).await?;
    head.verify(&payload)?;
    Ok(payload)
}

/// The dialer's side. `Ok` means that the acceptor is `to`, knows `secret`, and has accepted this node. It holds the acceptor's process, if
/// the acceptor identifies it.
pub(crate) async fn dial(
    stream: &mut LinkSocket,
    identity: &LinkIdentity,
    secret: &[u8],
    to: StoreId,
    purpose: LinkPurpose,
) -> Result<Option<ProcessId>, HandshakeError> {
    let hello = Hello {
        version: PROTOCOL_VERSION,
        purpose,
        cluster_id: identity.cluster_id,
        from: identity.store_id,
        to,
        nonce: identity.nonce()?,
    }
    .encode();
    write_frame(stream, FrameKind::Hello, &hello).await?;
    let acceptor_nonce: Nonce = match read_frame(stream, FrameKind::Challenge).await {
        // Before the challenge, there is nothing to verify a proof against.
        Err(HandshakeError::Established { .. } | HandshakeError::TwinLives { .. }) => {
            return Err(HandshakeError::FalseAcceptor);
        }
        challenge => challenge?,
    };
    let transcript = Transcript {
        hello,
        acceptor_nonce,
        channel_binding: stream.channel_binding(),
    };
    let proof = transcript.prove(secret, AuthRole::Dialer);
    write_frame(stream, FrameKind::Proof, &proof).await?;
    let proves = |role, proof: &AuthProof| transcript.verify(secret, role, proof);
    match read_frame(stream, FrameKind::Welcome).await {
        Ok(welcome) if proves(AuthRole::Acceptor, &welcome) => Ok(ProcessId::of(&acceptor_nonce)),
        Err(HandshakeError::TwinLives { proof, .. }) if !proves(AuthRole::Witness, &proof) => {
            Err(HandshakeError::FalseAcceptor)
        }
        Err(HandshakeError::Established { proof, .. }) => {
            let mut all =
                [Rejection::Foreign, Rejection::Removed, Rejection::Recovered].into_iter();
            let rejection = all.find(|it| proves(AuthRole::Established(*it), &proof));
            let rejection = rejection.ok_or(HandshakeError::FalseAcceptor)?;
            Err(HandshakeError::Established { proof, rejection })
        }
        Ok(_) => Err(HandshakeError::FalseAcceptor),
        Err(error) => Err(error),
    }
}

/// The acceptor's side. Returns the caller and its purpose. A refused caller has been sent the reason when this returns.
pub(crate) async fn accept(
    stream: &mut LinkSocket,
    context: &TransportContext,
    limit: Duration,
) -> Result<Dialer, HandshakeError> {
    let result = timeout(limit, accept_unbounded(stream, context, limit / 2)).await;
    let error = match result.unwrap_or(Err(HandshakeError::TimedOut)) {
        Ok(accepted) => return Ok(accepted),
        Err(error) => error,
    };
    match &error {
        HandshakeError::Foreign(_) => linger(stream, FOREIGN_REPLY).await,
        HandshakeError::Refused(refusal) => linger(stream, &refused_frame(*refusal)).await,
        // The refusal is already sent.
        HandshakeError::Mistaken { .. } | HandshakeError::Twin { .. } => linger(stream, &[]).await,
        HandshakeError::Frame(_) => linger(stream, &refused_frame(AuthRefusal::Malformed)).await,
        _ => {}
    }
    Err(error)
}

async fn accept_unbounded(
    stream: &mut LinkSocket,
    context: &TransportContext,
    sign_of_life: Duration,
) -> Result<Dialer, HandshakeError> {
    let (identity, directory) = (&context.identity, &context.directory);
    let bytes = read_hello(stream).await?;
    let hello = Hello::decode(&bytes).map_err(HandshakeError::Refused)?;
    let required = context.tls.required_encryption();
    if stream.encryption() < required {
        return Err(HandshakeError::Refused(match required {
            LinkEncryption::Certificates => AuthRefusal::NoCertificate,
            _ => AuthRefusal::Unencrypted,
        }));
    }
    let is_meeting = hello.purpose == LinkPurpose::Meeting;
    let is_mistaken = !is_meeting && hello.cluster_id != identity.cluster_id;
    if !is_meeting && !is_mistaken {
        check(&hello, identity, directory).map_err(HandshakeError::Refused)?;
    }
    let transcript = Transcript {
        hello: bytes,
        acceptor_nonce: identity.nonce()?,
        channel_binding: stream.channel_binding(),
    };
    write_frame(stream, FrameKind::Challenge, &transcript.acceptor_nonce).await?;
    let proof = read_frame(stream, FrameKind::Proof).await?;
    let secrets = identity.secrets.all();
    let proved = |secret: &&Vec<u8>| transcript.verify(secret, AuthRole::Dialer, &proof);
    let secret = secrets.iter().find(proved);
    let secret = secret.ok_or(HandshakeError::Refused(AuthRefusal::Secret))?;
    if is_mistaken {
        let refusal = if context.handler.is_established() {
            let role = AuthRole::Established(rejection(&hello, context));
            let proof = transcript.prove(secret, role);
            refused_with(
                ESTABLISHED_CODE,
                &format!("{ESTABLISHED_TEXT}{}", hex::encode(proof)),
            )
        } else {
            refused_frame(AuthRefusal::ClusterId)
        };
        // The dialer has proved the secret, so the mistake is reported even if it has hung up.
        let _ = stream.write_all(&refusal).await;
        return Err(HandshakeError::Mistaken {
            by: hello.from,
            taken_for: hello.to,
        });
    }
    let store = hello.from;
    let process = ProcessId::of(&hello.nonce);
    if let Some(process) = process.filter(|_| !is_meeting)
        && let Some(address) = directory.twin_of(store, process, sign_of_life).await
    {
        let proof = transcript.prove(secret, AuthRole::Witness);
        write_frame(stream, FrameKind::Refused, &twin_payload(&proof, &address)).await?;
        return Err(HandshakeError::Twin { store, address });
    }
    let welcome = transcript.prove(secret, AuthRole::Acceptor);
    write_frame(stream, FrameKind::Welcome, &welcome).await?;
    Ok(Dialer {
        store,
        purpose: hello.purpose,
        process,
    })
}

/// What an established node tells a dialer with another cluster id.
fn rejection(hello: &Hello, context: &TransportContext) -> Rejection {
    let own = context.identity.store_id;
    // Whatever id the dialer expects: a machine that has joined the recovered cluster has a new one.
    if context.handler.has_recovered_from(&hello.cluster_id) {
        Rejection::Recovered
    } else if hello.from != own && !context.directory.admits(hello.from) {
        Rejection::Removed
    } else {
        Rejection::Foreign
    }
}

/// The checks before the proof, for a node of this cluster. Their refusals reveal no secret, and save operators a long search.
fn check(
    hello: &Hello,
    identity: &LinkIdentity,
    directory: &LinkDirectory,
) -> Result<(), AuthRefusal> {
    if hello.from == identity.store_id {
        return Err(AuthRefusal::OwnId);
    }
    if hello.to != identity.store_id {
        return Err(AuthRefusal::WrongStore);
    }
    if !directory.admits(hello.from) {
        return Err(AuthRefusal::UnknownStore);
    }
    Ok(())
}

/// Reads the hello. The first read may take as much as the whole frame: the dialer sends nothing more before the challenge.
async fn read_hello(stream: &mut LinkSocket) -> Result<[u8; HELLO_BYTES], HandshakeError> {
    const WHOLE: usize = HEADER_BYTES + HELLO_BYTES;
    let mut frame = [0; WHOLE];
    let mut filled = 0;
    while filled < WHOLE {
        let count = stream.read(&mut frame[filled..]).await?;
        if count == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        filled += count;
        if frame[0] != FrameKind::Hello as u8 {
            return Err(HandshakeError::Foreign(looks_like(&frame[..filled])));
        }
        if let Some(head) = frame[..filled].first_chunk::<HEADER_BYTES>()
            && FrameHeader::parse(head, &[FrameKind::Hello])?.length != HELLO_BYTES
        {
            return Err(FrameError::Payload(FrameKind::Hello).into());
        }
    }
    let (head, payload) = frame.split_at(HEADER_BYTES);
    let head = head.first_chunk().expect("split at its length");
    FrameHeader::parse(head, &[FrameKind::Hello])?.verify(payload)?;
    Ok(*payload.first_chunk().expect("split at its length"))
}

/// Names a foreign protocol by its first bytes, for the log.
fn looks_like(bytes: &[u8]) -> &'static str {
    const HTTP: [&[u8]; 6] = [
        b"GET ",
        b"POST ",
        b"HEAD ",
        b"PUT ",
        b"OPTIONS ",
        b"CONNECT ",
    ];
    if bytes.starts_with(b"*") {
        "a Redis client"
    } else if HTTP.iter().any(|method| bytes.starts_with(method)) {
        "an HTTP client"
    } else if bytes.first().is_some_and(u8::is_ascii_alphabetic) {
        "a Redis or other text client"
    } else {
        "an unknown protocol"
    }
}

/// The payload of the refusal to a second process. The address is truncated if it does not fit.
fn twin_payload(proof: &AuthProof, address: &str) -> Vec<u8> {
    let mut payload = [&[TWIN_CODE], &proof[..], address.as_bytes()].concat();
    payload.truncate(FrameKind::Refused.max_bytes());
    payload
}

fn refused_frame(refusal: AuthRefusal) -> Vec<u8> {
    refused_with(refusal.code(), refusal.advice())
}

fn refused_with(code: u8, text: &str) -> Vec<u8> {
    let payload = [&[code], text.as_bytes()].concat();
    [&header(FrameKind::Refused, &[&payload])[..], &payload].concat()
}

/// Sends a last message, and waits within limits until the peer hangs up.
async fn linger(stream: &mut LinkSocket, last_word: &[u8]) {
    let talk = async {
        stream.write_all(last_word).await?;
        stream.shutdown().await?;
        let mut swallowed = 0;
        let mut scratch = [0; 1024];
        while swallowed < LINGER_BYTES {
            match stream.read(&mut scratch).await? {
                0 => break,
                count => swallowed += count,
            }
        }
        io::Result::Ok(())
    };
    // The connection is given up whatever happens here.
    let _ = timeout(LINGER, talk).await;
}
