//! The format of an object.
//!
//! An object is `TKVBACK`, a format byte, the xxh3 of the rest (u64), and the packed content: its length (u32), and an LZ4 block. Integers
//! are little endian. In the second format the packed content is sealed: see [`super::keys`]. The hash shows damage without a key.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use bytes::Bytes;
use node::health::findings::encryption::{self, ClearWriter};
use xxhash_rust::xxh3::xxh3_64;

use super::keys::{EncryptionKeys, KeyId, UNENCRYPTED};
use super::{DamageKind, KEPT_BUFFER_BYTES, MissingKey};

const MAGIC: &[u8] = b"TKVBACK";
const CLEAR: u8 = 1;
const SEALED: u8 = 2;

/// The magic, the format and the hash.
const HEADER_BYTES: usize = MAGIC.len() + 1 + 8;

/// Makes and reads the objects of one repository.
pub(super) struct Packer {
    /// Read for each object, so keys change without a restart.
    key_file: String,
    /// The repository's own path.
    root: String,
    /// The line of the key file by which the last object was written.
    last_line: Cell<Option<Option<KeyId>>>,
    /// The hash of each unencrypted `head` that was read while this node encrypts.
    clear_heads: RefCell<BTreeMap<String, u64>>,
    /// Kept, because fresh pages would cost more than the compression.
    buffer: RefCell<Vec<u8>>,
}

impl Packer {
    /// Checks the key file, if there is one.
    pub(super) fn new(key_file: &str, root: String) -> anyhow::Result<Self> {
        EncryptionKeys::read(key_file)?;
        Ok(Self {
            key_file: key_file.to_owned(),
            root,
            last_line: Cell::new(None),
            clear_heads: RefCell::default(),
            buffer: RefCell::default(),
        })
    }

    pub(super) fn current_key(&self) -> anyhow::Result<Option<KeyId>> {
        Ok(EncryptionKeys::read(&self.key_file)?
            .first()
            .map(|key| key.id))
    }

    pub(super) fn pack(&self, name: &str, content: &[u8]) -> anyhow::Result<Bytes> {
        let keys = EncryptionKeys::read(&self.key_file)?;
        // The new object would continue a history that these keys cannot read.
        ensure!(
            self.last_line.get().is_none_or(|line| keys.has(line)),
            "backup-key-file no longer has the line that was in use. Put it back, below the new one"
        );
        self.last_line.set(Some(keys.first().map(|key| key.id)));
        let mut buffer = self.buffer.take();
        let packed = compress(content, &mut buffer)?;
        let format = keys.first().map_or(CLEAR, |_| SEALED);
        let mut object = [MAGIC, &[format], &[0; 8]].concat();
        match keys.first() {
            Some(key) => key.seal(name.trim_start_matches('/'), packed, &mut object)?,
            None => object.extend_from_slice(packed),
        }
        if format == CLEAR && !self.key_file.is_empty() {
            encryption::note(ClearWriter::ThisNode);
        }
        let (header, rest) = object.split_at_mut(HEADER_BYTES);
        header[MAGIC.len() + 1..].copy_from_slice(&xxh3_64(rest).to_le_bytes());
        if buffer.len() <= KEPT_BUFFER_BYTES {
            self.buffer.replace(buffer);
        }
        Ok(object.into())
    }

    /// The content of an object.
    pub(super) fn unpack(&self, name: &str, object: &[u8]) -> anyhow::Result<Bytes> {
        let corrupt = || DamageKind::Corrupt.of(name);
        let (format, rest) = match object.strip_prefix(MAGIC) {
            Some([format @ (CLEAR | SEALED), rest @ ..]) => (*format, rest),
            Some([format, ..]) => {
                bail!("{name} has format {format}: use the version that wrote it")
            }
            _ => return Err(corrupt()),
        };
        let (hash, rest) = rest.split_first_chunk().ok_or_else(corrupt)?;
        let hash = u64::from_le_bytes(*hash);
        ensure!(hash == xxh3_64(rest), corrupt());
        let keys = EncryptionKeys::read(&self.key_file)?;
        let content = if format == SEALED {
            let (written_as, packed) = keys.open(name, rest)?;
            self.check_name(name, &written_as)?;
            lz4_flex::block::decompress_size_prepended(&packed)
        } else {
            self.check_unencrypted_allowed(&keys, name, hash)?;
            lz4_flex::block::decompress_size_prepended(rest)
        };
        Ok(content.map_err(|_| corrupt())?.into())
    }

    /// The writer's folder may have been moved, and a reader may be given the folder of one series. So only the path's end must agree.
    fn check_name(&self, name: &str, written_as: &str) -> anyhow::Result<()> {
        let path = format!("/{}/{}", self.root, name.trim_start_matches('/'));
        if path.ends_with(&format!("/{written_as}")) {
            return Ok(());
        }
        let text = format!("it was written as {written_as}, and is valid only under that name");
        Err(DamageKind::Unreadable(text).of(name))
    }

    /// Anyone who can write to the storage can make an unencrypted object, so the key file must allow them.
    fn check_unencrypted_allowed(
        &self,
        keys: &EncryptionKeys,
        name: &str,
        hash: u64,
    ) -> anyhow::Result<()> {
        ensure!(
            keys.has(None),
            MissingKey(format!(
                "{name} is not encrypted. Give every node backup-key-file. To read backups from before the key, add the line \
                 `{UNENCRYPTED}` to that file"
            ))
        );
        if keys.first().is_some() && name.ends_with("/head") {
            let before = self.clear_heads.borrow_mut().insert(name.to_owned(), hash);
            if before.is_some_and(|before| before != hash) {
                encryption::note(ClearWriter::AnotherNode);
            }
        }
        Ok(())
    }
}

/// Packs `content` into the start of `buffer`.
fn compress<'b>(content: &[u8], buffer: &'b mut Vec<u8>) -> anyhow::Result<&'b [u8]> {
    let room = 4 + lz4_flex::block::get_maximum_output_size(content.len());
    buffer.resize(room.max(buffer.len()), 0);
    buffer[..4].copy_from_slice(&u32::try_from(content.len())?.to_le_bytes());
    let len =
        lz4_flex::block::compress_into(content, &mut buffer[4..]).map_err(anyhow::Error::msg)?;
    Ok(&buffer[..4 + len])
}
