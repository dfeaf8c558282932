//! Asks Git which files of a directory on the user's own machine belong to the project.
//!
//! Git itself answers, because only Git knows all that decides this: the index, each `.gitignore`, `info/exclude` and
//! the user's settings. It is never started in an untrusted directory, whose `.git/config` could run a program.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The mode of a submodule's entry in Git's index.
const GITLINK: &[u8] = b"160000 ";

/// Some of the files below a directory, with the directories that lead to them. All paths are canonical.
#[derive(Debug, Default)]
pub(super) struct GitFiles(HashSet<PathBuf>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Tracked,
    /// The tracked files, and those that `git add` would add.
    Project,
}

impl GitFiles {
    /// Lists the files that Git tracks, also in submodules. Outside a repository, there are none.
    pub(super) fn tracked(dir: &Path) -> Result<Self, String> {
        let mut files = Self::default();
        if is_in_repository(dir) {
            files.add_repository(dir, Wanted::Tracked)?;
        }
        Ok(files)
    }

    /// Lists the files that a commit would have after `git add --all`. A directory outside a repository is treated as
    /// it would be after `git init`.
    pub(super) fn of_project(dir: &Path, scratch: &Path) -> Result<Self, String> {
        let mut files = Self::default();
        if is_in_repository(dir) {
            files.add_repository(dir, Wanted::Project)?;
        } else {
            let empty = tempfile::tempdir_in(scratch).map_err(|error| error.to_string())?;
            output(git(empty.path()).args(["init", "--quiet", "--bare", "--template="]))?;
            files.add_untracked(dir, git(dir).env("GIT_DIR", empty.path()).env("GIT_WORK_TREE", dir))?;
        }
        Ok(files)
    }

    pub(super) fn has(&self, path: &Path) -> bool {
        self.0.contains(path)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn add_repository(&mut self, dir: &Path, wanted: Wanted) -> Result<(), String> {
        // Each record is `MODE ID STAGE`, a tab, and the path.
        for record in records(&output(git(dir).args(["ls-files", "-z", "--stage"]))?) {
            let Some(tab) = memchr::memchr(b'\t', record) else { continue };
            let path = self.add(dir, &record[tab + 1..]);
            if record.starts_with(GITLINK) && !path.is_symlink() && path.join(".git").exists() {
                self.add_repository(&path, wanted)?;
            }
        }
        if wanted == Wanted::Project {
            self.add_untracked(dir, &mut git(dir))?;
        }
        Ok(())
    }

    fn add_untracked(&mut self, dir: &Path, git: &mut Command) -> Result<(), String> {
        for name in records(&output(git.args(["ls-files", "-z", "--others", "--exclude-standard"]))?) {
            let path = self.add(dir, name);
            // Git lists a directory only if it is a repository of its own.
            if name.ends_with(b"/") {
                self.add_repository(&path, Wanted::Project)?;
            }
        }
        Ok(())
    }

    /// Adds an entry and the directories above it, and returns the entry's path.
    fn add(&mut self, dir: &Path, name: &[u8]) -> PathBuf {
        let path: PathBuf = dir.join(OsStr::from_bytes(name)).components().collect();
        for above in path.ancestors() {
            if self.0.contains(above) {
                break;
            }
            self.0.insert(above.to_owned());
        }
        path
    }
}

/// Runs `git log` with `options` for one file. Returns `None` if the file has no history.
pub(super) fn log(options: &[&str], file: &Path) -> Option<Vec<u8>> {
    output(git(file.parent()?).arg("log").args(options).args(["HEAD", "--"]).arg(file.file_name()?)).ok()
}

/// The content that a file in `dir` has in the last commit.
pub(super) fn committed(dir: &Path, name: &str) -> Option<Vec<u8>> {
    output(git(dir).args(["cat-file", "blob", &format!("HEAD:./{name}")])).ok()
}

/// Whether a path below `dir` is a `.git`, or inside one.
pub(super) fn is_of_git(path: &Path, dir: &Path) -> bool {
    path.strip_prefix(dir).is_ok_and(|name| name.iter().any(|part| part == ".git"))
}

fn is_in_repository(dir: &Path) -> bool {
    dir.ancestors().any(|above| above.join(".git").exists())
}

/// A command for the repository that `dir` is in.
pub fn git(dir: &Path) -> Command {
    let mut git = Command::new("git");
    // A downloaded directory can be a repository whose `core.fsmonitor` names any program.
    git.arg("-C").arg(dir).args(["-c", "core.fsmonitor=false"]).stdin(Stdio::null());
    // If Longshore is called from a Git hook, these variables select the hook's repository regardless of the directory.
    for name in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        git.env_remove(name);
    }
    git
}

fn output(git: &mut Command) -> Result<Vec<u8>, String> {
    let ended = git.output().map_err(|error| format!("`git` cannot be started: {error}"))?;
    if ended.status.success() {
        return Ok(ended.stdout);
    }
    Err(format!("git says `{}`", String::from_utf8_lossy(&ended.stderr).lines().next().unwrap_or_default()))
}

fn records(list: &[u8]) -> impl Iterator<Item = &[u8]> {
    list.split(|byte| *byte == 0).filter(|record| !record.is_empty())
}
