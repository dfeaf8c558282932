//! The headings under which `--help` lists commands and flags.

pub(super) struct CommandGroup {
    pub(super) heading: &'static str,
    pub(super) commands: &'static [&'static str],
}

pub(super) struct FlagGroup {
    pub(super) heading: &'static str,
    /// The commands or subcommands that have this group. An empty list stands for all commands.
    commands: &'static [&'static str],
    /// The long names of the flags. A command need not have them all.
    flags: &'static [&'static str],
}

impl FlagGroup {
    pub(super) fn contains(&self, command: &str, flag: &str) -> bool {
        (self.commands.is_empty() || self.commands.contains(&command)) && self.flags.contains(&flag)
    }
}

/// INVARIANT: every command is in one group. `--help` would not list any other command.
pub(super) const COMMANDS: &[CommandGroup] = &[
    CommandGroup { heading: "Start work", commands: &["init", "run", "batch", "submit", "plan", "up"] },
    CommandGroup {
        heading: "Look at runs",
        commands: &["ls", "show", "watch", "logs", "why", "results", "get", "debug"],
    },
    CommandGroup { heading: "Change a run", commands: &["retry", "repeat", "approve", "cancel", "pin", "unpin"] },
    CommandGroup {
        heading: "Repositories and sandboxes",
        commands: &["repo", "secret", "webhook", "sandbox", "docker", "images"],
    },
    CommandGroup {
        heading: "Operate a fleet",
        commands: &["coordinator", "worker", "workers", "drain", "token", "policy", "audit", "health"],
    },
    CommandGroup { heading: "Stored data", commands: &["snapshots", "gc", "backup", "restore", "replay"] },
    CommandGroup { heading: "Set up", commands: &["login", "logout", "doctor", "completion", "schema"] },
];

/// A flag belongs to the first group that contains it. Other flags stay under "Options".
pub(super) const FLAGS: &[FlagGroup] = &[
    FlagGroup { heading: "The data file", commands: &["batch"], flags: &["key", "samples", "columns", "entries"] },
    FlagGroup {
        heading: "Which rows run",
        commands: &["batch", "run", "submit", "plan"],
        flags: &["limit", "rows", "row", "repeat", "parallel"],
    },
    FlagGroup { heading: "Scores", commands: &["batch"], flags: &["min-passed", "retry", "cache", "by"] },
    FlagGroup {
        heading: "The container",
        commands: &["batch", "create"],
        flags: &[
            "image",
            "source",
            "prepare",
            "env",
            "secret",
            "outputs",
            "workdir",
            "user",
            "fresh",
            "cache",
            "dataset",
            "entrypoint",
        ],
    },
    FlagGroup {
        heading: "Limits and network",
        commands: &["batch", "create"],
        flags: &["timeout", "memory", "cpus", "disk", "gpus", "shm", "network", "allow-host"],
    },
    FlagGroup {
        heading: "Services and builds",
        commands: &["create"],
        flags: &["docker", "docker-image", "service", "dockerfile", "compose", "main", "project", "set", "save-as"],
    },
    FlagGroup {
        heading: "Filters",
        commands: &["ls"],
        flags: &["state", "name", "repo", "branch", "author", "label", "sandboxes"],
    },
    FlagGroup {
        heading: "The Git host",
        commands: &["add"],
        flags: &["forge-token", "app-id", "app-key", "forge", "poll", "no-webhook"],
    },
    FlagGroup {
        heading: "Actions workflows",
        commands: &["add"],
        flags: &["runners", "warm-for-forks", "docker-for-forks"],
    },
    FlagGroup {
        heading: "Addresses",
        commands: &["coordinator", "worker"],
        flags: &["amqp", "prefix", "lease", "listen", "advertise", "coordinator", "metrics", "public-url"],
    },
    FlagGroup {
        heading: "Access",
        commands: &["coordinator"],
        flags: &["token", "tokens", "strict-workers", "tls-cert", "tls-key", "limit", "secrets-key"],
    },
    FlagGroup {
        heading: "Storage",
        commands: &["coordinator", "worker"],
        flags: &[
            "state",
            "database",
            "blobs",
            "s3-for-workers",
            "repository-bytes",
            "spool",
            "sources",
            "disk-high",
            "disk-low",
            "outputs-bytes-max",
        ],
    },
    FlagGroup {
        heading: "Containers",
        commands: &["worker"],
        flags: &["parked", "parked-for", "failed-for", "orphan", "direct"],
    },
    FlagGroup {
        heading: "Sandboxes",
        commands: &[],
        flags: &[
            "sandbox-pool",
            "sandbox-image",
            "sandbox-memory",
            "sandbox-overcommit",
            "sandbox-spares",
            "sandbox-history",
            "sandbox-domain",
        ],
    },
    FlagGroup {
        heading: "This machine",
        commands: &["run", "batch", "retry", "up", "worker"],
        flags: &[
            "slots",
            "docker",
            "host-memory",
            "host-cpus",
            "host-gpus",
            "gpus",
            "host-dataset",
            "dataset",
            "secrets-file",
            "approve",
        ],
    },
    FlagGroup {
        heading: "What steps may do on this machine",
        commands: &[],
        flags: &[
            "allow-privileged",
            "default-limits",
            "max-limits",
            "memory-headroom",
            "network-allow",
            "network-deny",
            "runtime",
        ],
    },
    FlagGroup {
        heading: "Images on this machine",
        commands: &[],
        flags: &["pull", "ca-cert", "snapshots", "registry"],
    },
    FlagGroup {
        heading: "Cleanup",
        commands: &[],
        flags: &["keep", "keep-sandboxes", "keep-bytes", "keep-uploads", "keep-queues"],
    },
    FlagGroup { heading: "The fleet", commands: &[], flags: &["coordinator", "token", "pool"] },
];
