//! What a path that is to be imported holds: an RDB file, or an append-only file with all that belongs to it.
//!
//! People name what they see: a file, the directory `appendonlydir`, or the whole data directory of a Redis or Valkey server.

use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use base::config::lines;
use keyspace::rdb::file::{FilePart, FileReader};

/// Where Redis 7 keeps the parts of an append-only file, unless `appenddirname` says otherwise.
const LOG_DIRECTORY: &str = "appendonlydir";

/// The append-only file of Redis up to 6.2.
const OLD_LOG: &str = "appendonly.aof";

const RDB: &str = "dump.rdb";

/// What is to be loaded.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ImportSource {
    /// A file of keys.
    Rdb(PathBuf),
    /// Files of commands in their order. The first one may begin with keys, or hold nothing else.
    Log(Vec<PathBuf>),
}

impl ImportSource {
    /// Finds out what is there.
    pub(super) fn find(path: &Path) -> anyhow::Result<Self> {
        let found = fs::metadata(path)?;
        if found.is_dir() {
            return Self::of_directory(path);
        }
        // A manifest does not show whether its files have changed, so it could not tell a repeated import from a new one.
        if is_manifest(path) {
            bail!(
                "it is the manifest of an append-only file or of a backup: import the directory that it is in"
            );
        }
        // A pipe can be read once only.
        if !found.is_file() || !is_log(path)? {
            return Ok(Self::Rdb(path.to_owned()));
        }
        if let Some(directory) = path.parent()
            && let Some((name, files)) = manifest(directory)?
            && files.contains(&path.to_owned())
        {
            bail!(
                "it is one of the files that {} lists, which belong together: import {}",
                name.display(),
                directory.display()
            );
        }
        Ok(Self::Log(vec![path.to_owned()]))
    }

    fn of_directory(path: &Path) -> anyhow::Result<Self> {
        if let Some((_, files)) = manifest(path)? {
            return Ok(Self::Log(files));
        }
        let inner = path.join(LOG_DIRECTORY);
        let log = match inner.is_dir() {
            true => manifest(&inner)?.map(|(_, files)| (inner, files)),
            false => None,
        };
        let old = path.join(OLD_LOG);
        let log = log.or_else(|| old.is_file().then(|| (old.clone(), vec![old])));
        let rdb = path.join(RDB);
        match (log, rdb.is_file()) {
            (Some((log, _)), true) => bail!(
                "it has both {} and {}: import the one that the server had loaded, which is the first with \"appendonly yes\"",
                log.display(),
                rdb.display()
            ),
            (Some((_, files)), false) => Ok(Self::Log(files)),
            (None, true) => Ok(Self::Rdb(rdb)),
            (None, false) => bail!(
                "there is neither {RDB} nor {LOG_DIRECTORY} nor {OLD_LOG} in it: name the file or directory that the server wrote"
            ),
        }
    }
}

