//! What a compose file is read with, and what it becomes.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use longshore_protocol::features::{Member, Service};
use longshore_supervisor::calls::{Program, Restart, Settings};
use serde::{Deserialize, Serialize};

/// Returns the text of a project's file, or `None` if there is no such file.
pub type ReadFile<'a> = &'a dyn Fn(&str) -> Result<Option<String>, String>;

/// The surroundings of a compose file.
pub struct Project<'a> {
    /// The compose file's path in the project.
    pub file: &'a str,
    /// The service in which commands run by default.
    pub main: Option<&'a str>,
    /// What `docker compose` would take from its environment.
    pub variables: &'a BTreeMap<String, String>,
    /// Reads `.env` and the files of `env_file`.
    pub read: ReadFile<'a>,
}

/// A compose file, in the terms of a sandbox.
#[derive(Debug)]
pub struct Compose {
    /// The first service is the sandbox's main container.
    pub services: Vec<ComposeService>,
    /// For each volume that begins with files of the project: their path.
    pub binds: BTreeMap<usize, String>,
}

/// One service of a compose file.
#[derive(Debug, Default)]
pub struct ComposeService {
    /// The image and limits. `sudo` is set unless the file forbids it.
    pub service: Service,
    /// The addresses, names and volumes.
    pub member: Member,
    /// What runs in the container.
    pub startup: Startup,
}

/// How the program of a sandbox's container is started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Startup {
    /// The environment, user and directory of the program, and of all commands in the container.
    pub settings: Settings,
    /// What replaces the image's own program and health check.
    pub program: Program,
    /// Whether the program gets a terminal.
    pub has_terminal: bool,
    /// Whether the program's standard input stays open.
    pub has_input: bool,
    /// When the program is run again.
    pub restart: Option<Restart>,
    /// The services that come first, by their positions.
    pub depends_on: Vec<(usize, Condition)>,
}

/// What a service waits for in another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The other service's program has been started.
    Started,
    /// The other service's health check has passed.
    Healthy,
    /// The other service's program has exited with 0.
    Completed,
}

impl Project<'_> {
    /// Turns a path that is relative to the compose file into one that is relative to the project.
    pub(super) fn path(&self, written: &str) -> Result<String, String> {
        let outside = || format!("`{written}` is outside the project's directory, and a sandbox has no other files");
        if written.starts_with('~') || written.contains("://") {
            return Err(outside());
        }
        let mut path = PathBuf::new();
        for part in Path::new(self.file).with_file_name("").join(written).components() {
            match part {
                Component::Normal(name) => path.push(name),
                Component::CurDir => {}
                Component::ParentDir if path.pop() => {}
                _ => return Err(outside()),
            }
        }
        Ok(Path::new(".").join(path).display().to_string())
    }
}
