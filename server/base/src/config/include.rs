//! The files that an `include` names: one, or with `*`, `?` and `[abc]` all that match.

use std::fs;
use std::path::{Component, Path, PathBuf};

use glob::Pattern;

/// The files that a path names, in byte order. A path with wildcards may match no file.
pub(super) fn files(path: &str) -> Vec<PathBuf> {
    if !has_wildcard(path) {
        return vec![path.into()];
    }
    let mut found = vec![PathBuf::new()];
    for component in Path::new(path).components() {
        found = match component {
            Component::Normal(name) if has_wildcard(&name.to_string_lossy()) => {
                let pattern = pattern(&name.to_string_lossy());
                let folders = found.iter();
                folders
                    .flat_map(|folder| within(folder, &pattern))
                    .collect()
            }
            other => found.into_iter().map(|path| path.join(other)).collect(),
        };
    }
    // A broken link stays, so that reading it fails: it may stand for a password on a volume that is not mounted.
    found.retain(|path| path.is_file() || (path.is_symlink() && !path.exists()));
    found.sort();
    found
}

fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Parses one component of a path as a shell does: `**` is `*`, `[^a]` is `[!a]`, and unclosed brackets are plain text.
fn pattern(name: &str) -> Pattern {
    let mut name = name.replace("[^", "[!");
    while name.contains("**") {
        name = name.replace("**", "*");
    }
    Pattern::new(&name)
        .or_else(|_| Pattern::new(&name.replace('[', "[[]")))
        .unwrap_or_default()
}

/// The entries of a folder that match. Empty if the folder cannot be read.
///
/// `glob::glob` is no substitute: it skips names that are not UTF-8, and finds either all hidden files or none of them.
fn within(folder: &Path, pattern: &Pattern) -> Vec<PathBuf> {
    let here = if folder.as_os_str().is_empty() {
        Path::new(".")
    } else {
        folder
    };
    let names = fs::read_dir(here).into_iter().flatten().flatten();
    let names = names.map(|entry| entry.file_name());
    names
        .filter(|name| {
            let name = name.to_string_lossy();
            // As in a shell, a hidden file matches only a pattern that begins with a dot.
            (!name.starts_with('.') || pattern.as_str().starts_with('.')) && pattern.matches(&name)
        })
        .map(|name| folder.join(name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_name_files_in_order() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in [
            "b/2.conf",
            "b/1.conf",
            "b/.3.conf",
            "a/9.conf",
            "a/x.txt",
            "é[z",
        ] {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            fs::write(path, "").expect("written");
        }
        let names = |pattern: &str| {
            let path = format!("{}/{pattern}", dir.path().display());
            let found = files(&path).into_iter();
            let found = found.map(|path| path.strip_prefix(dir.path()).expect("in it").to_owned());
            found
                .map(|path| path.display().to_string())
                .collect::<Vec<_>>()
        };
        assert_eq!(names("b/*.conf"), ["b/1.conf", "b/2.conf"]);
        assert_eq!(names("*/[0-9].conf"), ["a/9.conf", "b/1.conf", "b/2.conf"]);
        assert_eq!(names("*/[!1]*.*"), ["a/9.conf", "a/x.txt", "b/2.conf"]);
        assert_eq!(names("b/?.conf").len(), 2);
        assert_eq!(names("b/[^1].conf"), ["b/2.conf"]);
        assert_eq!(names("b/*.*"), ["b/1.conf", "b/2.conf"]);
        assert_eq!(names("b/.*"), ["b/.3.conf"]);
        assert_eq!(names("**/9***"), ["a/9.conf"]);
        assert_eq!(names("é[*"), ["é[z"]);
        assert_eq!(names("b/none-*"), [""; 0]);
        assert_eq!(names("c/*"), [""; 0]);
        assert_eq!(names("b/missing.conf"), ["b/missing.conf"]);
    }
}