/// Whether a file is an append-only file, or the RDB base of one.
fn is_log(path: &Path) -> anyhow::Result<bool> {
    let mut begin = [0; 4];
    let mut opened = BufReader::new(File::open(path)?);
    if opened.read_exact(&mut begin).is_err() {
        return Ok(false);
    }
    if begin[0] == b'*' || &begin == b"#TS:" {
        return Ok(true);
    }
    let Ok(mut reader) = FileReader::of_log(BufReader::new(File::open(path)?)) else {
        return Ok(false);
    };
    // The auxiliary fields come first.
    while let Ok(Some(FilePart::Aux(..))) = reader.next_part() {
        if reader.is_base() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_manifest(path: &Path) -> bool {
    path.extension().is_some_and(|kind| kind == "manifest")
}

/// The manifest in a directory of an append-only file, and the files that it lists, in the order in which they are loaded.
fn manifest(directory: &Path) -> anyhow::Result<Option<(PathBuf, Vec<PathBuf>)>> {
    let mut found = None;
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if is_manifest(&path)
            && let Some(other) = found.replace(path)
        {
            bail!(
                "{} has several manifests, {} among them: leave the one that the server used",
                directory.display(),
                other.display()
            );
        }
    }
    let Some(path) = found else {
        return Ok(None);
    };
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let files = parse(&text).with_context(|| path.display().to_string())?;
    let files: Vec<PathBuf> = files.iter().map(|name| directory.join(name)).collect();
    if let Some(missing) = files.iter().find(|file| !file.is_file()) {
        bail!(
            "{} lists {}, which is not there",
            path.display(),
            missing.display()
        );
    }
    Ok(Some((path, files)))
}

/// The names in a manifest: the base first, then what came after it. Files of its history are obsolete.
fn parse(manifest: &str) -> anyhow::Result<Vec<String>> {
    let (mut base, mut later) = (None, Vec::new());
    for line in manifest.lines() {
        if line.starts_with('#') || line.trim().is_empty() {
            continue;
        }
        // Names may be in quotes.
        let words = lines::split(line).with_context(|| format!("a quote is not closed: {line}"))?;
        let value = |name: &str| {
            let mut pairs = words.as_chunks().0.iter();
            pairs.find(|[key, _]| key == name).map(|[_, value]| value)
        };
        let (Some(name), Some(number), Some(kind)) = (value("file"), value("seq"), value("type"))
        else {
            bail!("a line without file, seq or type: {line}");
        };
        let number: u64 = number
            .parse()
            .with_context(|| format!("an invalid seq in: {line}"))?;
        match kind.as_str() {
            "b" => base = Some(name.clone()),
            "i" => later.push((number, name.clone())),
            "h" => {}
            _ => bail!("an unknown type in: {line}"),
        }
    }
    later.sort();
    let later = later.into_iter().map(|(_, name)| name);
    Ok(base.into_iter().chain(later).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_loaded_in_their_order() {
        let text = "file a.2.incr.aof seq 3 type i\nfile a.1.base.rdb seq 1 type b\n# a comment\n\
                    file \"a b.aof\" seq 2 type i startoffset 5\nfile old.aof seq 1 type h\n";
        let names = parse(text).expect("a manifest");
        assert_eq!(names, ["a.1.base.rdb", "a b.aof", "a.2.incr.aof"]);
        for wrong in [
            "file a seq 1",
            "file a seq one type b",
            "file a seq 1 type x",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_source_is_found_from_a_file_or_a_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        let refused = |path: &Path| ImportSource::find(path).expect_err("refused").to_string();
        assert!(refused(dir.path()).contains("neither"));
        fs::write(at("appendonly.aof"), "*1\r\n$7\r\nFLUSHDB\r\n").expect("written");
        let old = ImportSource::Log(vec![at("appendonly.aof")]);
        assert_eq!(
            ImportSource::find(&at("appendonly.aof")).expect("found"),
            old
        );
        assert_eq!(ImportSource::find(dir.path()).expect("found"), old);
        fs::create_dir(at("appendonlydir")).expect("made");
        let part = at("appendonlydir/part.aof");
        fs::write(&part, "*1\r\n$7\r\nFLUSHDB\r\n").expect("written");
        let manifest = at("appendonlydir/a.manifest");
        fs::write(&manifest, "file part.aof seq 1 type i\n").expect("written");
        let log = ImportSource::Log(vec![part.clone()]);
        assert_eq!(
            ImportSource::find(&at("appendonlydir")).expect("found"),
            log
        );
        assert_eq!(ImportSource::find(dir.path()).expect("found"), log);
        assert!(refused(&part).contains("belong together"));
        assert!(refused(&manifest).contains("import the directory"));
        fs::write(at("dump.rdb"), "REDIS0011").expect("written");
        assert!(refused(dir.path()).contains("both"));
        fs::write(&manifest, "file gone.aof seq 1 type i\n").expect("written");
        assert!(refused(&at("appendonlydir")).contains("not there"));
    }
}
