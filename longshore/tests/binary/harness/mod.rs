//! Runs the binary with a state directory of its own.

mod daemon;
pub mod engine_proxy;

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, ExitStatus, Output, Stdio};

use longshore_engine::ContainerName;
use longshore_engine::prelude::*;
use longshore_test_kit::services;
use longshore_worker_docker::DockerEngine;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

pub use self::daemon::Daemon;

/// Every Engine of the tests has this image.
pub const BUSYBOX: &str = "longshore-test/busybox:latest";

/// A working directory with its own state directory.
pub struct Sandbox {
    dir: tempfile::TempDir,
}

/// A running `longshore`, and what it has printed so far.
pub struct Process {
    pub child: Child,
    lines: BufReader<ChildStdout>,
    pub printed: String,
}

impl Sandbox {
    pub fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn state(&self) -> PathBuf {
        self.path("state")
    }

    /// Writes a file and returns its path.
    pub fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        path
    }

    /// A command that runs the binary without a Docker Engine, a fleet or the developer's own settings.
    pub fn longshore(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_longshore"));
        for (name, _) in std::env::vars() {
            if name.starts_with("LONGSHORE_") || name.starts_with("DOCKER_") {
                command.env_remove(name);
            }
        }
        command.env("LONGSHORE_STATE", self.state()).env("DOCKER_HOST", "unix:///nonexistent/docker.sock");
        command.env("DOCKER_CONFIG", self.path("docker"));
        command.env("NO_COLOR", "1").stdin(Stdio::null()).current_dir(self.dir.path()).args(args);
        command
    }

    /// A command that runs the binary against the first test Docker Engine.
    pub fn with_docker(&self, args: &[&str]) -> Command {
        let mut command = self.longshore(args);
        command.env("DOCKER_HOST", services::env("LONGSHORE_TEST_DOCKER_1"));
        command
    }

    /// The steps' containers of this state directory.
    pub fn containers(&self) -> Vec<ContainerName> {
        let id = std::fs::read_to_string(self.state().join("id")).unwrap();
        let ours = format!("e{id}-");
        let all = on_engine(async |engine| engine.containers().await.unwrap());
        all.into_iter().filter(|container| container.owner().as_str().starts_with(&ours)).collect()
    }

    /// The first Engine's raw response to a GET request.
    pub fn ask_engine(path: &str) -> String {
        longshore_test_kit::engine::ask(&services::env("LONGSHORE_TEST_DOCKER_1"), path)
    }

    /// All containers of this state directory, those of its workers included.
    pub fn all_containers(&self) -> Vec<String> {
        let ours = format!("/longshore.e{}-", std::fs::read_to_string(self.state().join("id")).unwrap());
        let listed = Self::ask_engine("/containers/json?all=1");
        listed.split('"').filter(|text| text.starts_with(&ours)).map(|name| name[1..].to_owned()).collect()
    }

    /// The ephemeral snapshots of this state directory.
    pub fn snapshots(&self) -> Vec<String> {
        let id = std::fs::read_to_string(self.state().join("id")).unwrap();
        let ours = format!("longshore/e{id}-");
        let all = on_engine(async |engine| engine.snapshots().await.unwrap());
        all.into_iter().map(|snapshot| snapshot.0).filter(|snapshot| snapshot.starts_with(&ours)).collect()
    }

    /// The names of the locks.
    pub fn locks(&self) -> BTreeSet<String> {
        let entries = std::fs::read_dir(self.state().join("locks")).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }
}

/// Calls the first Engine of the tests.
pub fn on_engine<T>(ask: impl AsyncFnOnce(DockerEngine) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let address = services::env("LONGSHORE_TEST_DOCKER_1");
        ask(DockerEngine::connect(Some(&address)).await.unwrap()).await
    })
}

/// Runs a command to its end.
pub fn finish(mut command: Command) -> Output {
    command.output().unwrap()
}

/// Runs a command that must end with this code, and returns all that it printed.
#[track_caller]
pub fn ends_with(code: i32, command: Command) -> String {
    let output: Output = finish(command);
    let printed = stdout(&output) + &stderr(&output);
    assert_eq!(exit_code(&output), code, "{printed}");
    printed
}

pub fn exit_code(output: &Output) -> i32 {
    output.status.code().unwrap_or_else(|| panic!("{}: {output:?}", output.status))
}

pub fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

pub fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// Parses each line.
///
/// # Panics
/// If a line is not a JSON object with a `type`.
pub fn objects(text: &str) -> Vec<Value> {
    text.lines()
        .map(|line| {
            let value: Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
            assert!(value["type"].is_string(), "{line}");
            value
        })
        .collect()
}

impl Process {
    pub fn start(mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap());
        Self { child, lines, printed: String::new() }
    }

    /// Reads up to a line with this text, and returns it.
    ///
    /// # Panics
    /// If the output ends first.
    pub fn wait_for(&mut self, text: &str) -> String {
        loop {
            let mut line = String::new();
            if self.lines.read_line(&mut line).unwrap() == 0 {
                let mut errors = String::new();
                self.child.stderr.take().unwrap().read_to_string(&mut errors).unwrap();
                panic!("{text:?} never came:\n{}{errors}", self.printed);
            }
            self.printed.push_str(&line);
            if line.contains(text) {
                return line;
            }
        }
    }

    /// Reads up to this text, whether its line has ended or not.
    ///
    /// # Panics
    /// If the output ends first.
    pub fn wait_for_text(&mut self, text: &str) {
        while !self.printed.contains(text) {
            let some = self.lines.fill_buf().unwrap();
            assert!(!some.is_empty(), "{text:?} never came:\n{}", self.printed);
            let read = some.len();
            self.printed.push_str(std::str::from_utf8(some).unwrap());
            self.lines.consume(read);
        }
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.child.id()).unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
    }

    /// Waits for the process to exit. Returns the exit status, all of stdout and all of stderr.
    pub fn end(mut self) -> (ExitStatus, String, String) {
        self.lines.read_to_string(&mut self.printed).unwrap();
        let mut errors = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut errors).unwrap();
        (self.child.wait().unwrap(), self.printed, errors)
    }
}

/// The id in the first line of a run's output.
pub fn run_id(first_line: &str) -> String {
    first_line.split_whitespace().nth(1).unwrap_or_else(|| panic!("no id in {first_line:?}")).to_owned()
}

/// The short form of a run's id.
pub fn short(run: &str) -> &str {
    &run[run.len() - 8..]
}
