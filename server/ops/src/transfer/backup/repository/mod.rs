//! Named objects in a directory or in S3. Every call blocks.
//!
//! A request that fails for a transient reason is sent again: for a moment, or for minutes with
//! [`Repository::with_long_retries`]. The type of an error tells callers what to do:
//!
//! | error | meaning |
//! |---|---|
//! | [`Unavailable`] | the storage has failed for too long. Try later |
//! | [`Damaged`] | this object is of no use, but others may be. [`DamageKind`], in the same error, tells why |
//! | [`MissingKey`] | the key file has no line for this object |
//! | any other | an operator has to change a setting, a permission or a key |
//!
//! | module | what it does |
//! |---|---|
//! | `object`, `keys` | the format of an object; its encryption |
//! | `retry` | when a request is sent again |
//! | `directory`, `bucket` | the two kinds of storage |
//! | `variables`, `role`, `wire` | the settings for S3; the credentials of a role; HTTP requests |

mod bucket;
mod directory;
mod keys;
mod object;
mod retry;
mod role;
mod variables;
mod wire;

use anyhow::{bail, ensure};
use base::config::backup::BackupSettings;
use bytes::Bytes;

use bucket::Bucket;
use directory::DirectoryStorage;
pub(super) use keys::KeyId;
use object::Packer;
use retry::RetryPolicy;

/// Objects are closed when their content has reached this size.
pub(super) const OBJECT_BYTES: usize = 4 << 20;

/// A larger buffer, as after one huge entry, is freed.
pub(super) const KEPT_BUFFER_BYTES: usize = 2 * OBJECT_BYTES;

/// The storage answers, but an object is not as it was written. Trying again does not help.
#[derive(Debug, thiserror::Error)]
#[error("{0} is missing or damaged")]
pub(super) struct Damaged(pub(super) String);

/// Why an object is [`Damaged`].
#[derive(Debug, thiserror::Error)]
pub(super) enum DamageKind {
    #[error("there is no such object")]
    Missing,
    #[error("its content is not what was written")]
    Corrupt,
    /// It may be intact, for example archived. An operator may get it back, so keep the objects it refers to.
    #[error("{0}")]
    Unreadable(String),
}

impl DamageKind {
    fn of(self, name: &str) -> anyhow::Error {
        anyhow::Error::new(self).context(Damaged(name.to_owned()))
    }
}

/// The storage is down, overloaded or out of reach. That says nothing about its objects.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unavailable(String);

/// An object was written with a key, or without one, and `backup-key-file` lacks that line.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct MissingKey(String);

/// Keeps bytes under names. Each call is one attempt.
trait Storage {
    /// The path of the folder that holds the objects.
    fn root(&self) -> String;

    /// Atomically and durably.
    fn write(&self, name: &str, object: &Bytes) -> anyhow::Result<()>;

    fn read(&self, name: &str) -> anyhow::Result<Bytes>;

    /// Some names in a folder, and the token for the next page if there are more.
    fn list(&self, folder: &str, token: Option<&str>) -> anyhow::Result<ListingPage>;

    fn delete(&self, name: &str) -> anyhow::Result<()>;
}

/// Begins the name of a file that is being written. If the writer is killed, the file stays in its folder.
pub(super) const UNFINISHED: &str = "unfinished-";

type ListingPage = (Vec<String>, Option<String>);

/// A store of named objects, with compression, encryption and retries.
pub(super) struct Repository {
    storage: Box<dyn Storage>,
    packer: Packer,
    retry_policy: RetryPolicy,
}

impl Repository {
    /// Checks the settings for credentials and keys, and sends nothing.
    pub(super) fn open(url: &str, settings: &BackupSettings) -> anyhow::Result<Self> {
        let storage: Box<dyn Storage> = match url.split_once("://").unwrap_or(("file", url)) {
            ("file", path) => Box::new(DirectoryStorage::open(path)?),
            ("s3", place) if !place.contains(['@', '?', ':']) => {
                Box::new(Bucket::open(place, settings)?)
            }
            _ => bail!(
                "give a directory or s3://bucket/folder. Credentials and the endpoint belong in backup-credentials-file"
            ),
        };
        Ok(Self {
            packer: Packer::new(&settings.key_file, storage.root())?,
            storage,
            retry_policy: RetryPolicy::Brief,
        })
    }

    /// Retries for minutes, for work that a failure would lose. Nothing may wait for such work when the node stops.
    pub(super) fn with_long_retries(self) -> Self {
        Self {
            retry_policy: RetryPolicy::Long,
            ..self
        }
    }

    /// Writes an object, atomically and durably. Returns its size.
    pub(super) fn put(&self, name: &str, content: &[u8]) -> anyhow::Result<u64> {
        Ok(self.put_raw(name, content)?.len() as u64)
    }

    /// Writes an object, and reads it back.
    pub(super) fn put_checked(&self, name: &str, content: &[u8]) -> anyhow::Result<()> {
        let written = self.put_raw(name, content)?;
        let read = self.get_raw(name)?;
        // Another node may have written the same content meanwhile, encrypted with another salt.
        ensure!(
            read == written || self.packer.unpack(name, &read)? == content,
            DamageKind::Corrupt.of(name)
        );
        Ok(())
    }

    fn put_raw(&self, name: &str, content: &[u8]) -> anyhow::Result<Bytes> {
        let object = self.packer.pack(name, content)?;
        self.retry_policy
            .retry(|| self.storage.write(name, &object))?;
        Ok(object)
    }

    /// The content of an object.
    pub(super) fn get(&self, name: &str) -> anyhow::Result<Bytes> {
        self.packer.unpack(name, &self.get_raw(name)?)
    }

    /// Like [`Self::get`], but `None` if there is no such object. An object that cannot be read is an error.
    pub(super) fn get_if_present(&self, name: &str) -> anyhow::Result<Option<Bytes>> {
        match self.get(name) {
            Err(error) if matches!(error.downcast_ref(), Some(DamageKind::Missing)) => Ok(None),
            content => content.map(Some),
        }
    }

    /// The key with which objects are written now.
    pub(super) fn current_key(&self) -> anyhow::Result<Option<KeyId>> {
        self.packer.current_key()
    }

    fn get_raw(&self, name: &str) -> anyhow::Result<Bytes> {
        self.retry_policy.retry(|| self.storage.read(name))
    }

    /// The names of the objects and folders in a folder, ascending. Names that no backup can have may be left out.
    pub(super) fn list(&self, folder: &str) -> anyhow::Result<Vec<String>> {
        let (mut names, mut token) = (Vec::new(), None);
        loop {
            let next_page = || self.storage.list(folder, token.as_deref());
            let (page, next_token) = self.retry_policy.retry(next_page)?;
            names.extend(page);
            token = next_token;
            if token.is_none() {
                names.sort_unstable();
                return Ok(names);
            }
        }
    }

    /// Deletes an object, if it is there.
    pub(super) fn delete(&self, name: &str) -> anyhow::Result<()> {
        match self.retry_policy.retry(|| self.storage.delete(name)) {
            // Such an object is still there.
            Err(error) if matches!(error.downcast_ref(), Some(DamageKind::Unreadable(_))) => {
                Err(error)
            }
            deleted => readable(deleted).map(drop),
        }
    }
}

/// Turns [`Damaged`] into `None`.
pub(super) fn readable<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if error.is::<Damaged>() => Ok(None),
        result => result.map(Some),
    }
}
