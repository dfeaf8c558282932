//! One `longshore` process: start it, read its output, signal and kill it.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::binary;
use crate::wait::{PATIENCE, within_patience};

/// A running `longshore`. It is killed when this is dropped; its output is printed if the test panics.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    output: Arc<Mutex<Vec<String>>>,
    /// How many lines `output` has.
    lines: watch::Receiver<usize>,
}

impl Process {
    /// Starts `longshore ARGS`. `name` is for messages.
    pub fn start(name: &str, args: &[String]) -> Self {
        Self::start_with(name, args, &[], &[])
    }

    /// Like `start`, but with extra environment variables, and behind a `launcher` such as `nsenter`, which may be empty.
    pub fn start_with(name: &str, args: &[String], env: &[(String, String)], launcher: &[String]) -> Self {
        Self::start_program(binary::longshore(), name, args, env, launcher)
    }

    /// Like `start_with`, but runs the given build of `longshore`, such as an earlier release.
    pub fn start_program(
        program: &Path,
        name: &str,
        args: &[String],
        env: &[(String, String)],
        launcher: &[String],
    ) -> Self {
        let mut child = command_of(program, launcher)
            .args(args)
            .envs(env.iter().cloned())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap_or_else(|e| panic!("{name}: {e}"));
        let output = Arc::new(Mutex::new(Vec::new()));
        let (count, lines) = watch::channel(0);
        let count = Arc::new(count);
        // Both tasks end with the process's streams.
        collect_lines(child.stdout.take().expect("piped above"), output.clone(), count.clone());
        collect_lines(child.stderr.take().expect("piped above"), output.clone(), count);
        Self { name: name.to_owned(), child, output, lines }
    }

    /// Waits until the process prints a line with this text, and returns that line.
    pub async fn prints(&mut self, text: &str) -> String {
        let line = async {
            loop {
                // Marked as seen before the search, so that a line that comes in between wakes us.
                self.lines.borrow_and_update();
                if let Some(line) = self.output().into_iter().find(|line| line.contains(text)) {
                    return Some(line);
                }
                if self.lines.changed().await.is_err() {
                    return self.output().into_iter().find(|line| line.contains(text));
                }
            }
        };
        match within_patience(line).await {
            Some(Some(line)) => line,
            Some(None) => panic!("{} ended without printing {text:?}:\n{}", self.name, self.output().join("\n")),
            None => panic!("{} does not print {text:?}:\n{}", self.name, self.output().join("\n")),
        }
    }

    /// All lines that the process has printed, on both streams.
    pub fn output(&self) -> Vec<String> {
        self.output.lock().expect("no panic while it is held").clone()
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id().expect("still running")
    }

    /// Sends the process a signal, `STOP` for example.
    pub async fn signal(&self, signal: &str) {
        let pid = self.pid().to_string();
        let status = Command::new("kill").args(["-s", signal, &pid]).status().await.expect("kill is there");
        assert!(status.success(), "kill -s {signal} {pid}");
    }

    /// Sends SIGKILL and waits until the process is gone.
    pub async fn kill(mut self) {
        self.child.kill().await.expect("a child of ours can be killed");
    }

    /// Waits until the process exits by itself. Returns its exit code and its output.
    pub async fn exits(self) -> (i32, Vec<String>) {
        self.exits_within(PATIENCE).await
    }

    /// Like `exits`, but for a process that takes longer than [`PATIENCE`].
    pub async fn exits_within(mut self, patience: Duration) -> (i32, Vec<String>) {
        let end = async {
            let status = self.child.wait().await.expect("a child");
            // Wait until both output streams have been read to the end.
            while self.lines.changed().await.is_ok() {}
            status
        };
        let Ok(status) = tokio::time::timeout(patience, end).await else {
            panic!("{} does not exit:\n{}", self.name, self.output().join("\n"));
        };
        let code = status.code().unwrap_or_else(|| panic!("{}: {status}", self.name));
        (code, self.output())
    }

    /// Sends SIGTERM and waits until it exits. Returns its output.
    pub async fn terminate(self) -> Vec<String> {
        self.signal("TERM").await;
        let name = self.name.clone();
        let (code, output) = self.exits().await;
        assert_eq!(code, 0, "{name}:\n{}", output.join("\n"));
        output
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("---- output of {}:\n{}", self.name, self.output().join("\n"));
        }
    }
}

/// `nobody`
const ORDINARY_USER: u32 = 65_534;

/// A launcher that runs its command as an ordinary user who may use the Engine at this address, and owns `home`.
pub fn as_ordinary_user(engine: &str, home: &Path) -> Vec<String> {
    std::fs::create_dir_all(home).expect("writable");
    std::os::unix::fs::chown(home, Some(ORDINARY_USER), Some(ORDINARY_USER)).expect("this process is root");
    let is_open = |path: &Path| path.metadata().is_ok_and(|about| about.mode() & 0o001 != 0);
    let closed = home.ancestors().skip(1).chain(binary::longshore().ancestors()).find(|path| !is_open(path));
    assert!(closed.is_none(), "an ordinary user cannot enter {closed:?}: set CARGO_TARGET_DIR to a public directory");
    let group = std::fs::metadata(engine.trim_start_matches("unix://")).expect("a socket").gid();
    let ids = format!("setpriv --reuid={ORDINARY_USER} --regid={ORDINARY_USER} --groups={group} env");
    let directories = ["HOME", "TMPDIR"].map(|name| format!("{name}={}", home.display()));
    ids.split(' ').map(str::to_owned).chain(directories).collect()
}

/// A command for `longshore` that ignores the settings of the user who runs the tests. A `launcher` must exec its
/// command, so that the process id is longshore's own.
pub fn command(launcher: &[String]) -> Command {
    command_of(binary::longshore(), launcher)
}

fn command_of(program: &Path, launcher: &[String]) -> Command {
    let mut command = Command::new(launcher.first().map_or_else(|| program.into(), OsString::from));
    if let [_, arguments @ ..] = launcher {
        command.args(arguments).arg(program);
    }
    // Every flag can also be set by an environment variable. Remove those variables, so that only the test's arguments
    // count. Keep LONGSHORE_SERVICES, which scripts/services.sh uses to find the processes of a killed test.
    let is_flag = |name: &OsStr| name.as_bytes().starts_with(b"LONGSHORE_") && name != "LONGSHORE_SERVICES";
    // No test may reach the S3 account of whoever runs it.
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_flag(name) || name.as_bytes().starts_with(b"AWS_")) {
        command.env_remove(name);
    }
    command.env("LONGSHORE_LOG", "info");
    command
}

fn collect_lines(
    stream: impl AsyncRead + Unpin + Send + 'static,
    output: Arc<Mutex<Vec<String>>>,
    count: Arc<watch::Sender<usize>>,
) {
    tokio::spawn(async move {
        let mut lines = BufReader::new(stream).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            output.lock().expect("no panic while it is held").push(line);
            count.send_modify(|lines| *lines += 1);
        }
    });
}
