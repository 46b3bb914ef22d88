//! The memory that this process may use, and the kernel's memory that counts towards that limit. Both change while the process runs.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::system;

/// For cgroups of version 2 and 1: the controller's name, which is also its folder, and a file with a limit. Above `memory.high`, the kernel
/// all but stops a process that cannot swap.
const LIMIT_FILES: [(&str, &str); 3] = [
    ("", "memory.max"),
    ("", "memory.high"),
    ("memory", "memory.limit_in_bytes"),
];

/// The lines of `memory.stat` that grow with the connections, and that the kernel cannot reclaim.
const KERNEL_LINES: [&str; 2] = ["sock", "slab_unreclaimable"];

/// The kernel's memory that a cgroup is charged for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KernelCharge {
    /// Socket buffers and unreclaimable slab. The page cache is not included.
    pub bytes: u64,
    /// The cgroup has other processes, which may have caused any part of the charge.
    pub is_shared: bool,
}

/// The memory of the machine, or the lowest limit of the process's cgroup and the cgroups above it. `None` if it cannot be read now.
pub fn limit_bytes() -> Option<u64> {
    lowest_limit(system::machine_bytes(), Path::new("/")).ok()?
}

/// The charge of the process's cgroup. It is zero in version 1, where sockets do not count towards the limit.
pub fn kernel_charge() -> io::Result<KernelCharge> {
    charge_of(std::process::id(), Path::new("/"))
}

fn lowest_limit(machine_bytes: Option<u64>, root: &Path) -> io::Result<Option<u64>> {
    let cgroups = read(&root.join("proc/self/cgroup"))?.unwrap_or_default();
    let mut limits = vec![machine_bytes];
    for (controller, file) in LIMIT_FILES {
        for folder in folders(root, &cgroups, controller) {
            limits.push(limit_in(&folder.join(file))?);
        }
    }
    // Version 1 also tells the limit of the cgroups that a container cannot see.
    let stat = read(&root.join("sys/fs/cgroup/memory/memory.stat"))?;
    limits.push(stat.and_then(|stat| value_in(&stat, "hierarchical_memory_limit")));
    Ok(limits.into_iter().flatten().min())
}

fn charge_of(process: u32, root: &Path) -> io::Result<KernelCharge> {
    let cgroups = read(&root.join("proc/self/cgroup"))?.unwrap_or_default();
    // A cgroup without the memory controller is charged to its parent.
    for folder in folders(root, &cgroups, "") {
        if let Some(stat) = read(&folder.join("memory.stat"))? {
            let values = KERNEL_LINES.iter().filter_map(|name| value_in(&stat, name));
            let members = read(&folder.join("cgroup.procs"))?;
            return Ok(KernelCharge {
                bytes: values.sum(),
                is_shared: members.is_some_and(|ids| ids.trim().parse() != Ok(process)),
            });
        }
    }
    Ok(KernelCharge::default())
}

/// The folders of the process's cgroup and of those above it. A container may be told the host's path, and have its own cgroup mounted at
/// the top, so some of them may be missing.
fn folders(root: &Path, cgroups: &str, controller: &str) -> impl Iterator<Item = PathBuf> {
    let top = root.join("sys/fs/cgroup").join(controller);
    let own = Path::new(own_cgroup(cgroups, controller).unwrap_or_default());
    own.ancestors().map(move |cgroup| top.join(cgroup))
}

/// The path of the process's cgroup, without the leading slash. A line is `id:controllers:path`.
fn own_cgroup<'t>(cgroups: &'t str, controller: &str) -> Option<&'t str> {
    cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        controllers
            .split(',')
            .any(|it| it == controller)
            .then_some(path)
    })
}

fn limit_in(path: &Path) -> io::Result<Option<u64>> {
    match read(path)?.as_deref().map(str::trim) {
        None | Some("max") => Ok(None),
        Some(number) => number.parse().map(Some).map_err(io::Error::other),
    }
}

