//! The files of one commit, for the planner. From one commit to the next only those are written that differ.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use longshore_protocol::process::blocking;

use super::command::{Git, GitError, Remote};
use super::mirror::Mirror;
use super::submodules::Submodules;
use crate::{format, random};

/// Files and directories of a commit with its submodules. Ten small trees that name each other can stand for billions.
const ENTRIES_MAX: u64 = 500_000;

/// What the names of trees begin with. Each has its own, so that a leader that was deposed does not write into another's.
const PREFIX: &str = "tree-";

pub(crate) struct Tree {
    /// The directory of its repository.
    home: PathBuf,
    /// Has `files` and their `index`. `None` until the first checkout, and after one that has failed.
    dir: Option<PathBuf>,
    /// What the index does not know: `.git`, and the directories of submodules.
    extras: Vec<PathBuf>,
}

/// What a checkout has beside the commit's own files.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    /// The remote of the commit, if submodules are wanted. They are fetched with its authorization.
    pub(crate) submodules: Option<&'a Remote>,
    /// The branch to be on, or an empty text, if the history is wanted.
    pub(crate) history: Option<&'a str>,
}

/// How much has been checked out.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// A submodule: its path and its commit.
pub(super) type Link = (PathBuf, String);

impl Tree {
    pub(crate) fn new(home: PathBuf) -> Self {
        Self { home, dir: None, extras: Vec::new() }
    }

    /// Returns the directory that has the files, until the next call.
    pub(crate) async fn check_out(
        &mut self,
        mirror: &Mirror,
        commit: &str,
        wanted: Wanted<'_>,
    ) -> Result<(PathBuf, Size), GitError> {
        let (home, known, extras) = (self.home.clone(), self.dir.take(), std::mem::take(&mut self.extras));
        let dir = blocking(move || prepare(&home, known, &extras)).await?;
        let (files, mut size) = (dir.join("files"), Size::default());
        let links = write_files(mirror, commit, (&files, &dir.join("index")), &mut size).await?;
        if let Some(remote) = wanted.submodules.filter(|_| !links.is_empty()) {
            self.extras.extend(links.iter().map(|(path, _)| files.join(path)).chain([dir.join("scratch")]));
            let submodules = Submodules { home: &self.home, scratch: &dir.join("scratch"), root: &files };
            submodules.check_out((mirror, remote), commit, links, &mut size).await?;
        }
        if let Some(branch) = wanted.history {
            self.extras.push(files.join(".git"));
            add_history(mirror, commit, branch, &files).await?;
            size.bytes += mirror.bytes().await;
        }
        self.dir = Some(dir);
        Ok((files, size))
    }
}

/// A directory with only what its index says.
fn prepare(home: &Path, known: Option<PathBuf>, extras: &[PathBuf]) -> std::io::Result<PathBuf> {
    if let Some(dir) = known.filter(|dir| dir.exists() && extras.iter().all(|it| fs::remove_dir_all(it).is_ok())) {
        return Ok(dir);
    }
    for old in fs::read_dir(home)?.flatten().filter(|it| it.file_name().as_bytes().starts_with(PREFIX.as_bytes())) {
        fs::remove_dir_all(old.path()).ok();
    }
    let dir = home.canonicalize()?.join(format!("{PREFIX}{}", random::hex::<6>()));
    fs::create_dir_all(dir.join("files")).map(|()| dir)
}

/// Makes a directory, which its index describes, equal to a commit. Nothing is written if `size` would grow too much.
pub(super) async fn write_files(
    mirror: &Mirror,
    commit: &str,
    (files, index): (&Path, &Path),
    size: &mut Size,
) -> Result<Vec<Link>, GitError> {
    let (list, mut links) = (mirror.git(&["ls-tree", "-r", "-t", "-l", "-z", commit]).output().await?, Vec::new());
    for line in list.split(|byte| *byte == 0) {
        let Some(tab) = memchr::memchr(b'\t', line) else { continue };
        let about = String::from_utf8_lossy(&line[..tab]);
        let [_, kind, id, bytes] = about.split_whitespace().collect::<Vec<_>>()[..] else { continue };
        (size.entries, size.bytes) = (size.entries + 1, size.bytes.saturating_add(bytes.parse().unwrap_or(0)));
        if kind == "commit" {
            links.push((PathBuf::from(OsStr::from_bytes(&line[tab + 1..])), id.to_owned()));
        }
    }
    if size.entries > ENTRIES_MAX {
        return Err(GitError::TooLarge(format!("the commit has more than {} files", format::count(ENTRIES_MAX))));
    }
    if size.bytes > mirror.bytes_max {
        let limit = format::bytes(mirror.bytes_max);
        return Err(GitError::TooLarge(format!("the files of the commit have more than {limit} (--repository-bytes)")));
    }
    let write = mirror.git(&["read-tree", "-u", "--reset", commit]);
    write.env("GIT_WORK_TREE", files).env("GIT_INDEX_FILE", index).output().await?;
    // A tree can have one name twice, as a directory and as a link. We would write and remove behind that link.
    let is_in_place = |path: &Path| files.join(path).canonicalize().is_ok_and(|real| real == files.join(path));
    match links.iter().find(|(path, _)| !is_in_place(path)) {
        Some((path, _)) => Err(GitError::Failed(format!("the submodule `{}` is behind a link", path.display()))),
        None => Ok(links),
    }
}

/// Gives the files a `.git`. It gets only the commit's own history and the tags in that, and does not name the mirror.
async fn add_history(mirror: &Mirror, commit: &str, branch: &str, files: &Path) -> Result<(), GitError> {
    Git::new().args(["init", "--quiet", "--template="]).args([files]).output().await?;
    let git = |args: &[&str]| {
        Git::of(&files.join(".git")).env("GIT_WORK_TREE", files).args(["-c", "core.logAllRefUpdates=false"]).args(args)
    };
    let name = if branch.is_empty() { "refs/checked-out".to_owned() } else { format!("refs/heads/{branch}") };
    let fetch = git(&["-c", "fetch.unpackLimit=1", "fetch", "--quiet", "--update-head-ok", "--no-write-fetch-head"]);
    let fetch = fetch.args(["--no-auto-gc", "--no-recurse-submodules"]).args([&mirror.dir]);
    fetch.args([format!("+{commit}:{name}")]).output().await?;
    if branch.is_empty() {
        git(&["update-ref", "--no-deref", "HEAD", commit]).output().await?;
    } else {
        git(&["symbolic-ref", "HEAD", &name]).output().await?;
    }
    git(&["read-tree", commit]).output().await.map(drop)
}
