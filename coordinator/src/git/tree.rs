//! The files of one commit, for the planner. From one commit to the next only those are written that differ.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use longshore_protocol::process::blocking;

use super::command::{Git, GitError, Remote};
use super::files::{Size, write_files};
use super::mirror::Mirror;
use super::submodules::Submodules;
use crate::random;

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
