//! What the kernel counts for the container's memory: how much is in use, and how many processes its OOM killer ended.

use std::fs;
use std::path::{Path, PathBuf};

use crate::mounts::{self, Mount};

/// The file with the count of kills, in cgroup version 1 or 2. It is found once, at the start.
pub(crate) struct MemoryGroup(Option<PathBuf>);

impl MemoryGroup {
    pub(crate) fn find() -> Self {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self(candidates(&own, &mounts::read()).into_iter().find(|path| kills(path).is_some()))
    }

    /// `None` where the host has no counter. The kernel counts before it kills: once a process was reaped, its kill is
    /// counted.
    pub(crate) fn oom_kills(&self) -> Option<u64> {
        kills(self.0.as_deref()?)
    }

    /// What the kernel cannot drop to keep a limit, so not the page cache. The group's own peak has that, and spans
    /// all commands of the container.
    pub(crate) fn used_bytes(&self) -> Option<u64> {
        used_bytes(&fs::read_to_string(self.0.as_deref()?.with_file_name("memory.stat")).ok()?)
    }
}

/// A line of `memory.oom_control` (version 1) or `memory.events` (version 2): the same in both.
fn kills(path: &Path) -> Option<u64> {
    counter(&fs::read_to_string(path).ok()?, "oom_kill")
}

/// `shmem` has the files in memory too.
fn used_bytes(stat: &str) -> Option<u64> {
    Some(counter(stat, "anon").or_else(|| counter(stat, "rss"))? + counter(stat, "shmem").unwrap_or(0))
}

fn counter(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok())
}

/// Where the file may be. A container sees its own part of the tree, named as on the host or, with a cgroup namespace,
/// as `/`.
fn candidates(own: &str, mounts: &[Mount]) -> Vec<PathBuf> {
    let place = |path: &str, mount: &Mount, file: &str| {
        let below = Path::new(path).strip_prefix(&mount.root).unwrap_or(Path::new(""));
        mount.at.join(below).join(file)
    };
    let mut found = Vec::new();
    for line in own.lines() {
        let mut fields = line.splitn(3, ':');
        let (Some(_), Some(controllers), Some(path)) = (fields.next(), fields.next(), fields.next()) else { continue };
        let is_memory = |list: &str| list.split(',').any(|one| one == "memory");
        for mount in mounts {
            if mount.kind == "cgroup" && is_memory(controllers) && is_memory(&mount.options) {
                found.push(place(path, mount, "memory.oom_control"));
            }
            if mount.kind == "cgroup2" && controllers.is_empty() {
                found.push(place(path, mount, "memory.events"));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(kind: &str, root: &str, at: &str, options: &str) -> Mount {
        let (kind, options) = (kind.to_owned(), options.to_owned());
        Mount { root: root.into(), at: at.into(), read_only: true, kind, options }
    }

    #[test]
    fn the_page_cache_is_not_in_use() {
        assert_eq!(used_bytes("cache 900\nrss_huge 7\nrss 20\nshmem 3\ntotal_rss 20\n"), Some(23));
        assert_eq!(used_bytes("anon 20\nfile 900\nshmem 3\nanon_thp 7\n"), Some(23));
    }

    #[test]
    fn the_counter_is_found_in_both_versions() {
        let hybrid = [
            mount("cgroup", "/docker/1", "/sys/fs/cgroup/cpu", "rw,cpu"),
            mount("cgroup", "/docker/1", "/sys/fs/cgroup/memory", "rw,memory"),
            mount("cgroup2", "/", "/sys/fs/cgroup/unified", "rw"),
        ];
        let own = "9:cpu:/docker/1\n4:memory:/docker/1\n0::/\n";
        let expected = ["/sys/fs/cgroup/memory/memory.oom_control", "/sys/fs/cgroup/unified/memory.events"];
        assert_eq!(candidates(own, &hybrid), expected.map(PathBuf::from));
        let below = candidates("4:memory:/docker/1/inner\n", &hybrid);
        assert_eq!(below, [PathBuf::from("/sys/fs/cgroup/memory/inner/memory.oom_control")]);
        let unified = [mount("cgroup2", "/", "/sys/fs/cgroup", "rw,nsdelegate")];
        assert_eq!(candidates("0::/\n", &unified), [PathBuf::from("/sys/fs/cgroup/memory.events")]);
        assert!(candidates("", &hybrid).is_empty());
    }
}
