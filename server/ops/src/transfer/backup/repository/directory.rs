//! Objects as private files, each synced and renamed into place.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{self, Path, PathBuf};

use anyhow::{Context, anyhow};
use base::process::privacy;
use bytes::Bytes;

use super::{DamageKind, ListingPage, Storage, UNFINISHED, Unavailable};
use crate::cluster::identity;

/// The errors of a network file system while its server is away.
const PASSING: [ErrorKind; 5] = [
    ErrorKind::TimedOut,
    ErrorKind::StaleNetworkFileHandle,
    ErrorKind::HostUnreachable,
    ErrorKind::NetworkUnreachable,
    ErrorKind::NotConnected,
];

/// How often a folder that vanishes is created again. Then the write fails.
const CREATE_ATTEMPTS: usize = 8;

/// The storage of a repository in a directory.
pub(super) struct DirectoryStorage {
    root: PathBuf,
}

impl DirectoryStorage {
    /// The first write creates the directory.
    pub(super) fn open(path: &str) -> anyhow::Result<Self> {
        let root = resolve(&path::absolute(path)?);
        Ok(Self { root })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name.trim_start_matches('/'))
    }
}

impl Storage for DirectoryStorage {
    fn root(&self) -> String {
        self.root.display().to_string()
    }

    fn write(&self, name: &str, object: &Bytes) -> anyhow::Result<()> {
        let file = self.path(name);
        let folder = file.parent().context("an object has no name")?;
        let unfinished = folder.join(format!("{UNFINISHED}{:x}", identity::random_u64()?));
        let written = create_in(folder, &unfinished).and_then(|mut out| {
            out.write_all(object)?;
            out.sync_all()?;
            fs::rename(&unfinished, &file)?;
            File::open(folder)?.sync_all()
        });
        written.map_err(|error| {
            drop(fs::remove_file(&unfinished));
            failure("write", &file, &error)
        })
    }

    fn read(&self, name: &str) -> anyhow::Result<Bytes> {
        let file = self.path(name);
        match fs::read(&file) {
            Ok(object) => Ok(object.into()),
            Err(error) if is_no_file(&error) => Err(DamageKind::Missing.of(name)),
            Err(error) => Err(failure("read", &file, &error)),
        }
    }

    fn list(&self, folder: &str, _token: Option<&str>) -> anyhow::Result<ListingPage> {
        let folder = self.path(folder);
        let names = fs::read_dir(&folder).and_then(|entries| {
            let names = entries.map(|entry| Ok(entry?.file_name().into_string().ok()));
            names.filter_map(Result::transpose).collect()
        });
        match names {
            Ok(names) => Ok((names, None)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(ListingPage::default()),
            Err(error) => Err(failure("list", &folder, &error)),
        }
    }

    fn delete(&self, name: &str) -> anyhow::Result<()> {
        let file = self.path(name);
        if let Err(error) = fs::remove_file(&file)
            && !is_no_file(&error)
        {
            return Err(failure("delete", &file, &error));
        }
        // As in a bucket, a folder goes with its last object.
        for folder in file.ancestors().skip(1) {
            if folder == self.root || fs::remove_dir(folder).is_err() {
                break;
            }
        }
        Ok(())
    }
}

/// Creates `file` and its folder. Another node may remove the folder for as long as it is empty.
fn create_in(folder: &Path, file: &Path) -> io::Result<File> {
    let create = || storage::dirs::make(folder).and_then(|()| privacy::create_file(file));
    for _ in 1..CREATE_ATTEMPTS {
        match create() {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            created => return created,
        }
    }
    create()
}

fn is_no_file(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory)
}

fn failure(verb: &str, path: &Path, error: &io::Error) -> anyhow::Error {
    let text = format!("cannot {verb} {}: {error}", path.display());
    match PASSING.contains(&error.kind()) {
        true => Unavailable(text).into(),
        false => anyhow!(text),
    }
}

/// An absolute path without `..`, whose end need not exist yet.
fn resolve(path: &Path) -> PathBuf {
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Ok(real), ..) => real,
        (_, Some(parent), Some(name)) => resolve(parent).join(name),
        _ => path.to_owned(),
    }
}
