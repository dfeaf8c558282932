//! Starts a step's `dockerd`, with the images of an earlier step if the step has a cache for them.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use longshore_supervisor::docker_api::DATA_DIR;
use longshore_supervisor::network::is_routed;
use longshore_supervisor::wire::PROXY_PORT;

use super::paths::STEP_ROOT;
use crate::mounts;
use crate::sys::{self, Reaped};

const SOCKET: &str = "/.dockerd.sock";
const LOG: &str = "/.dockerd.log";

/// The pause between two looks for the daemon's socket.
const PAUSE: Duration = Duration::from_millis(20);

/// How much of its log a client gets from a daemon that has ended.
const LAST_LINES: usize = 8;

pub(super) struct Daemon {
    argv: Vec<String>,
    /// Positioned after what has been passed on.
    log: File,
    state: State,
    /// The lock on the data directory in a cache.
    slot: Option<File>,
}

enum State {
    Unused,
    Running(u32),
    Failed(String),
}

impl Daemon {
    pub(super) fn new(argv: Vec<String>) -> io::Result<Self> {
        File::create(LOG)?;
        Ok(Self { argv, log: File::open(LOG)?, state: State::Unused, slot: None })
    }

    /// Reaps all children, and copies the daemon's output to the container's log.
    pub(super) fn watch(&mut self) {
        while let Reaped::Child { pid, status, .. } = sys::reap() {
            if matches!(self.state, State::Running(own) if own == pid) {
                let log = fs::read_to_string(LOG).unwrap_or_default();
                // A usage text or a stack trace is indented, and would hide the reason.
                let lines: Vec<_> = log.lines().filter(|line| line.starts_with(char::is_alphanumeric)).collect();
                let last = &lines[lines.len().saturating_sub(LAST_LINES)..];
                self.state = State::Failed(format!("dockerd has exited with {}: {}", status.code(), last.join("\n")));
            }
        }
        let _ = io::copy(&mut self.log, &mut io::stderr()); // the Engine works without a log
    }

    pub(super) fn ensure_started(&mut self) -> io::Result<()> {
        if matches!(self.state, State::Unused)
            && let Err(error) = self.start()
        {
            self.state = State::Failed(format!("dockerd cannot be started: {error}"));
        }
        if let State::Failed(reason) = &self.state { Err(io::Error::other(reason.clone())) } else { Ok(()) }
    }

    fn start(&mut self) -> io::Result<()> {
        let cache = PathBuf::from(format!("{STEP_ROOT}{DATA_DIR}"));
        if mounts::is_mount_point(&mounts::read(), &cache) {
            self.slot = Some(take_slot(&cache)?);
            forget_earlier_step()?;
        }
        let (program, arguments) = self.argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let log = File::options().append(true).open(LOG)?;
        let mut command = Command::new(program);
        command.args(arguments).arg(format!("--host=unix://{SOCKET}"));
        // On a host that cannot route, images are pulled through the step's proxy.
        if !is_routed(Path::new("/proc/self/net"))? && TcpStream::connect((Ipv4Addr::LOCALHOST, PROXY_PORT)).is_ok() {
            command.envs(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name, format!("http://127.0.0.1:{PROXY_PORT}"))));
        }
        self.state = State::Running(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?.id());
        while matches!(self.state, State::Running(_)) && !call("GET /_ping") {
            sleep(PAUSE);
            self.watch();
        }
        if matches!(self.state, State::Running(_)) && !call("POST /containers/prune") {
            return Err(io::Error::other("the containers of an earlier step cannot be removed"));
        }
        Ok(())
    }
}

pub(super) fn connect() -> io::Result<UnixStream> {
    UnixStream::connect(SOCKET)
}

/// Returns whether a request without a body has succeeded.
fn call(method_and_path: &str) -> bool {
    let response = connect().and_then(|mut engine| {
        write!(engine, "{method_and_path} HTTP/1.0\r\n\r\n")?;
        io::read_to_string(engine)
    });
    response.is_ok_and(|response| response.split(' ').nth(1) == Some("200"))
}

/// Two Engines cannot share their data, so each locks and mounts the first free directory of the cache.
fn take_slot(cache: &Path) -> io::Result<File> {
    let mut number = 0_u32;
    loop {
        let path = cache.join(format!("engine-{number}"));
        fs::create_dir_all(&path)?;
        let slot = File::open(&path)?;
        match slot.try_lock() {
            Ok(()) => return mounts::attach(mounts::clone(&path)?, Path::new(DATA_DIR)).map(|()| slot),
            Err(fs::TryLockError::WouldBlock) => number += 1,
            Err(fs::TryLockError::Error(error)) => return Err(error),
        }
    }
}

/// Only images and the build cache may reach the next step.
fn forget_earlier_step() -> io::Result<()> {
    let data = Path::new(DATA_DIR);
    ["volumes", "network", "swarm"]
        .iter()
        .map(|it| data.join(it))
        .filter(|it| it.exists())
        .try_for_each(fs::remove_dir_all)?;
    // Only the daemon can free a container's layer. Without its restart policy, the container does not run before that.
    for container in fs::read_dir(data.join("containers")).into_iter().flatten() {
        fs::write(container?.path().join("hostconfig.json"), r#"{"NetworkMode":"none"}"#)?;
    }
    Ok(())
}
