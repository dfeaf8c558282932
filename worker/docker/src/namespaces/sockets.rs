//! Counts the sockets in another process's network namespace. The kernel shows them to everybody in `/proc/<pid>/net`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use longshore_protocol::files::unless_missing;
use longshore_protocol::process::blocking;
use longshore_supervisor::network::is_routed;
use tokio::time::{Instant, sleep};

/// How long to wait for a namespace to become empty before it is discarded. The kernel removes sockets shortly after
/// their processes end, and a background task closes the worker's end of a supervisor's connection. Both take a few
/// milliseconds on a machine that is not busy.
const SETTLE: Duration = Duration::from_secs(2);
/// The pause between the first and the second check. It doubles after each check.
const SETTLE_STEP: Duration = Duration::from_millis(10);

/// The socket tables in `/proc/PID/net` that must be empty in an unused namespace. They have a heading, and a line for
/// each socket. A kernel has no table for a protocol that it does not support.
const EMPTY: [&str; 13] = [
    "tcp", "tcp6", "udp", "udp6", "udplite", "udplite6", "raw", "raw6", "icmp", "icmp6", "packet", "sctp/eps", "mptcp",
];

/// The socket tables that every kernel has. A missing one is an error, and not a sign of an unsupported protocol.
const SURE: [&str; 2] = ["tcp", "udp"];

/// The socket tables that are slow to read. For these, the kernel walks the connections of the whole machine, in up to
/// half a million buckets. Each takes 5 ms, while all other tables together take 0.3 ms. They are skipped if [`Counts`]
/// shows that they must be empty.
const LARGE: [&str; 2] = ["tcp", "tcp6"];

/// Identifies a process by its pid and its start time, because pids are reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pid: u32,
    /// When it started, in the kernel's ticks since the boot.
    started: u64,
}

/// The number of all sockets in a namespace, and the number of its Unix sockets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sockets {
    used: u64,
    unix: u64,
}

impl Sockets {
    /// Whether the socket counts are no higher than `own`, the counts of the idle namespace.
    pub(super) fn is_within(self, own: Self) -> bool {
        self.used <= own.used && self.unix <= own.unix
    }
}

impl Process {
    /// A process that does not exist.
    pub(super) const NONE: Self = Self { pid: 0, started: 0 };

    /// Identifies the process that currently has this pid. Does blocking I/O.
    pub(super) fn of(pid: u32) -> io::Result<Self> {
        Ok(Self { pid, started: started(&directory(pid))? })
    }

    /// Whether the process is still running. Does blocking I/O.
    pub(super) fn lives(self) -> bool {
        started(&directory(self.pid)).is_ok_and(|started| started == self.started)
    }

    /// Polls the socket counts of the process's namespace, and returns them once `enough` accepts them or the wait for
    /// closed sockets to disappear times out. Fails like [`sockets`](Self::sockets).
    pub(super) async fn settled(self, enough: impl Fn(&Sockets) -> bool) -> io::Result<Sockets> {
        let until = Instant::now() + SETTLE;
        let mut pause = SETTLE_STEP;
        loop {
            let found = blocking(move || self.sockets()).await;
            let gone = found.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
            if gone || found.as_ref().is_ok_and(&enough) || Instant::now() >= until {
                return found;
            }
            sleep(pause).await;
            pause *= 2;
        }
    }

    /// Counts the sockets in the process's namespace. Fails if the socket tables cannot be read, or if they show
    /// sockets other than those of a supervisor and of the Engine. Does blocking I/O.
    fn sockets(self) -> io::Result<Sockets> {
        let net = directory(self.pid).join("net");
        if is_routed(&net)? {
            return Err(io::Error::other("the namespace is still routed to a worker"));
        }
        let sockets = sockets(&net)?;
        // Check that the process is still alive, which proves that the socket tables just read were its own.
        if self.lives() { Ok(sockets) } else { Err(io::ErrorKind::NotFound.into()) }
    }
}

fn directory(pid: u32) -> PathBuf {
    PathBuf::from(format!("/proc/{pid}"))
}

/// Reads a process's start time, which is the 22nd field of `/proc/PID/stat`. Fields are located from the end of the
/// process name, because the name can contain anything.
fn started(process: &Path) -> io::Result<u64> {
    let stat = fs::read_to_string(process.join("stat"))?;
    let mut fields = stat.rsplit(')').next().unwrap_or_default().split_ascii_whitespace();
    // A process that has ended has no namespaces, even if its parent has not reaped it yet.
    if matches!(fields.next(), None | Some("Z" | "X")) {
        return Err(io::ErrorKind::NotFound.into());
    }
    fields.nth(18).and_then(|field| field.parse().ok()).ok_or_else(|| invalid("stat"))
}

