//! Reads the container's cgroup counters: how much memory is in use, and how often the kernel has enforced a limit.

use std::fs;
use std::path::{Path, PathBuf};

use crate::mounts::{self, Mount};

/// The location of a cgroup counter: its controller, its file names in cgroup v1 and v2, and the name of its line.
struct Counter {
    controller: &'static str,
    files: [&'static str; 2],
    line: &'static str,
}

const OOM_KILLS: Counter =
    Counter { controller: "memory", files: ["memory.oom_control", "memory.events"], line: "oom_kill" };
/// Only cgroup v2 has this line beside that of [`OOM_KILLS`].
const OWN_OOMS: &str = "oom";
const FAILED_FORKS: Counter = Counter { controller: "pids", files: ["pids.events"; 2], line: "max" };
const THROTTLED: Counter = Counter { controller: "cpu", files: ["cpu.stat"; 2], line: "nr_throttled" };

/// The cgroup files that hold the counters, as far as the host provides them. They are located once, when the
/// supervisor starts.
pub(crate) struct Groups {
    memory: Option<PathBuf>,
    pids: Option<PathBuf>,
    cpu: Option<PathBuf>,
}

/// The counts since the container started. A count is 0 if the host does not provide it.
#[derive(Clone, Copy)]
pub(crate) struct Counts {
    /// The number of OOM kills. The kernel increments the counter before it kills, so the count is up to date by the
    /// time a killed process is reaped.
    pub(crate) oom_kills: u64,
    /// How often the container has run out of memory at its own limit, if the kernel counts that.
    own_ooms: Option<u64>,
    pub(crate) failed_forks: u64,
    /// The number of scheduler periods in which the container was throttled for using up its CPU quota.
    pub(crate) throttled: u64,
}

impl Groups {
    pub(crate) fn find() -> Self {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let mounts = mounts::read();
        let find = |it: &Counter| candidates(it, &own, &mounts).into_iter().find(|path| it.read(path).is_some());
        Self { memory: find(&OOM_KILLS), pids: find(&FAILED_FORKS), cpu: find(&THROTTLED) }
    }

    pub(crate) fn counts(&self) -> Counts {
        let read = |counter: &Counter, path: Option<&Path>| path.and_then(|path| counter.read(path)).unwrap_or(0);
        Counts {
            failed_forks: read(&FAILED_FORKS, self.pids.as_deref()),
            throttled: read(&THROTTLED, self.cpu.as_deref()),
            ..self.memory_counts()
        }
    }

    /// Reads only those [`counts`](Self::counts) that concern memory.
    pub(crate) fn memory_counts(&self) -> Counts {
        let text = self.memory.as_deref().and_then(|path| fs::read_to_string(path).ok()).unwrap_or_default();
        let oom_kills = counter(&text, OOM_KILLS.line).unwrap_or(0);
        Counts { oom_kills, own_ooms: counter(&text, OWN_OOMS), failed_forks: 0, throttled: 0 }
    }

    /// Whether the container has certainly not run into its own memory limit since `before`.
    pub(crate) fn stayed_below_memory_limit(&self, before: Counts) -> bool {
        if before.own_ooms.is_some() {
            return self.memory_counts().own_ooms == before.own_ooms;
        }
        // cgroup v1 has only the container's highest usage, which a failed allocation leaves a little below the limit.
        let highest =
            self.memory_number("memory.max_usage_in_bytes").max(self.memory_number("memory.memsw.max_usage_in_bytes"));
        highest.zip(self.memory_limit()).is_some_and(|(highest, limit)| highest < limit / 10 * 9)
    }

    /// The limit that the kernel enforces, which includes the pool's headroom.
    pub(crate) fn memory_limit(&self) -> Option<u64> {
        self.memory_number("memory.max").or_else(|| self.memory_number("memory.limit_in_bytes"))
    }

    fn memory_number(&self, file: &str) -> Option<u64> {
        fs::read_to_string(self.memory.as_deref()?.with_file_name(file)).ok()?.trim().parse().ok()
    }

    pub(crate) fn knows_memory(&self) -> bool {
        self.memory.is_some()
    }

    /// The memory in use that the kernel cannot reclaim, which excludes the page cache. The cgroup's own peak value is
    /// not used, because it includes the page cache and spans all commands of the container.
    pub(crate) fn used_bytes(&self) -> Option<u64> {
        used_bytes(&fs::read_to_string(self.memory.as_deref()?.with_file_name("memory.stat")).ok()?)
    }
}

impl Counter {
    fn read(&self, path: &Path) -> Option<u64> {
        counter(&fs::read_to_string(path).ok()?, self.line)
    }
}

/// Adds up the anonymous and shared memory in the text of `memory.stat`. `shmem` includes the files on a tmpfs.
fn used_bytes(stat: &str) -> Option<u64> {
    Some(counter(stat, "anon").or_else(|| counter(stat, "rss"))? + counter(stat, "shmem").unwrap_or(0))
}

fn counter(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok())
}

/// Returns the paths at which a cgroup counter's file may be found. Only the container's own cgroup subtree is mounted.
/// `/proc` lists that subtree under its host path, or as `/` if the container has a cgroup namespace.
fn candidates(counter: &Counter, own: &str, mounts: &[Mount]) -> Vec<PathBuf> {
    let place = |path: &str, mount: &Mount, file: &str| {
        let below = Path::new(path).strip_prefix(&mount.root).unwrap_or(Path::new(""));
        mount.at.join(below).join(file)
    };
    let mut found = Vec::new();
    for line in own.lines() {
        let mut fields = line.splitn(3, ':');
        let (Some(_), Some(controllers), Some(path)) = (fields.next(), fields.next(), fields.next()) else { continue };
        let has_it = |list: &str| list.split(',').any(|one| one == counter.controller);
        for mount in mounts {
            if mount.kind == "cgroup" && has_it(controllers) && has_it(&mount.options) {
                found.push(place(path, mount, counter.files[0]));
            }
            if mount.kind == "cgroup2" && controllers.is_empty() {
                found.push(place(path, mount, counter.files[1]));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(kind: &str, root: &str, at: &str, options: &str) -> Mount {
        let kind = kind.to_owned();
        let options = options.to_owned();
        Mount { root: root.into(), at: at.into(), kind, options, ..Mount::default() }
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
        assert_eq!(candidates(&OOM_KILLS, own, &hybrid), expected.map(PathBuf::from));
        assert_eq!(candidates(&THROTTLED, own, &hybrid)[0], Path::new("/sys/fs/cgroup/cpu/cpu.stat"));
        let below = candidates(&OOM_KILLS, "4:memory:/docker/1/inner\n", &hybrid);
        assert_eq!(below, [PathBuf::from("/sys/fs/cgroup/memory/inner/memory.oom_control")]);
        let unified = [mount("cgroup2", "/", "/sys/fs/cgroup", "rw,nsdelegate")];
        assert_eq!(candidates(&OOM_KILLS, "0::/\n", &unified), [PathBuf::from("/sys/fs/cgroup/memory.events")]);
        assert!(candidates(&OOM_KILLS, "", &hybrid).is_empty());
    }
}
