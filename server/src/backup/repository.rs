//! Named objects in a directory or in S3. Every call blocks.
//!
//! An object is `TKVBACK`, a format byte, the xxh3 of the rest (u64), the length of the content (u32), and the content as an LZ4 block.
//! Integers are little endian.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{self, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use bytes::Bytes;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientConfigKey, ClientOptions, ObjectStore, ObjectStoreExt as _, RetryConfig};
use tokio::runtime::{self, Runtime};
use tokio_rustls::rustls::crypto::ring;
use xxhash_rust::xxh3::xxh3_64;

use crate::{identity, privacy};

const MAGIC: &[u8] = b"TKVBACK";
const FORMAT: u8 = 1;

/// Objects are closed when their content has reached this size.
pub(super) const OBJECT_BYTES: usize = 4 << 20;

/// A buffer that one huge entry has made larger is given back.
pub(super) const KEPT_BUFFER_BYTES: usize = 2 * OBJECT_BYTES;

/// Callers try again too, and say so meanwhile.
const MAX_RETRIES: usize = 3;

/// For one request. An object may hold one huge entry.
const REQUEST_LIMIT: Duration = Duration::from_secs(120);

/// Their values never appear in a message.
const SECRETS: [&str; 3] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
];

/// The storage answers, but an object is not as it was written. Trying again does not help.
#[derive(Debug, thiserror::Error)]
#[error("{0} is missing or damaged")]
pub(super) struct Damaged(pub(super) String);

/// See the module's page.
pub(super) struct Repository {
    store: Box<dyn ObjectStore>,
    root: Path,
    /// Files are written here directly: `object_store` neither syncs them nor keeps them private.
    directory: Option<PathBuf>,
    secrets: Vec<String>,
    runtime: Runtime,
    /// Kept, because fresh pages would cost more than the compression.
    packed: RefCell<Vec<u8>>,
}

impl Repository {
    /// Checks the settings, and sends nothing.
    pub(super) fn open(url: &str, credentials_file: &str) -> anyhow::Result<Self> {
        let mut repository = Self {
            store: Box::new(LocalFileSystem::new().with_automatic_cleanup(true)),
            root: Path::default(),
            directory: None,
            secrets: Vec::new(),
            packed: RefCell::default(),
            runtime: runtime::Builder::new_current_thread()
                .enable_all()
                .build()?,
        };
        match url.split_once("://").unwrap_or(("file", url)) {
            ("file", directory) => {
                let directory = resolve(&path::absolute(directory)?);
                repository.root = Path::from_absolute_path(&directory)?;
                repository.directory = Some(directory);
            }
            ("s3", place) if !place.contains(['@', '?', ':']) => {
                let (bucket, folder) = place.split_once('/').unwrap_or((place, ""));
                let variables = variables(credentials_file)?;
                repository.secrets = SECRETS
                    .iter()
                    .filter_map(|name| variables.get(*name).cloned())
                    .collect();
                repository.store = Box::new(s3(bucket, &variables)?.build()?);
                repository.root = Path::parse(folder)?;
            }
            _ => bail!(
                "give a directory or s3://bucket/folder. Credentials and the endpoint belong in backup-credentials-file"
            ),
        }
        Ok(repository)
    }

    /// Writes an object, atomically and durably. Answers its size.
    pub(super) fn put(&self, name: &str, content: &[u8]) -> anyhow::Result<u64> {
        Ok(self.put_raw(name, content)?.len() as u64)
    }

    /// Writes an object, and reads it back.
    pub(super) fn put_checked(&self, name: &str, content: &[u8]) -> anyhow::Result<()> {
        let written = self.put_raw(name, content)?;
        ensure!(self.get_raw(name)? == written, Damaged(name.to_owned()));
        Ok(())
    }

