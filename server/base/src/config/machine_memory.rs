//! The memory that this process may use: that of the machine, or the lowest limit of its cgroup and the cgroups above it.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use os::system;

/// Read once, at the first use. `u64::MAX` if the system does not say.
pub(super) static MACHINE_BYTES: LazyLock<u64> =
    LazyLock::new(|| lowest_limit(system::machine_bytes(), Path::new("/")).unwrap_or(u64::MAX));

/// For cgroups of version 2 and 1: the controller's name, which is also its folder, and a file with a limit. Above `memory.high`, the kernel
/// all but stops a process that cannot swap.
const LIMIT_FILES: [(&str, &str); 3] = [
    ("", "memory.max"),
    ("", "memory.high"),
    ("memory", "memory.limit_in_bytes"),
];

fn lowest_limit(machine_bytes: Option<u64>, root: &Path) -> Option<u64> {
    let cgroups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut limits = vec![machine_bytes];
    for (controller, file) in LIMIT_FILES {
        let top = root.join("sys/fs/cgroup").join(controller);
        // A container may be told the host's path, and have its own cgroup mounted at the top. So missing folders are skipped.
        let own = Path::new(own_cgroup(&cgroups, controller).unwrap_or_default());
        limits.extend(
            own.ancestors()
                .map(|cgroup| first_number(&top.join(cgroup).join(file))),
        );
    }
    limits.push(limit_above(&root.join("sys/fs/cgroup/memory")));
    limits.into_iter().flatten().min()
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

/// Version 1 also tells the limit of the cgroups that a container cannot see.
fn limit_above(top: &Path) -> Option<u64> {
    let stat = fs::read_to_string(top.join("memory.stat")).ok()?;
    stat.lines().find_map(|line| {
        line.strip_prefix("hierarchical_memory_limit ")?
            .parse()
            .ok()
    })
}

fn first_number(path: &Path) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    text.split_whitespace().find_map(|word| word.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit on a machine of 1024 bytes.
    fn limit(cgroups: &str, files: &[(&str, &str)]) -> u64 {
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
        lowest_limit(Some(1024), root.path()).expect("a limit")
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