fn sockets(net: &Path) -> io::Result<Sockets> {
    // Read the counters first. No process in the namespace can open a socket, so the numbers can only fall afterwards.
    // The slow TCP tables are read only if the cheap tables do not account for every counted socket.
    let counts = Counts::read(net)?;
    let unix = fs::read_to_string(net.join("unix"))?;
    // Refuse a namespace with a leftover abstract Unix socket, whose name would stay occupied for the next container.
    if unix.lines().skip(1).any(|line| line.split_ascii_whitespace().nth(7).is_some_and(|path| path.starts_with('@'))) {
        return Err(io::Error::other("there is an abstract local socket"));
    }
    let unix = unix.lines().skip(1).count() as u64;
    let no_tcp = counts.tcp == 0 && counts.used <= unix + netlink(net)?;
    for table in EMPTY.into_iter().filter(|table| !(no_tcp && LARGE.contains(table))) {
        match fs::read_to_string(net.join(table)) {
            Ok(lines) if lines.lines().count() <= 1 => {}
            Ok(_) => return Err(io::Error::other(format!("there are sockets in {table}"))),
            Err(error) if error.kind() == io::ErrorKind::NotFound && !SURE.contains(&table) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Sockets { used: counts.used, unix })
}

/// The socket counters that the kernel can report without walking a table.
struct Counts {
    /// The number of sockets of every kind, including kinds without a table. It covers all TCP sockets that hold a
    /// port, except those in `TIME_WAIT`. A connection that was not accepted yet is counted through its listener, which
    /// it keeps open.
    used: u64,
    /// The TCP sockets that hold a port, including those in `TIME_WAIT`.
    tcp: u64,
}

impl Counts {
    fn read(net: &Path) -> io::Result<Self> {
        let sockstat = fs::read_to_string(net.join("sockstat"))?;
        // A kernel without IPv6 has no such file.
        let sockstat6 = unless_missing(fs::read_to_string(net.join("sockstat6")))?.unwrap_or_default();
        let known = |count: Option<u64>| count.ok_or_else(|| invalid("sockstat"));
        let used = known(count(&sockstat, "sockets:", "used"))?;
        let tcp = known(count(&sockstat, "TCP:", "inuse"))? + known(count(&sockstat, "TCP:", "tw"))?;
        let tcp6 = if sockstat6.is_empty() { 0 } else { known(count(&sockstat6, "TCP6:", "inuse"))? };
        Ok(Self { used, tcp: tcp + tcp6 })
    }
}

/// The number after a name, in lines such as `TCP: inuse 0 orphan 0 tw 0`.
fn count(text: &str, line: &str, name: &str) -> Option<u64> {
    let mut words = text.lines().find_map(|text| text.strip_prefix(line))?.split_ascii_whitespace();
    words.find(|word| *word == name)?;
    words.next()?.parse().ok()
}

/// Counts the netlink sockets that belong to processes. The Engine keeps one in each namespace that it creates. The
/// kernel's own netlink sockets have the port id 0, and are not counted as used.
fn netlink(net: &Path) -> io::Result<u64> {
    let table = fs::read_to_string(net.join("netlink"))?;
    let ports = table.lines().skip(1).filter_map(|line| line.split_ascii_whitespace().nth(2));
    Ok(ports.filter(|port| *port != "0").count() as u64)
}

fn invalid(file: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{file} has an unknown format"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADING: &str = "  sl  local_address rem_address   st\n";
    const UNIX: &str = "Num       RefCount Protocol Flags    Type St Inode Path\n";

    const NETLINK: &str = "sk               Eth Pid        Groups   Rmem\n0000000054 0   0          00000000 0\n";

    /// Mimics the kernel's tables for an idle holder: both ends of the supervisor's connection, and the Engine's
    /// netlink socket.
    fn idle() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for table in ["tcp", "tcp6", "udp", "raw", "icmp"] {
            fs::write(dir.path().join(table), HEADING).unwrap();
        }
        let unix = format!("{UNIX}0: 3 0 0 0001 03 17\n0: 3 0 0 0001 03 18 /proc/self/fd/9/sock\n");
        fs::write(dir.path().join("unix"), unix).unwrap();
        fs::write(dir.path().join("netlink"), format!("{NETLINK}000000007b 0   25902      00000000 0\n")).unwrap();
        count_used(dir.path(), 3, "TCP: inuse 0 orphan 4 tw 0", "TCP6: inuse 0");
        dir
    }

    fn count_used(net: &Path, used: u64, tcp: &str, tcp6: &str) {
        fs::write(net.join("sockstat"), format!("sockets: used {used}\n{tcp} alloc 8 mem 0\nUDP: inuse 0\n")).unwrap();
        fs::write(net.join("sockstat6"), format!("{tcp6}\nUDP6: inuse 0\n")).unwrap();
    }

    #[test]
    fn a_socket_in_any_table_is_found() {
        let dir = idle();
        let own = sockets(dir.path()).unwrap();
        assert_eq!(own, Sockets { used: 3, unix: 2 });
        for table in ["udp6", "udplite", "raw6", "icmp6", "packet"] {
            let dir = idle();
            fs::write(dir.path().join(table), format!("{HEADING}0: 0100007F:0050 00000000:0000 07\n")).unwrap();
            assert!(sockets(dir.path()).is_err(), "{table}");
        }
    }

    #[test]
    fn the_large_tables_are_read_if_a_count_is_not_explained() {
        let none = ("TCP: inuse 0 orphan 0 tw 0", "TCP6: inuse 0");
        let one = "TCP: inuse 1 orphan 0 tw 0";
        // TIME_WAIT belongs to no process any more and is not among those that are used.
        let waiting = "TCP: inuse 0 orphan 0 tw 1";
        for (used, tcp, tcp6) in
            [(3, one, none.1), (3, waiting, none.1), (3, none.0, "TCP6: inuse 1"), (4, none.0, none.1)]
        {
            for table in LARGE {
                let dir = idle();
                fs::write(dir.path().join(table), format!("{HEADING}0: 0100007F:0050 00000000:0000 06\n")).unwrap();
                assert!(sockets(dir.path()).is_ok(), "{table} is not read while the counts say that it is empty");
                count_used(dir.path(), used, tcp, tcp6);
                assert!(sockets(dir.path()).is_err(), "{used} {tcp} {tcp6}: {table}");
                // The counts alone decide nothing: they are compared with those of the holder when it was new.
                fs::write(dir.path().join(table), HEADING).unwrap();
                assert_eq!(sockets(dir.path()).unwrap(), Sockets { used, unix: 2 });
            }
        }
    }

    /// Tests the real kernel: every socket in the tables of this test's namespace also shows in the counters.
    #[test]
    fn the_kernel_counts_what_it_lists() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let counts = Counts::read(Path::new("/proc/self/net")).unwrap();
        assert!(counts.used > 0 && counts.tcp > 0);
        drop(listener);
    }

    #[test]
    fn only_additional_sockets_count() {
        let own = Sockets { used: 3, unix: 2 };
        assert!(own.is_within(own) && Sockets { used: 1, unix: 0 }.is_within(own));
        assert!(!Sockets { used: 4, unix: 2 }.is_within(own) && !Sockets { used: 3, unix: 3 }.is_within(own));
    }

    #[test]
    fn abstract_names_and_unreadable_tables_are_errors() {
        let dir = idle();
        fs::write(dir.path().join("unix"), format!("{UNIX}0: 2 0 10000 0001 01 17 @name\n")).unwrap();
        assert!(sockets(dir.path()).is_err());
        for missing in ["udp", "unix", "netlink", "sockstat"] {
            let dir = idle();
            fs::remove_file(dir.path().join(missing)).unwrap();
            assert!(sockets(dir.path()).is_err(), "{missing}");
        }
        let dir = idle();
        count_used(dir.path(), 4, "TCP: inuse 0 orphan 0 tw 0", "TCP6: inuse 0");
        fs::remove_file(dir.path().join("tcp")).unwrap();
        assert!(sockets(dir.path()).is_err(), "what must be read and cannot be");
        let dir = idle();
        fs::write(dir.path().join("sockstat"), "another form").unwrap();
        assert!(sockets(dir.path()).is_err());
    }

    #[test]
    fn a_process_differs_from_a_later_one_of_its_number() {
        let own = Process::of(std::process::id()).unwrap();
        assert!(own.lives() && own.sockets().is_err(), "the test's own namespace has sockets");
        assert!(!Process { started: own.started + 1, ..own }.lives());
        let dir = tempfile::tempdir().unwrap();
        let stat = |state: &str| format!("12 (a ) (b) {state} 1 1 1 0 -1 4 1 2 3 4 5 6 7 8 20 0 1 0 777 9 9\n");
        fs::write(dir.path().join("stat"), stat("S")).unwrap();
        assert_eq!(started(dir.path()).unwrap(), 777);
        fs::write(dir.path().join("stat"), stat("Z")).unwrap();
        assert!(started(dir.path()).is_err());
    }
}
