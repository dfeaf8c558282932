//! Finds the limits that an Engine would drop. The Engine decides that by the same facts that its `info` reports.

use bollard::models::SystemInfo;
use longshore_engine::Unenforced;

/// `meminfo` returns this machine's `/proc/meminfo`. It is called only if the Engine cannot limit swap.
pub(super) fn of(info: &SystemInfo, meminfo: impl FnOnce() -> String) -> Vec<Unenforced> {
    let lacks = |has: Option<bool>| has == Some(false);
    let lacks_memory = lacks(info.memory_limit);
    let all = [
        (Unenforced::Memory, lacks_memory),
        (Unenforced::Swap, !lacks_memory && lacks(info.swap_limit) && may_have_swap(info, &meminfo())),
        (Unenforced::Cpus, lacks(info.cpu_cfs_quota) || lacks(info.cpu_cfs_period)),
        (Unenforced::Pids, lacks(info.pids_limit)),
    ];
    all.into_iter().filter_map(|(limit, is_unenforced)| is_unenforced.then_some(limit)).collect()
}

/// The Engine does not report swap. `meminfo` describes the Engine's host if both have exactly the same memory.
fn may_have_swap(info: &SystemInfo, meminfo: &str) -> bool {
    let bytes = |name: &str| {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().strip_suffix(" kB")?.parse::<i64>().ok()?.checked_mul(1024)
    };
    bytes("MemTotal:") != info.mem_total || bytes("SwapTotal:") != Some(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlimited_swap_matters_unless_the_host_is_known_to_have_none() {
        let info = SystemInfo { swap_limit: Some(false), mem_total: Some(4096), ..SystemInfo::default() };
        let found = |meminfo: &str| of(&info, || meminfo.to_owned());
        assert_eq!(found("MemTotal:   4 kB\nSwapTotal:   0 kB\n"), []);
        for meminfo in ["MemTotal:   4 kB\nSwapTotal:   8 kB\n", "MemTotal:   5 kB\nSwapTotal:   0 kB\n", ""] {
            assert_eq!(found(meminfo), [Unenforced::Swap], "{meminfo}");
        }
    }
}
