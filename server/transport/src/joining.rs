//! A joining node proves the cluster secret on the client port, where it asks to join.
//!
//! The proof is `nonce:HMAC-SHA256`, both hexadecimal, over the nonce and the address that the node gives. It reveals no more to an
//! eavesdropper than a link's handshake does.

use hmac::{Hmac, KeyInit as _, Mac};
use sha2::Sha256;

const LABEL: &[u8] = b"tinykv, proof of a node that joins\0";
const NONCE_BYTES: usize = 32;

/// The text of the error for a proof with an unknown secret.
pub const WRONG_SECRET: &str = "wrong cluster secret";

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
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of any length");
    mac.update(LABEL);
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
