//! Finds the memory limit of this process's container or systemd unit.

use std::fs;
use std::path::Path;

/// The lowest memory limit of this process's cgroup and its ancestors, if any can be read.
pub(super) fn memory_limit() -> Option<u64> {
    lowest_limit(&fs::read_to_string("/proc/self/cgroup").ok()?, Path::new("/sys/fs/cgroup"))
}

/// `memberships` has a line `ID:CONTROLLERS:PATH` for each hierarchy. Version 2 names no controllers.
fn lowest_limit(memberships: &str, mounts: &Path) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (mount, file) = match controllers {
            "" => (mounts.to_owned(), "memory.max"),
            "memory" => (mounts.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        // A container without its own cgroup namespace has its group at the mount's root, which is an ancestor too.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        groups.filter_map(|group| fs::read_to_string(mount.join(group).join(file)).ok()?.trim().parse().ok()).min()
    };
    memberships.lines().filter_map(of_line).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let mounts = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("slice/memory.max", "500"),
            ("slice/unit/memory.max", "max"),
            ("other/memory.max", "1"),
            ("memory/memory.limit_in_bytes", "700"),
        ] {
            let file = mounts.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, format!("{limit}\n")).unwrap();
        }
        assert_eq!(lowest_limit("0::/slice/unit\n", mounts.path()), Some(500));
        assert_eq!(lowest_limit("5:cpu:/other\n4:memory:/docker/id\n0::/\n", mounts.path()), Some(700));
        assert_eq!(lowest_limit("0::/\n", mounts.path()), None);
    }
}
