//! `.longshoreignore` leaves files out of the packed sources, using the syntax of `.gitignore`. Every directory may
//! have one. If several match an entry, the nearest decides.
//!
//! This module reads the file itself, because the `ignore` crate silently stops at the first line that is not UTF-8.
//! Files that the later lines exclude would then be uploaded.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::io::ErrorKind::{IsADirectory, NotADirectory, NotFound};
use std::path::{Path, PathBuf};

use ignore::Match;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode_lines};
use walkdir::DirEntry;

use super::copied_lines::{Author, Doubtful, InitFile};
use super::directory::{Directory, IGNORE_FILE};
use super::{brackets, walk};

/// An ignore file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct IgnoreFileError {
    path: PathBuf,
    reason: String,
}

/// The ignore rules that apply at the current position of a directory walk.
#[derive(Default)]
pub(super) struct IgnoreRules<'d> {
    /// The ignore file of each enclosing directory, with that directory's depth. The deepest directory comes last.
    files: Vec<(usize, IgnoreFile<'d>)>,
    /// The depth of the ignored directory that the walk has entered for the sake of its tracked files.
    entered_at: Option<usize>,
    /// What the ignore files of `init` hide although it might be needed, by the directory of the ignore file.
    pub(super) doubtful: BTreeMap<PathBuf, Doubtful>,
}

struct IgnoreFile<'d> {
    rules: Gitignore,
    by_init: Option<InitFile<'d>>,
    /// If `init` began the file: the rules without the lines that it copied.
    rules_for_tracked: OnceCell<Gitignore>,
}

impl<'d> IgnoreRules<'d> {
    /// Whether an entry stays out of the pack. Must be called in the order of the walk.
    pub(super) fn ignore(&mut self, entry: &DirEntry) -> bool {
        while self.files.pop_if(|(depth, _)| *depth >= entry.depth()).is_some() {}
        self.entered_at.take_if(|depth| *depth >= entry.depth());
        if self.entered_at.is_none() && hiding(&self.files, entry, |file| &file.rules).is_none() {
            return false;
        }
        let by_init = self.files.iter().find_map(|(_, file)| file.by_init.as_ref());
        let is_tracked = by_init.map_or(Some(false), |file| file.is_tracked(entry.path()));
        let hidden_by = match is_tracked {
            Some(false) => return true,
            Some(true) => hiding(&self.files, entry, IgnoreFile::rules_for_tracked),
            None => hiding(&self.files, entry, |file| &file.rules),
        };
        let Some((file, line)) = hidden_by else {
            self.entered_at.get_or_insert(entry.depth());
            return false;
        };
        if let Some(by_init) = file.by_init.as_ref().filter(|by_init| by_init.author_of(line) != Author::Person) {
            let dir = file.rules.path();
            // Name a directory whole if it is unknown which of its files are tracked.
            let depth = if is_tracked.is_some() { usize::MAX } else { 0 };
            let below = walk::below(entry.path()).follow_root_links(false).max_depth(depth).sort_by_file_name();
            let below = below.into_iter().filter_entry(|it| by_init.is_tracked(it.path()) != Some(false));
            for hidden in below.flatten().filter(|it| !it.file_type().is_dir() || it.depth() == depth) {
                let name = hidden.path().strip_prefix(dir).unwrap_or(hidden.path());
                self.doubtful.entry(dir.to_owned()).or_default().add(name);
            }
        }
        true
    }

    /// Adds the rules of a directory. They hold for everything below it.
    pub(super) fn enter(&mut self, base: &'d Directory, dir: &DirEntry) -> Result<(), IgnoreFileError> {
        self.files.extend(read(base, dir.path())?.map(|file| (dir.depth(), file)));
        Ok(())
    }
}

impl IgnoreFile<'_> {
    fn rules_for_tracked(&self) -> &Gitignore {
        let Some(by_init) = &self.by_init else { return &self.rules };
        self.rules_for_tracked.get_or_init(|| {
            parse(self.rules.path(), &by_init.without_copied_lines()).expect("each of these lines was parsed before")
        })
    }
}

/// The file and the line that hide an entry, if the nearest matching line is no exception.
fn hiding<'a, 'd>(
    files: &'a [(usize, IgnoreFile<'d>)],
    entry: &DirEntry,
    rules_of: impl Fn(&'a IgnoreFile<'d>) -> &'a Gitignore,
) -> Option<(&'a IgnoreFile<'d>, &'a str)> {
    for (_, file) in files.iter().rev() {
        match rules_of(file).matched(entry.path(), entry.file_type().is_dir()) {
            Match::Ignore(glob) => return Some((file, glob.from().and_then(Path::to_str).unwrap_or_default())),
            Match::Whitelist(_) => return None,
            Match::None => {}
        }
    }
    None
}

/// Fails if a path that must be packed with `base` is ignored. The path need not exist.
pub fn check_not_ignored(base: &Directory, needed: &str) -> Result<(), IgnoreFileError> {
    let path: PathBuf = base.path().join(needed).components().collect();
    for dir in path.ancestors().skip(1).take_while(|dir| dir.starts_with(base.path())) {
        let Some(IgnoreFile { rules, .. }) = read(base, dir)? else { continue };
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

fn read<'d>(base: &'d Directory, dir: &Path) -> Result<Option<IgnoreFile<'d>>, IgnoreFileError> {
    let path = dir.join(IGNORE_FILE);
    // Most directories have no such file, and reading it would first resolve each component of its path. If the
    // directory itself is inaccessible, the walk reports that next.
    if path.symlink_metadata().is_err() {
        return Ok(None);
    }
    let failed = |reason| IgnoreFileError { path: path.clone(), reason };
    let bytes = match base.read_patterns(&path) {
        Ok(bytes) => bytes,
        // The name belongs to a dangling link or to a directory.
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | IsADirectory) => return Ok(None),
        Err(error) => return Err(failed(error.to_string())),
    };
    let text = decode_lines(bytes).map_err(|error| failed(format!("{error}; {SAVE_AS_UTF8}")))?;
    let rules = parse(dir, &text).map_err(failed)?;
    Ok(Some(IgnoreFile { rules, by_init: InitFile::recognise(base, dir, text), rules_for_tracked: OnceCell::new() }))
}

fn parse(dir: &Path, text: &str) -> Result<Gitignore, String> {
    let mut rules = GitignoreBuilder::new(dir);
    for (index, line) in text.lines().enumerate() {
        let wrong = |reason: &str| format!("line {}, `{}`: {reason}", index + 1, line.trim_end());
        if has_windows_separator(line) {
            return Err(wrong("separate directories with `/`, not with `\\`"));
        }
        // The origin of a rule is its line as it was written.
        rules.add_line(Some(line.into()), &brackets::rewritten(line)).map_err(|error| match error {
            ignore::Error::Glob { err, .. } => wrong(&err),
            error => wrong(&error.to_string()),
        })?;
    }
    rules.build().map_err(|error| error.to_string())
}

/// Whether a `\` precedes a letter or a digit, as in a Windows path. Those characters never need escaping, and the
/// pattern `build\cache` would wrongly exclude `buildcache`.
fn has_windows_separator(line: &str) -> bool {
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