    fn put_raw(&self, name: &str, content: &[u8]) -> anyhow::Result<Bytes> {
        let object = self.pack(content)?;
        if let Some(directory) = &self.directory {
            let file = directory.join(name);
            write_file(&file, &object)
                .with_context(|| format!("cannot write {}", file.display()))?;
        } else {
            self.wait(
                name,
                self.store.put(&self.path(name), object.clone().into()),
            )?;
        }
        Ok(object)
    }

    fn pack(&self, content: &[u8]) -> anyhow::Result<Bytes> {
        let mut buffer = self.packed.take();
        let room = 4 + lz4_flex::block::get_maximum_output_size(content.len());
        buffer.resize(room.max(buffer.len()), 0);
        buffer[..4].copy_from_slice(&u32::try_from(content.len())?.to_le_bytes());
        let len =
            4 + lz4_flex::compress_into(content, &mut buffer[4..]).map_err(anyhow::Error::msg)?;
        let packed = &buffer[..len];
        let object = [MAGIC, &[FORMAT], &xxh3_64(packed).to_le_bytes(), packed].concat();
        if buffer.len() <= KEPT_BUFFER_BYTES {
            self.packed.replace(buffer);
        }
        Ok(object.into())
    }

    /// The content of an object, or [`Damaged`].
    pub(super) fn get(&self, name: &str) -> anyhow::Result<Bytes> {
        let object = self.get_raw(name)?;
        let content = match object.strip_prefix(MAGIC) {
            Some([FORMAT, rest @ ..]) => rest
                .split_first_chunk()
                .filter(|(hash, packed)| u64::from_le_bytes(**hash) == xxh3_64(packed))
                .and_then(|(_, packed)| lz4_flex::decompress_size_prepended(packed).ok()),
            Some([format, ..]) => {
                bail!("{name} has format {format}: use the version that wrote it")
            }
            _ => None,
        };
        Ok(content.ok_or_else(|| Damaged(name.to_owned()))?.into())
    }

    fn get_raw(&self, name: &str) -> anyhow::Result<Bytes> {
        self.wait(name, async {
            self.store.get(&self.path(name)).await?.bytes().await
        })
    }

    /// The names of the objects and folders in a folder, ascending.
    pub(super) fn list(&self, folder: &str) -> anyhow::Result<Vec<String>> {
        let found = self.wait(
            folder,
            self.store.list_with_delimiter(Some(&self.path(folder))),
        )?;
        let paths = found
            .objects
            .iter()
            .map(|object| &object.location)
            .chain(&found.common_prefixes);
        let mut names: Vec<_> = paths
            .filter_map(|path| Some(path.filename()?.to_owned()))
            .collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Deletes an object, if it is there.
    pub(super) fn delete(&self, name: &str) -> anyhow::Result<()> {
        unless_damaged(self.wait(name, self.store.delete(&self.path(name)))).map(drop)
    }

    fn path(&self, name: &str) -> Path {
        self.root.parts().chain(Path::from(name).parts()).collect()
    }

    fn wait<T>(
        &self,
        name: &str,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> anyhow::Result<T> {
        self.runtime.block_on(request).map_err(|error| match error {
            object_store::Error::NotFound { .. } => Damaged(name.to_owned()).into(),
            error => anyhow!(self.describe(&error.into())),
        })
    }

    fn describe(&self, error: &anyhow::Error) -> String {
        // The library's text leaves out why a request could not be sent.
        let (mut text, cause) = (error.to_string(), error.root_cause().to_string());
        if !text.contains(&cause) {
            text = format!("{cause}: {text}");
        }
        // S3 repeats credentials in its refusals.
        self.secrets
            .iter()
            .fold(text, |text, secret| text.replace(secret, "(redacted)"))
    }
}

/// Turns [`Damaged`] into `None`.
pub(super) fn unless_damaged<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if error.is::<Damaged>() => Ok(None),
        result => result.map(Some),
    }
}

