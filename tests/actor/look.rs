//! Prints everything that a step can see of its parent step. Two containers with the same contents print the same
//! lines, because the container's and the run's names are replaced, and today's times are printed as "recent".

use std::fs;
use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::{act, sys};

pub fn everything() {
    let host = sys::hostname();
    process(&host);
    leftovers();
    limits();
    mounts();
    for file in ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"] {
        let text = fs::read_to_string(file).unwrap_or_else(|error| sys::name(&error));
        println!("file {file} {:?}", text.replace(&host, "HOST"));
    }
    walk(Path::new("/"), &recent(), true);
    walk(Path::new("/dev"), &recent(), false);
}

fn process(host: &str) {
    println!(
        "user {:?} cwd {:?} umask {:o} nice {}",
        sys::ids(),
        std::env::current_dir().ok(),
        sys::mask(),
        sys::nice()
    );
    println!("leader {} oom {}", sys::parent_leads(), read("/proc/self/oom_score_adj"));
    let mut env: Vec<_> = std::env::vars().collect();
    env.sort();
    for (name, value) in env {
        // Mask the names of the run and the container, which are the only values that may differ.
        let value = if name == "LONGSHORE_RUN" { "RUN".to_owned() } else { value.replace(host, "HOST") };
        println!("env {name}={value}");
    }
    let shown = [
        "Groups",
        "SigBlk",
        "SigIgn",
        "SigCgt",
        "CapInh",
        "CapPrm",
        "CapEff",
        "CapBnd",
        "CapAmb",
        "NoNewPrivs",
        "Seccomp:",
    ];
    for line in read("/proc/self/status").lines().filter(|line| shown.iter().any(|word| line.starts_with(word))) {
        println!("status {line}");
    }
    for fd in numbers("/proc/self/fd") {
        // Skip the descriptor that was used to list this directory. It is closed by now.
        let Ok(target) = fs::read_link(format!("/proc/self/fd/{fd}")) else { continue };
        println!("fd {fd} {}", target.to_string_lossy().split(':').next().unwrap_or_default());
    }
    print!("{}", read("/proc/self/limits"));
}

/// Prints processes, IPC objects and bound addresses.
fn leftovers() {
    let mut names: Vec<_> = numbers("/proc").iter().map(|pid| read(&format!("/proc/{pid}/comm"))).collect();
    names.sort();
    println!("processes {names:?}");
    for kind in ["shm", "msg", "sem"] {
        println!("sysv {kind} {}", read(&format!("/proc/sysvipc/{kind}")).lines().count().saturating_sub(1));
    }
    let port = TcpListener::bind(("127.0.0.1", act::PORT)).map(drop);
    println!("port {}", port.map_or_else(|error| sys::name(&error), |()| "free".to_owned()));
    let name = SocketAddr::from_abstract_name(act::ABSTRACT).and_then(|name| UnixListener::bind_addr(&name)).map(drop);
    println!("abstract {}", name.map_or_else(|error| sys::name(&error), |()| "free".to_owned()));
    println!("tcp {}", read("/proc/net/tcp").lines().count().saturating_sub(1));
    let sockets = read("/proc/net/unix");
    // Ignore the supervisor's sockets. They are either unnamed or show the name that the worker bound at the other end.
    let named = sockets.lines().skip(1).filter_map(|line| line.split_whitespace().nth(7));
    let named = named.filter(|name| !(name.starts_with("/proc/self/fd/") && name.ends_with("/sock")));
    println!("unix {:?}", named.collect::<Vec<_>>());
}

/// Prints the container's limits, in both versions of control groups.
fn limits() {
    let files = [
        "memory/memory.limit_in_bytes",
        "memory/memory.memsw.limit_in_bytes",
        "pids/pids.max",
        "cpu/cpu.cfs_quota_us",
        "memory.max",
        "memory.swap.max",
        "pids.max",
        "cpu.max",
    ];
    for file in files {
        let limit = read(&format!("/sys/fs/cgroup/{file}"));
        println!("limit {file} {}", if limits_nothing(file, &limit) { "none" } else { &limit });
    }
}

