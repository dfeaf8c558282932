//! The Linux capabilities that root has in a container.

/// All capabilities, in the order of the kernel's numbers.
const NAMES: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE \
    NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE \
    SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL \
    SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE";

/// Names and numbers of Linux capabilities. They are unrelated to a worker's [`Capability`](crate::capabilities).
pub struct LinuxCapabilities;

impl LinuxCapabilities {
    /// The capabilities that a build needs as root in its own container: to unpack files, to own them, to switch users,
    /// and to end what it started. All others are dropped.
    pub const GRANTED: [&str; 11] = [
        "AUDIT_WRITE",      // su and sudo by root log a session, or fail
        "CHOWN",            // unpack archives, `make install`
        "DAC_OVERRIDE",     // root reads and writes what others own, as builds expect
        "FOWNER",           // chmod and utime on what others own
        "FSETID",           // keep setuid bits when such a file is written
        "KILL",             // end processes of other users in the container, as the supervisor does
        "NET_BIND_SERVICE", // tests that serve on a port below 1024
        "SETFCAP",          // packages whose files carry capabilities, which give nothing here
        "SETGID",           // switch users: package managers, test suites
        "SETUID",           // switch users; the supervisor uses it and SETGID to become the step's user
        "SYS_CHROOT",       // chroot: package managers, sshd's tests
    ];

    /// Docker takes a name in any letter case, with or without its prefix. Returns it in capitals, without the prefix.
    pub fn plain(name: &str) -> String {
        let name = name.to_uppercase();
        name.strip_prefix("CAP_").unwrap_or(&name).to_owned()
    }

    /// The kernel's number for a [plain](Self::plain) name.
    pub fn number(name: &str) -> Option<usize> {
        NAMES.split(' ').position(|known| known == name)
    }

    /// The [granted](Self::GRANTED) capabilities that are not in `dropped`, with one bit for each number.
    pub fn mask_without(dropped: &[String]) -> u64 {
        let kept = Self::GRANTED.into_iter().filter(|name| dropped.iter().all(|it| it != name));
        kept.filter_map(Self::number).map(|number| 1 << number).sum()
    }
}
