//! A node that is no member yet, or no more, talks to a member at its client port. There it proves the cluster secret in two ways.
//!
//! Before it logs in, it encrypts the connection:
//!
//! 1. It sends [`START_TLS`] as its first request, and the member answers `+OK`.
//! 2. Both run the TLS handshake of a link without certificates.
//! 3. The node sends an HMAC-SHA256 of the channel binding. The member answers with its own, or with an error.
//!
//! So only a holder of the secret gets the password. From there on the node is an ordinary client.
//!
//! The request to join carries another proof, because the connection may have certificates instead, or no encryption. That proof is
//! `nonce:HMAC-SHA256`, both hexadecimal, over the nonce and the address that the node gives.

use std::io;

use hmac::{Hmac, KeyInit as _, Mac};
use os::outbound::Outbound;
use os::tls::{ChannelBinding, TlsLink};
use sha2::Sha256;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::auth::AuthProof;
use crate::link::TransportContext;

const LABEL: &[u8] = b"tinykv, proof of a node that joins\0";
const CALLER_LABEL: &[u8] = b"tinykv client port, proof of the calling node\0";
const MEMBER_LABEL: &[u8] = b"tinykv client port, proof of the member\0";
const NONCE_BYTES: usize = 32;

/// The request that begins the encryption. It is no command: it counts only as the first request of a plain TCP connection.
pub const START_TLS: &str = "RAFT.STARTTLS";

/// The error reply to a proof with an unknown secret.
pub const WRONG_SECRET: &str =
    "ERR wrong cluster secret: the joining node must have the same cluster-secret as this cluster";

/// The error reply of a node that cannot be joined.
pub const NO_SECRET: &str = "ERR this node has no cluster-secret, without which no other node can join: set one, and restart";

/// The calling node's steps 2 and 3. `Err` inside says why the two sides do not trust each other.
pub fn encrypt(member: &mut Outbound<'_>, secret: &[u8]) -> io::Result<Result<(), String>> {
    let binding = member.start_tls()?;
    member.send_bytes(
        &bound(secret, CALLER_LABEL, &binding)
            .finalize()
            .into_bytes(),
    )?;
    Ok(member.reply()?.and_then(|proof| {
        let proof = hex::decode(proof).unwrap_or_default();
        let verified = bound(secret, MEMBER_LABEL, &binding).verify_slice(&proof);
        verified.map_err(|_| "the server there does not know the cluster secret".to_owned())
    }))
}

/// The member's side, after [`START_TLS`] has arrived.
pub(crate) async fn accept(
    context: &TransportContext,
    mut stream: TcpStream,
) -> io::Result<TlsLink> {
    stream.write_all(b"+OK\r\n").await?;
    let mut link = context.tls.accept_link(stream).await?;
    let binding = link.channel_binding.ok_or(io::ErrorKind::InvalidData)?;
    let mut proof = AuthProof::default();
    link.stream.read_exact(&mut proof).await?;
    let secrets = context.identity.secrets.all();
    let is_proved = |secret: &&Vec<u8>| {
        bound(secret, CALLER_LABEL, &binding)
            .verify_slice(&proof)
            .is_ok()
    };
    let secret = secrets.iter().find(is_proved);
    let answer = match secret {
        Some(secret) => {
            let proof = bound(secret, MEMBER_LABEL, &binding)
                .finalize()
                .into_bytes();
            format!("+{}\r\n", hex::encode(proof))
        }
        None => format!("-{WRONG_SECRET}\r\n"),
    };
    link.stream.write_all(answer.as_bytes()).await?;
    link.stream.flush().await?;
    secret
        .map(|_| link)
        .ok_or_else(|| io::Error::other("wrong cluster secret"))
}

/// One side's proof for one TLS connection.
fn bound(secret: &[u8], label: &[u8], binding: &ChannelBinding) -> Hmac<Sha256> {
    keyed(secret, label).chain_update(binding)
}

fn keyed(secret: &[u8], label: &[u8]) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of any length");
    mac.chain_update(label)
}

/// Makes the proof for a node that will be at this address.
pub fn prove(secret: &[u8], address: &str) -> Result<String, getrandom::Error> {
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce)?;
    let nonce = hex::encode(nonce);
    let proof = mac(secret, &nonce, address).finalize().into_bytes();
    Ok(format!("{nonce}:{}", hex::encode(proof)))
}

/// Whether the proof was made with `secret`. Compares in constant time.
pub fn verify(secret: &[u8], address: &str, proof: &str) -> bool {
    let Some((nonce, code)) = proof.split_once(':') else {
        return false;
    };
    let code = hex::decode(code).ok();
    code.is_some_and(|code| mac(secret, nonce, address).verify_slice(&code).is_ok())
}

fn mac(secret: &[u8], nonce: &str, address: &str) -> Hmac<Sha256> {
    let mut mac = keyed(secret, LABEL);
    mac.update(&(nonce.len() as u64).to_be_bytes());
    mac.update(nonce.as_bytes());
    mac.update(address.as_bytes());
    mac
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_is_bound_to_one_secret_and_one_address() {
        let proof = prove(b"secret", "a:1").expect("randomness");
        assert!(verify(b"secret", "a:1", &proof));
        assert!(!verify(b"Secret", "a:1", &proof));
        assert!(!verify(b"secret", "a:2", &proof));
        for wrong in [
            "",
            ":",
            "00:00",
            "x",
            &proof[1..],
            &proof[..proof.len() - 1],
        ] {
            assert!(!verify(b"secret", "a:1", wrong), "{wrong}");
        }
    }
}
