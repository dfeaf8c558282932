//! `.longshoreignore` leaves files out of the packed sources, using the syntax of `.gitignore`. Every directory may
//! have one. If several match an entry, the nearest decides.
//!
//! This module reads the file itself, because the `ignore` crate silently stops at the first line that is not UTF-8.
//! Files that the later lines exclude would then be uploaded.

use std::io::ErrorKind::{IsADirectory, NotADirectory, NotFound};
use std::path::{Path, PathBuf};

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode_lines};
use walkdir::DirEntry;

use super::directory::Directory;

/// The name of the file that lists what a source directory leaves out.
pub const IGNORE_FILE: &str = ".longshoreignore";

/// An ignore file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct IgnoreFileError {
    path: PathBuf,
    reason: String,
}

/// The ignore rules that apply at the current position of a directory walk.
#[derive(Default)]
pub(super) struct IgnoreRules {
    /// The rules of each enclosing directory, with that directory's depth. The deepest directory comes last.
    rules: Vec<(usize, Gitignore)>,
}

impl IgnoreRules {
    /// Whether an entry stays out of the pack. Must be called in the order of the walk.
    pub(super) fn ignore(&mut self, entry: &DirEntry) -> bool {
        while self.rules.pop_if(|(depth, _)| *depth >= entry.depth()).is_some() {}
        let is_dir = entry.file_type().is_dir();
        let mut matches = self.rules.iter().rev().map(|(_, rules)| rules.matched(entry.path(), is_dir));
        matches.find(|found| !found.is_none()).is_some_and(|found| found.is_ignore())
    }

    /// Adds the rules of a directory. They hold for everything below it.
    pub(super) fn enter(&mut self, base: &Directory, dir: &DirEntry) -> Result<(), IgnoreFileError> {
        self.rules.extend(read(base, dir.path())?.map(|rules| (dir.depth(), rules)));
        Ok(())
    }
}

/// Fails if a path that must be packed with `base` is ignored. The path need not exist.
pub fn check_not_ignored(base: &Directory, needed: &str) -> Result<(), IgnoreFileError> {
    let path: PathBuf = base.path().join(needed).components().collect();
    for dir in path.ancestors().skip(1).take_while(|dir| dir.starts_with(base.path())) {
        let Some(rules) = read(base, dir)? else { continue };
        let found = rules.matched_path_or_any_parents(path.strip_prefix(dir).unwrap_or(&path), !path.is_file());
        if found.is_ignore() {
            let reason = format!("it leaves out `{needed}`, which the compose file needs");
            return Err(IgnoreFileError { path: dir.join(IGNORE_FILE), reason });
        } else if found.is_whitelist() {
            break;
        }
    }
    Ok(())
}

fn read(base: &Directory, dir: &Path) -> Result<Option<Gitignore>, IgnoreFileError> {
    let path = dir.join(IGNORE_FILE);
    // Most directories have no such file, and reading it would first resolve each component of its path. If the
    // directory itself is inaccessible, the walk reports that next.
    if path.symlink_metadata().is_err() {
        return Ok(None);
    }
    match base.read_patterns(&path) {
        Ok(bytes) => parse(dir, bytes).map(Some).map_err(|reason| IgnoreFileError { path, reason }),
        // The name belongs to a dangling link or to a directory.
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | IsADirectory) => Ok(None),
        Err(error) => Err(IgnoreFileError { path, reason: error.to_string() }),
    }
}

fn parse(dir: &Path, bytes: Vec<u8>) -> Result<Gitignore, String> {
    let text = decode_lines(bytes).map_err(|error| format!("{error}; {SAVE_AS_UTF8}"))?;
    let mut rules = GitignoreBuilder::new(dir);
    for (index, line) in text.lines().enumerate() {
        let wrong = |reason: &str| format!("line {}, `{}`: {reason}", index + 1, line.trim_end());
        if has_windows_separator(line) {
            return Err(wrong("separate directories with `/`, not with `\\`"));
        }
        rules.add_line(None, line).map_err(|error| match error {
            ignore::Error::Glob { err, .. } => wrong(&err),
            error => wrong(&error.to_string()),
        })?;
    }
    rules.build().map_err(|error| error.to_string())
}

/// Whether a `\` precedes a letter or a digit, as in a Windows path. Those characters never need escaping, and the
/// pattern `build\cache` would wrongly exclude `buildcache`.
pub fn has_windows_separator(line: &str) -> bool {
    let mut chars = line.chars();
    !line.starts_with('#')
        && std::iter::from_fn(|| chars.find(|c| *c == '\\').map(|_| chars.next()))
            .any(|escaped| escaped.is_some_and(char::is_alphanumeric))
}

/// Returns an ignore-file pattern that excludes `path`. `path` is relative to the directory of the ignore file.
pub(super) fn rule_for(path: &Path) -> String {
    let mut rule = "/".to_owned();
    for c in path.to_string_lossy().chars() {
        if matches!(c, '*' | '?' | '[' | ']' | '{' | '}' | '\\') {
            rule.push('\\');
        }
        rule.push(c);
    }
    rule
}