/// The value of a line `name 123`.
fn value_in(stat: &str, name: &str) -> Option<u64> {
    stat.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// `None` if the process has no such file. A lack of file descriptors or memory is an error: it must not look like a lifted limit.
fn read(path: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied => {
                Ok(None)
            }
            _ => Err(error),
        },
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn root(cgroups: &str, files: &[(&str, &str)]) -> TempDir {
        let root = tempfile::tempdir().expect("a directory");
        let write = |path: &str, text| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("a folder")).expect("created");
            fs::write(path, text).expect("written");
        };
        write("proc/self/cgroup", cgroups);
        for (path, text) in files {
            write(&format!("sys/fs/cgroup/{path}"), text);
        }
        root
    }

    /// The limit on a machine of 1024 bytes.
    fn limit(cgroups: &str, files: &[(&str, &str)]) -> u64 {
        let limit = lowest_limit(Some(1024), root(cgroups, files).path());
        limit.expect("readable").expect("a limit")
    }

    #[test]
    fn a_failed_read_is_not_a_lifted_limit() {
        for file in ["memory.max", "memory.max/folder"] {
            lowest_limit(Some(1024), root("0::/\n", &[(file, "")]).path()).expect_err(file);
        }
    }

    #[test]
    fn sockets_and_unreclaimable_slab_are_charged_but_no_caches() {
        let stat = "anon 1000\nfile 2000\nsock_throttled 7\nsock 30\nslab_reclaimable 4000\nslab_unreclaimable 5\nslab 4005\n";
        let charge = |files: &[(&str, &str)]| {
            let charge = charge_of(42, root("0::/slice/unit\n", files).path()).expect("readable");
            (charge.bytes, charge.is_shared)
        };
        let (own, parent) = (
            ("slice/unit/memory.stat", stat),
            ("slice/memory.stat", "sock 900\n"),
        );
        assert_eq!(
            charge(&[own, parent, ("slice/unit/cgroup.procs", "42\n")]),
            (35, false)
        );
        assert_eq!(
            charge(&[own, ("slice/unit/cgroup.procs", "42\n43\n")]),
            (35, true)
        );
        assert_eq!(charge(&[parent, ("slice/cgroup.procs", "")]), (900, true));
        assert_eq!(charge(&[("memory/memory.stat", stat)]), (0, false));
    }

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_its_parents_applies() {
        let own = "0::/slice/unit\n";
        assert_eq!(
            limit(
                own,
                &[
                    ("slice/unit/memory.max", "max\n"),
                    ("slice/other/memory.max", "1")
                ]
            ),
            1024
        );
        assert_eq!(
            limit(
                own,
                &[
                    ("slice/unit/memory.max", "500\n"),
                    ("slice/memory.max", "600")
                ]
            ),
            500
        );
        assert_eq!(
            limit(
                own,
                &[
                    ("slice/unit/memory.max", "500"),
                    ("slice/memory.high", "400")
                ]
            ),
            400
        );
        assert_eq!(limit("0::/\n", &[("memory.max", "300")]), 300);
        assert_eq!(limit("", &[]), 1024);
        assert_eq!(limit("", &[("memory.max", "300")]), 300);
    }

    #[test]
    fn cgroup_v1_limits_apply_too() {
        let own = "5:cpu:/other\n4:memory:/task/container\n0::/\n";
        assert_eq!(
            limit(
                own,
                &[
                    ("memory/other/memory.limit_in_bytes", "1"),
                    ("memory/memory.limit_in_bytes", "9223372036854771712")
                ]
            ),
            1024
        );
        assert_eq!(
            limit(own, &[("memory/task/memory.limit_in_bytes", "500")]),
            500
        );
        assert_eq!(limit(own, &[("memory/memory.limit_in_bytes", "400")]), 400);
        assert_eq!(
            limit(
                own,
                &[(
                    "memory/memory.stat",
                    "rss 7\nhierarchical_memory_limit 300\n"
                )]
            ),
            300
        );
    }
}
