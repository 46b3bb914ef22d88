//! The keys of `backup-key-file`, and encryption with them.
//!
//! Each line is a key of 64 hexadecimal digits, or the word `unencrypted`. The first line says how objects are written, and all lines say
//! which objects are read.
//!
//! A sealed content is the key's id (8 bytes), a random salt (32), the length of the object's name (u16, little endian), the name, and the
//! content under AES-256-GCM with its tag. All before the content is associated data. HKDF-SHA256 derives the cipher's key from the key and
//! the salt. So each cipher's key is used once, and its nonce can be zero, however many objects any number of nodes write.

use std::fs;

use anyhow::{Context, anyhow, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::hmac;

use super::{DamageKind, MissingKey};

/// The line for objects that are not encrypted.
pub(super) const UNENCRYPTED: &str = "unencrypted";

const KEY_BYTES: usize = 32;
const ID_BYTES: usize = 8;
const SALT_BYTES: usize = 32;

/// Tells a wrong key from damage. It gives nothing of the key away.
pub(in crate::transfer::backup) type KeyId = [u8; ID_BYTES];

/// One key. It has no `Debug`, so no message can show it.
pub(super) struct EncryptionKey {
    pub(super) id: KeyId,
    secret: [u8; KEY_BYTES],
}

/// The lines of the file, of which there is at least one. `None` stands for [`UNENCRYPTED`].
pub(super) struct EncryptionKeys(Vec<Option<EncryptionKey>>);

impl EncryptionKeys {
    /// As the file is now. Without a file, nothing is encrypted.
    pub(super) fn read(file: &str) -> anyhow::Result<Self> {
        if file.is_empty() {
            return Ok(Self(vec![None]));
        }
        let text = fs::read_to_string(file).with_context(|| format!("backup-key-file {file}"))?;
        let advice = "`openssl rand -hex 32` makes one";
        let mut lines = Vec::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line == UNENCRYPTED {
                lines.push(None);
            } else if !line.is_empty() && !line.starts_with('#') {
                lines.push(Some(EncryptionKey::parse(line).with_context(|| {
                    format!("line {number} of backup-key-file {file} is not a key of 64 hexadecimal digits. {advice}")
                })?));
            }
        }
        let has_key = lines.iter().any(Option::is_some);
        ensure!(has_key, "backup-key-file {file} has no key. {advice}");
        Ok(Self(lines))
    }

    /// The key for new objects.
    pub(super) fn first(&self) -> Option<&EncryptionKey> {
        self.0[0].as_ref()
    }

    /// Whether objects with this key, or without any, are read.
    pub(super) fn has(&self, id: Option<KeyId>) -> bool {
        let mut lines = self.0.iter();
        lines.any(|line| line.as_ref().map(|key| key.id) == id)
    }

    /// The name under which `sealed` was written, and its content. A missing key is no [`DamageKind`].
    pub(super) fn open(&self, name: &str, sealed: &[u8]) -> anyhow::Result<(String, Vec<u8>)> {
        let corrupt = || DamageKind::Corrupt.of(name);
        let (id, rest) = sealed.split_first_chunk().ok_or_else(corrupt)?;
        let (salt, rest) = rest.split_first_chunk().ok_or_else(corrupt)?;
        let (len, rest) = rest.split_first_chunk().ok_or_else(corrupt)?;
        let len = usize::from(u16::from_le_bytes(*len));
        let (written_as, encrypted) = rest.split_at_checked(len).ok_or_else(corrupt)?;
        let mut keys = self.0.iter().flatten().peekable();
        ensure!(
            keys.peek().is_some(),
            "{name} is encrypted. Set backup-key-file"
        );
        let key = keys.find(|key| key.id == *id).ok_or_else(|| {
            MissingKey(format!("{name} is encrypted with a key that backup-key-file lacks. Add that key as another line"))
        })?;
        let header = Aad::from(&sealed[..sealed.len() - encrypted.len()]);
        let mut content = encrypted.to_vec();
        let opened = key
            .cipher(salt)?
            .open_in_place(nonce(), header, &mut content);
        let len = opened.map_err(|_| corrupt())?.len();
        content.truncate(len);
        Ok((String::from_utf8_lossy(written_as).into_owned(), content))
    }
}

impl EncryptionKey {
    fn parse(line: &str) -> Option<Self> {
        let secret: [u8; KEY_BYTES] = hex::FromHex::from_hex(line).ok()?;
        let tag = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, &secret),
            b"TinyKV backup key id",
        );
        let id = *tag.as_ref().first_chunk()?;
        Some(Self { id, secret })
    }

    /// Appends the sealed `content` to `object`.
    pub(super) fn seal(
        &self,
        name: &str,
        content: &[u8],
        object: &mut Vec<u8>,
    ) -> anyhow::Result<()> {
        let mut salt = [0; SALT_BYTES];
        getrandom::fill(&mut salt)
            .map_err(|error| anyhow!("cannot generate random numbers: {error}"))?;
        let len = u16::try_from(name.len())?.to_le_bytes();
        let header = [&self.id[..], &salt, &len, name.as_bytes()].concat();
        object.reserve_exact(header.len() + content.len() + MAX_TAG_LEN);
        object.extend_from_slice(&header);
        let start = object.len();
        object.extend_from_slice(content);
        let tag = self
            .cipher(&salt)?
            .seal_in_place_separate_tag(nonce(), Aad::from(header), &mut object[start..])
            .map_err(|_| anyhow!("{name} is too large to encrypt"))?;
        object.extend_from_slice(tag.as_ref());
        Ok(())
    }

    fn cipher(&self, salt: &[u8; SALT_BYTES]) -> anyhow::Result<LessSafeKey> {
        let extracted = Salt::new(HKDF_SHA256, salt).extract(&self.secret);
        let derived = extracted.expand(&[b"TinyKV backup object"], &AES_256_GCM);
        let derived = derived.map_err(|_| anyhow!("cannot derive a key"))?;
        Ok(LessSafeKey::new(UnboundKey::from(derived)))
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}