/// The Docker Engine cannot remove a limit once it is set, so an exbibyte of memory or all CPUs count as no limit.
fn limits_nothing(file: &str, limit: &str) -> bool {
    let processors = read("/proc/cpuinfo").lines().filter(|line| line.starts_with("processor")).count() as i64;
    match limit.split(' ').next().unwrap_or_default().parse::<i64>() {
        Ok(micros) if file.starts_with("cpu") => micros < 0 || micros >= processors * 100_000,
        Ok(number) => number >= 1 << 60,
        Err(_) => limit.starts_with("max"),
    }
}

fn mounts() {
    let table = read("/proc/self/mountinfo");
    let mut mounts: Vec<_> = table
        .lines()
        .filter_map(|line| {
            let (mine, fs) = line.split_once(" - ")?;
            let mut mine = mine.split(' ').skip(4);
            Some(format!("mount {} {} {}", mine.next()?, mine.next()?, fs.split(' ').next()?))
        })
        .collect();
    mounts.sort();
    println!("{}", mounts.join("\n"));
}

/// The range of timestamps that this step or its parent could have produced: half a day around now. No test explicitly
/// sets a file's time within this range.
fn recent() -> std::ops::Range<i64> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
    let now = i64::try_from(now).expect("before the year 292277026596");
    now - 43_200..now + 43_200
}

/// Prints every entry below a directory, in order. If `files` is set, also prints the times that `docs/containers.md`
/// promises to keep. The times in `/dev` are ignored, because every container gets a new `/dev`.
fn walk(dir: &Path, recent: &std::ops::Range<i64>, files: bool) {
    for name in entries(dir) {
        let path = dir.join(&name);
        let shown = path.to_string_lossy().into_owned();
        if ["/proc", "/sys", "/dev/longshore"].contains(&shown.as_str()) {
            continue;
        }
        let Ok(data) = fs::symlink_metadata(&path) else { continue };
        let kind = data.file_type();
        let detail = if kind.is_symlink() {
            format!("link to {:?}", fs::read_link(&path).unwrap_or_default())
        } else if kind.is_file() {
            content(&path)
        } else if kind.is_dir() {
            "directory".to_owned()
        } else if kind.is_fifo() {
            "pipe".to_owned()
        } else if kind.is_socket() {
            "socket".to_owned()
        } else {
            format!("device {:x}", data.rdev())
        };
        let time = match data.mtime() {
            _ if !files || made_by_docker(&shown) => "-".to_owned(),
            secs if recent.contains(&secs) => "recent".to_owned(),
            secs => secs.to_string(),
        };
        let capability = sys::attribute(&path, "security.capability").map(|bytes| format!(" capability {bytes:?}"));
        println!(
            "{shown:?} {detail} {:o} {}:{} {time}{}",
            data.mode() & 0o7777,
            data.uid(),
            data.gid(),
            capability.unwrap_or_default()
        );
        if kind.is_dir() && shown != "/dev" {
            walk(&path, recent, files);
        }
    }
}

/// The Engine makes these mount points for each container.
fn made_by_docker(path: &str) -> bool {
    ["/.dockerenv", "/dev", "/etc", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/etc/mtab"].contains(&path)
        || path.starts_with("/volume") && !path[1..].contains('/')
}

/// Returns a file's content if it is a short text, and otherwise its length and FNV-1a hash.
fn content(path: &Path) -> String {
    if ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"].contains(&path.to_string_lossy().as_ref()) {
        return "mounted".to_owned();
    }
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) => return sys::name(&error),
    };
    if let Ok(text) = std::str::from_utf8(&bytes)
        && text.len() < 80
    {
        return format!("{text:?}");
    }
    let hash = bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3));
    format!("{} bytes {hash:016x}", bytes.len())
}

fn entries(dir: &Path) -> Vec<std::ffi::OsString> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let mut names: Vec<_> = entries.filter_map(|entry| Some(entry.ok()?.file_name())).collect();
    names.sort();
    names
}

/// The entries of a directory that are numbers.
fn numbers(dir: &str) -> Vec<u32> {
    entries(Path::new(dir)).iter().filter_map(|name| name.to_str()?.parse().ok()).collect()
}

fn read(path: &str) -> String {
    fs::read_to_string(path).map_or_else(|error| sys::name(&error), |text| text.trim_end().to_owned())
}
