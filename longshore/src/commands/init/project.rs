//! Reads the files of the project in the current directory.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ignore::{DirEntry, WalkBuilder};
use longshore_inputs::sources::IGNORE_FILE;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};
use serde_json::Value;

use crate::failure::Failure;

/// These directories hold no sources, even if no `.gitignore` says so.
const SKIPPED_DIRS: [&str; 6] = [".git", "node_modules", "target", ".venv", "venv", ".tox"];

/// If more files have the same name, one pattern stands for them all. `cache.files` takes at most 100 entries.
const NAMED_MAX: usize = 8;

/// The characters that have a meaning in a pattern of `cache.files`.
const WILDCARDS: [char; 5] = ['[', '{', '*', '?', '\\'];

pub(super) struct Project {
    /// The relative paths of the files that a clone of the project would have.
    files: BTreeSet<String>,
    /// The files that Git tracks. Outside a repository, there are none.
    tracked: Vec<String>,
}

impl Project {
    pub(super) fn here() -> Self {
        let tracked = tracked_files();
        let mut files = walk(|_| true, true);
        // A clone also has the files that were added despite `.gitignore`.
        let unseen = tracked.iter().filter(|path| !files.contains(*path));
        let wanted: HashSet<PathBuf> =
            unseen.flat_map(|path| Path::new(path).ancestors()).map(Path::to_owned).collect();
        files.extend(walk(move |path| wanted.contains(path), false));
        Self { files, tracked }
    }

    pub(super) fn tracked(&self) -> &[String] {
        &self.tracked
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.files.contains(path)
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(String::as_str)
    }

    /// The subdirectories, at any depth, that contain a file with this name.
    pub(super) fn dirs_with(&self, name: &str) -> Vec<&str> {
        self.files().filter_map(|path| path.strip_suffix(name)?.strip_suffix('/')).collect()
    }

    /// Normalises a relative path, as in `./app/../lib/`. Returns `None` unless the path names a file or a subdirectory
    /// of the project.
    pub(super) fn member(&self, path: &str) -> Option<String> {
        let mut names = Vec::new();
        for name in path.split('/').filter(|name| !matches!(*name, "" | ".")) {
            if name == ".." {
                names.pop()?;
            } else {
                names.push(name);
            }
        }
        let member = Some(names.join("/")).filter(|member| !member.is_empty() && !path.starts_with('/'))?;
        self.files().any(|file| Path::new(file).starts_with(&member)).then_some(member)
    }

    /// Returns a file's text with Unix line endings. A missing file counts as empty.
    pub(super) fn text(&self, path: &str) -> Result<String, Failure> {
        if !self.has(path) {
            return Ok(String::new());
        }
        let bytes = std::fs::read(path).map_err(|error| unreadable(path, &error))?;
        let text = decode(bytes).map_err(|error| unreadable(path, &error).hint(SAVE_AS_UTF8))?;
        Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
    }

    /// Returns a file's lines without `#` comments, surrounding spaces and empty lines.
    pub(super) fn lines(&self, path: &str) -> Result<Vec<String>, Failure> {
        let text = self.text(path)?;
        let lines = text.lines().map(|line| line.split_once('#').map_or(line, |(before, _)| before).trim());
        Ok(lines.filter(|line| !line.is_empty()).map(str::to_owned).collect())
    }

    /// Parses a TOML file. The result is a JSON value, because indexing that never panics.
    pub(super) fn toml(&self, path: &str) -> Result<Value, Failure> {
        let text = self.text(path)?;
        toml::from_str(&text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let line = before.matches('\n').count() + 1;
            Failure::input(format!("{path} is not valid TOML: line {line}: {}", error.message()))
        })
    }

    pub(super) fn json(&self, path: &str) -> Result<Value, Failure> {
        let parsed = serde_json::from_str(&self.text(path)?);
        parsed.map_err(|error| Failure::input(format!("{path} is not valid JSON: {error}")))
    }

    /// Returns entries for `cache.files` that cover the files with these names in every directory. A name may begin
    /// with `*`. Names that no file has are left out, because each entry must match a file.
    pub(super) fn patterns(&self, names: &[&str]) -> Vec<String> {
        names.iter().flat_map(|name| self.patterns_of(name)).collect()
    }

    fn patterns_of(&self, name: &str) -> Vec<String> {
        let ending = name.strip_prefix('*').map_or_else(|| format!("/{name}"), str::to_owned);
        let found: Vec<&str> = self.files().filter(|path| *path == name || path.ends_with(&ending)).collect();
        let needs_pattern = |path: &&str| name.starts_with('*') || path.contains(WILDCARDS);
        if found.len() > NAMED_MAX || found.iter().any(needs_pattern) {
            return vec![format!("**/{name}")];
        }
        found.into_iter().map(str::to_owned).collect()
    }
}

/// Lists the files that `.longshoreignore` lets through, of the files and directories that `accepts` selects.
fn walk(accepts: impl Fn(&Path) -> bool + Send + Sync + 'static, obeys_git: bool) -> BTreeSet<String> {
    let relative = |entry: &DirEntry| entry.path().strip_prefix(".").unwrap_or(entry.path()).to_owned();
    let is_source = |entry: &DirEntry| SKIPPED_DIRS.iter().all(|name| entry.file_name() != *name);
    let mut walk = WalkBuilder::new(".");
    walk.standard_filters(false).git_ignore(obeys_git).git_exclude(obeys_git).require_git(false);
    walk.add_custom_ignore_filename(IGNORE_FILE)
        .filter_entry(move |entry| is_source(entry) && accepts(&relative(entry)));
    let files = walk.build().flatten().filter(|entry| entry.path().is_file());
    files.filter_map(|entry| relative(&entry).into_os_string().into_string().ok()).collect()
}

fn tracked_files() -> Vec<String> {
    let listed = Command::new("git").args(["ls-files", "-z", "--cached"]).stdin(Stdio::null()).output();
    let listed = listed.map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&listed).split_terminator('\0').map(str::to_owned).collect()
}

fn unreadable(path: &str, error: &impl std::fmt::Display) -> Failure {
    Failure::input(format!("{path} cannot be read: {error}"))
}
