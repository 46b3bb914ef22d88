//! Other users of the machine cannot read the files that a server writes.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use tests::process::{Server, until};

use super::PASSWORD;

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("changed");
}

/// The files below `dir` whose content a user can read. `shift` selects the user's permissions: 3 for the group, 0 for others.
fn readable(dir: &Path, shift: u32) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory").flatten() {
        // A temporary file may be gone.
        let Ok(metadata) = entry.metadata() else {
            continue;
        };
        match (metadata.is_dir(), metadata.mode() >> shift) {
            (true, mode) if mode & 0o1 != 0 => found.extend(readable(&entry.path(), shift)),
            (false, mode) if mode & 0o4 != 0 && metadata.len() > 0 => found.push(entry.path()),
            _ => {}
        }
    }
    found
}

#[test]
fn files_in_existing_directories_are_private_unless_a_group_is_meant_to_read_them() {
    for (of_dirs, of_files) in [(0o755, 0o644), (0o750, 0o640)] {
        let outer = tempfile::tempdir().expect("a directory");
        let [data, backups, config, users] =
            ["data", "backups", "tinykv.conf", "users.acl"].map(|it| outer.path().join(it));
        for dir in [&data, &backups] {
            fs::create_dir(dir).expect("made");
            chmod(dir, of_dirs);
        }
        let text = format!("backup-url {backups:?}\naclfile {users:?}\n");
        for (file, text) in [(&config, text.as_str()), (&users, "")] {
            fs::write(file, text).expect("written");
            chmod(file, of_files);
        }
        let server = Server::start(&data, &[config.to_str().expect("UTF-8")]);
        let mut client = server.client();
        for command in [
            &["SET", "payment", "card"][..],
            &["SAVE"],
            &["ACL", "SETUSER", "shop", "on", ">secret"],
            &["ACL", "SAVE"],
            &["CONFIG", "SET", "masterauth", PASSWORD],
            &["CONFIG", "REWRITE"],
        ] {
            assert_eq!(client.text(command), "OK", "{command:?}");
        }
        until("a backup", || {
            (client.info("persistence", "backup_last_time") != "0").then_some(())
        });
        assert_eq!(readable(outer.path(), 0), [] as [PathBuf; 0]);
        let of_group = readable(outer.path(), 3);
        match of_dirs {
            0o755 => assert_eq!(of_group, [] as [PathBuf; 0]),
            _ => assert!(
                [data.join("dump.rdb"), config, users]
                    .iter()
                    .all(|it| of_group.contains(it)),
                "{of_group:?}"
            ),
        }
    }
}
