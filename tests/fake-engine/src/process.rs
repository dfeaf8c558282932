//! The process of a container.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use longshore_engine::{CommandSpec, EngineError};
use longshore_protocol::output::Stream;
use longshore_protocol::process::watch;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::files::{Files, lock};
use crate::run::Run;

pub(crate) const TERM: u8 = 15;
pub(crate) const KILL: u8 = 9;

pub(crate) const PROGRAMS: [&str; 21] = [
    ":", "[", "await", "cat", "echo", "env", "exit", "false", "grep", "head", "kill", "mkdir", "oom", "printf", "pwd",
    "rm", "seq", "sleep", "test", "true", "work",
];

/// How a process ended.
pub(crate) enum Ended {
    Exited(u8),
    Signaled(u8),
}

/// Why a script stops before its end.
pub(crate) enum Stop {
    Exit(u8),
    Signal(u8),
    OomKilled,
}

/// One container's process.
pub(crate) struct Process {
    pub(crate) argv: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) dir: String,
    pub(crate) files: Arc<Mutex<Files>>,
    pub(crate) run: Arc<Run>,
    pub(crate) term: watch::Receiver<bool>,
    pub(crate) flags: watch::Receiver<BTreeSet<String>>,
    /// Whether the process is PID 1. Unhandled signals do not end PID 1, except SIGKILL from outside the container.
    pub(crate) init: bool,
    pub(crate) trap: Option<String>,
    /// Whether the script has ever set a trap, which determines the effect of SIGTERM.
    pub(crate) trapped: Arc<AtomicBool>,
    /// When the background commands end.
    pub(crate) background: Option<Instant>,
    pub(crate) last: u8,
}

/// Where an output stream of a command goes.
#[derive(Clone)]
pub(crate) enum Sink {
    Stream(Stream),
    File(String),
}

impl Process {
    pub(crate) fn new(
        command: &CommandSpec,
        init: bool,
        files: Arc<Mutex<Files>>,
        run: Arc<Run>,
        flags: watch::Receiver<BTreeSet<String>>,
    ) -> Result<Self, EngineError> {
        let program = command.argv.first().map_or("", String::as_str);
        let base = program.strip_prefix("/bin/").unwrap_or(program);
        if !matches!(base, "sh" | "bash") && !PROGRAMS.contains(&base) {
            let directory = lock(&files).get(&Files::resolve("", program)).is_some();
            let (words, exit) =
                if directory { ("permission denied", 126) } else { ("executable file not found in $PATH", 127) };
            return Err(EngineError::CannotStart { reason: format!("exec: \"{program}\": {words}"), exit: Some(exit) });
        }
        let dir = Files::resolve("", command.workdir.as_deref().unwrap_or("/"));
        lock(&files).make_dirs(&dir);
        let image = [("PATH", "/usr/bin:/bin"), ("HOME", "/root")];
        let image = image.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let secrets = command.provided.secrets.iter().filter(|secret| secret.file.is_none());
        let secrets = secrets.map(|secret| (secret.name.clone(), secret.value.clone()));
        let env = image.chain(command.env.iter().cloned()).chain(secrets).collect();
        let argv = command.argv.clone();
        let term = run.term.subscribe();
        let trapped = Arc::default();
        Ok(Self { argv, env, dir, files, run, term, flags, init, trap: None, trapped, background: None, last: 0 })
    }

    /// After `trap '' TERM`, its children ignore TERM as well.
    pub(crate) fn ignores_term(&self) -> bool {
        self.trap.as_deref() == Some("")
    }

    pub(crate) fn is_init(&self) -> bool {
        self.init
    }

    /// Runs the process to its end. Returns how it ended, and whether the OOM killer ended it.
    pub(crate) async fn run(mut self) -> (Ended, bool) {
        let kill = self.run.kill.clone();
        let mut term = self.term.clone();
        let trapped = Arc::clone(&self.trapped);
        let init = self.init;
        let terminated = async move {
            // The channel cannot be closed, because the `Run` holds the sender.
            let _ = term.wait_for(|term| *term).await;
            if init || trapped.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
        };
        let stop = tokio::select! {
            biased;
            () = kill.cancelled() => Stop::Signal(KILL),
            () = terminated => Stop::Signal(TERM),
            stop = self.run_argv() => stop,
        };
        match stop {
            Stop::Exit(code) => (Ended::Exited(code), false),
            Stop::Signal(signal) => (Ended::Signaled(signal), false),
            Stop::OomKilled => (Ended::Signaled(KILL), true),
        }
    }
}
