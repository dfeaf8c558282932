//! Reads the files of the repository in the current directory, or of a project in one of its subdirectories.

use std::collections::{BTreeSet, HashSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use ignore::{DirEntry, WalkBuilder};
use longshore_inputs::sources::{IGNORE_FILE, git_command};
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};
use serde_json::Value;

use crate::failure::Failure;

/// These directories hold no sources, even if no `.gitignore` says so.
const SKIPPED_DIRS: [&str; 6] = [".git", "node_modules", "target", ".venv", "venv", ".tox"];

/// The characters that have a meaning in a pattern of `cache.files`.
const WILDCARDS: [char; 6] = ['[', '{', '}', '*', '?', '\\'];

pub(super) struct Project {
    /// The project's directory in the repository, with a final `/`. It is empty for the root.
    pub(super) dir: String,
    /// The files that a clone would have, relative to `dir`.
    files: BTreeSet<String>,
    /// The files that Git tracks, relative to `dir`. Outside a repository, there are none.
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
        files.retain(|path| !path.contains(is_unprintable));
        Self { dir: String::new(), files, tracked }
    }

    /// The project in one of the directories that [`dirs_with`](Self::dirs_with) returns.
    pub(super) fn within(&self, dir: &str) -> Self {
        let relative = |path: &String| path.strip_prefix(dir).map(str::to_owned);
        Self {
            dir: format!("{}{dir}", self.dir),
            files: self.files.iter().filter_map(relative).collect(),
            tracked: self.tracked.iter().filter_map(relative).collect(),
        }
    }

    /// Whether Git tracks a file in this directory.
    pub(super) fn tracks(&self, dir: &str) -> bool {
        self.tracked.iter().any(|path| Path::new(path).starts_with(dir))
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.files.contains(path)
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(String::as_str)
    }

    pub(super) fn files_with_extension(&self, extension: &str) -> Vec<&str> {
        self.files().filter(|path| Path::new(path).extension().is_some_and(|found| found == extension)).collect()
    }

    /// The directories that contain a file with this name, each with a final `/`. The project's own is empty.
    pub(super) fn dirs_with(&self, name: &str) -> Vec<&str> {
        let dirs = self.files().filter_map(|path| path.strip_suffix(name));
        dirs.filter(|dir| dir.is_empty() || dir.ends_with('/')).collect()
    }

    pub(super) fn is_executable(&self, path: &str) -> bool {
        Path::new(&self.in_repository(path)).metadata().is_ok_and(|about| about.permissions().mode() & 0o100 != 0)
    }

    /// A file's path from the repository's root.
    pub(super) fn in_repository(&self, path: &str) -> String {
        format!("{}{path}", self.dir)
    }

    /// Normalises a relative path, as in `./app/../base.txt`. Returns `None` unless it names a file of the project.
    pub(super) fn file(&self, path: &str) -> Option<String> {
        let mut names = Vec::new();
        for name in path.split('/').filter(|name| !matches!(*name, "" | ".")) {
            if name == ".." {
                names.pop()?;
            } else {
                names.push(name);
            }
        }
        Some(names.join("/")).filter(|file| self.has(file))
    }

    /// Returns a file's text with Unix line endings. A missing file counts as empty.
    pub(super) fn text(&self, path: &str) -> Result<String, Failure> {
        if !self.has(path) {
            return Ok(String::new());
        }
        let path = self.in_repository(path);
        let bytes = std::fs::read(&path).map_err(|error| unreadable(&path, &error))?;
        let text = decode(bytes).map_err(|error| unreadable(&path, &error).hint(SAVE_AS_UTF8))?;
        Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
    }

    /// Returns the text of a file that `init` only searches for words. Such a file may have any encoding, and counts as
    /// empty if it cannot be read.
    pub(super) fn text_for_guess(&self, path: &str) -> String {
        self.text(path).unwrap_or_else(|_| {
            String::from_utf8_lossy(&std::fs::read(self.in_repository(path)).unwrap_or_default()).into_owned()
        })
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
            Failure::input(format!("{}{path} is not valid TOML: line {line}: {}", self.dir, error.message()))
        })
    }

    pub(super) fn json(&self, path: &str) -> Result<Value, Failure> {
        let parsed = serde_json::from_str(&self.text(path)?);
        parsed.map_err(|error| Failure::input(format!("{}{path} is not valid JSON: {error}", self.dir)))
    }

    /// An entry of `cache.files` for a pattern in the project's directory. With `only_files`, it need not match a file.
    pub(super) fn pattern(&self, pattern: &str) -> String {
        format!("{}{pattern}", as_pattern(&self.dir))
    }
}

/// A pattern that matches only this path.
pub(super) fn as_pattern(path: &str) -> String {
    path.chars().map(|c| if WILDCARDS.contains(&c) { format!("[{c}]") } else { c.to_string() }).collect()
}

/// Whether a character would end a line of YAML, or is not allowed there.
pub(super) fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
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
    let listed = git_command(Path::new(".")).args(["ls-files", "-z", "--cached"]).output();
    let listed = listed.map_or_default(|output| output.stdout);
    String::from_utf8_lossy(&listed).split_terminator('\0').map(str::to_owned).collect()
}

fn unreadable(path: &str, error: &impl std::fmt::Display) -> Failure {
    Failure::input(format!("{path} cannot be read: {error}"))
}