/// An absolute path without `..`, whose end need not exist yet.
fn resolve(path: &path::Path) -> PathBuf {
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Ok(real), ..) => real,
        (_, Some(parent), Some(name)) => resolve(parent).join(name),
        _ => path.to_owned(),
    }
}

fn write_file(file: &path::Path, bytes: &[u8]) -> anyhow::Result<()> {
    let folder = file.parent().context("it has no folder")?;
    storage::dirs::make(folder)?;
    let unfinished = folder.join(format!("unfinished-{:x}", identity::random_u64()?));
    let written = privacy::create_file(&unfinished).and_then(|mut out| {
        out.write_all(bytes)?;
        out.sync_all()?;
        fs::rename(&unfinished, file)?;
        File::open(folder)?.sync_all()
    });
    Ok(written.inspect_err(|_| drop(fs::remove_file(&unfinished)))?)
}

/// The variables `AWS_…` of the environment and of the file.
fn variables(file: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let mut variables: BTreeMap<_, _> = environment.collect();
    if !file.is_empty() {
        let text =
            fs::read_to_string(file).with_context(|| format!("backup-credentials-file {file}"))?;
        // A token belongs to its key.
        variables.retain(|name, _| !SECRETS.contains(&name.as_str()));
        for (name, value) in text
            .trim_start_matches('\u{feff}')
            .lines()
            .filter_map(|line| line.split_once('='))
        {
            let name = name
                .trim()
                .trim_start_matches("export ")
                .to_ascii_uppercase();
            variables.insert(name, value.trim().trim_matches(['"', '\'']).to_owned());
        }
    }
    variables.retain(|name, value| name.starts_with("AWS_") && !value.is_empty());
    Ok(variables)
}

fn s3(bucket: &str, variables: &BTreeMap<String, String>) -> anyhow::Result<AmazonS3Builder> {
    // Without them the library would ask the machine's metadata service.
    ensure!(
        SECRETS[..2]
            .iter()
            .all(|name| variables.contains_key(*name)),
        "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, in the environment or in backup-credentials-file"
    );
    // The library panics on what does not fit into a request.
    let is_word = |text: &str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&byte))
    };
    ensure!(is_word(bucket), "{bucket:?} is no name of a bucket");
    // The library's client takes the ciphers of the process. An error says that they are set already.
    let _ = ring::default_provider().install_default();
    let mut builder = AmazonS3Builder::new()
        // Every store knows DELETE, but some lack the request that deletes many objects.
        .with_disable_bulk_delete(true)
        .with_client_options(
            ClientOptions::new()
                .with_timeout(REQUEST_LIMIT)
                .with_allow_http(true),
        )
        .with_retry(RetryConfig {
            max_retries: MAX_RETRIES,
            ..RetryConfig::default()
        });
    for (name, value) in variables {
        let Ok(key) = name.to_ascii_lowercase().parse() else {
            continue;
        };
        let fits = match key {
            AmazonS3ConfigKey::SecretAccessKey => true,
            AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint => {
                is_word(value) && is_endpoint(value)
            }
            _ => is_word(value),
        };
        ensure!(fits, "{name} is malformed");
        builder = builder.with_config(key, value);
    }
    let endpoint = builder
        .get_config_value(&AmazonS3ConfigKey::S3Endpoint)
        .or_else(|| builder.get_config_value(&AmazonS3ConfigKey::Endpoint));
    if endpoint.is_some_and(|url| url.starts_with("http://")) {
        // Otherwise the client fails on a machine without root certificates, though it needs none.
        let key = AmazonS3ConfigKey::Client(ClientConfigKey::NoSystemCertificates);
        builder = builder.with_config(key, "true");
    }
    Ok(builder.with_bucket_name(bucket))
}

fn is_endpoint(text: &str) -> bool {
    let is_web = text.starts_with("http://") || text.starts_with("https://");
    is_web && !text.contains('@') && url::Url::parse(text).is_ok()
}
