//! The checkout of a repository, from which pipelines are planned. Its content is identical to the result of
//! `git clone --recursive`. When it moves to another commit, unchanged files are not touched.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io, mem};

use longshore_documents::random;
use longshore_inputs::sources::{CommitLog, Unfetched};
use longshore_protocol::process::blocking;

use super::cleanup;
use super::command::{GitError, Remote};
use super::files::{Files, Update};
use super::history::History;
use super::lfs::replace::Lfs;
use super::listing::{Listing, Size};
use super::log::MirrorLog;
use super::mirror::Mirror;
use super::submodules::{Module, SubmoduleAccess, Submodules};

/// The prefix of checkout directories. Each gets a random suffix, so that a former leader cannot write into the new
/// leader's checkout.
const PREFIX: &str = "tree-";

/// A working tree that is reused from one commit to the next.
pub struct Tree {
    /// The coordinator's directory for this repository.
    home: PathBuf,
    /// The checkout on disk. `None` before the first checkout, and after a checkout that failed while writing files.
    disk: Option<Disk>,
    lfs: Lfs,
}

/// What a checkout should include in addition to the commit's own files.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    /// The commit's remote, from which Git LFS objects are downloaded.
    pub remote: &'a Remote,
    /// If set, Git LFS objects are downloaded from this fork instead of from `remote`.
    pub lfs_fork: Option<&'a Remote>,
    /// Chooses the credentials for submodules. `None` leaves submodules out.
    pub submodules: Option<&'a dyn SubmoduleAccess>,
    /// If set, the checkout gets a `.git` directory with this history.
    pub history: Option<History<'a>>,
}

/// A finished checkout, which stays valid until the next checkout in the same tree.
pub struct CheckedOut {
    /// The directory that has the files.
    pub root: PathBuf,
    /// How much the directory holds.
    pub size: Size,
    /// The Git LFS files that could not be downloaded. No step may get them as sources.
    pub unfetched: Unfetched,
    /// The history that leads to the commit. Only a simulated checkout has none.
    pub log: Option<Arc<dyn CommitLog>>,
}

/// The state of the checkout on disk. INVARIANT: `root` has exactly what the other fields describe.
#[derive(Default)]
struct Disk {
    /// The checkout's canonical path, which contains no symbolic links.
    root: PathBuf,
    /// The files of the main repository and of each submodule, keyed by directory and repository name. The name is part
    /// of the key so that Git LFS content is not reused when another repository takes over the directory.
    modules: BTreeMap<(PathBuf, String), Files>,
    /// The directories of submodules, which exist even if they are empty.
    gitlinks: Vec<PathBuf>,
    /// Directories that the next checkout removes first: the scratch directory, and each `.git`.
    temporary: Vec<PathBuf>,
}

impl Tree {
    /// Describes a tree below the directory `home`. Nothing is written before the first checkout.
    pub fn new(home: PathBuf) -> Self {
        Self { home, disk: None, lfs: Lfs::default() }
    }

    /// Updates the tree to a commit that the mirror has.
    pub async fn check_out(
        &mut self,
        mirror: &Mirror,
        commit: &str,
        wanted: Wanted<'_>,
    ) -> Result<CheckedOut, GitError> {
        let home = self.home.clone();
        let known = self.disk.take();
        let scratch = self.disk.insert(blocking(move || Disk::prepare(&home, known)).await?).scratch();

        let mut size = Size::default();
        let mut modules = vec![Module {
            path: PathBuf::new(),
            remote: wanted.remote.clone(),
            mirror: mirror.clone(),
            commit: commit.to_owned(),
            listing: Listing::of(mirror, commit, &mut size).await?,
        }];
        if let Some(access) = wanted.submodules {
            Submodules { home: &self.home, scratch: &scratch, access }.add_to(&mut modules, &mut size).await?;
        }

        let disk = self.disk.take().expect("it was prepared above");
        let disk = self.disk.insert(disk.move_to(&modules, &mut size).await?);
        let mut unfetched = Unfetched::new();
        for module in &modules {
            let dir = disk.root.join(&module.path);
            let files = disk.modules.entry(key_of(module)).or_default();
            let is_main = module.path.as_os_str().is_empty();
            let remote = wanted.lfs_fork.filter(|_| is_main).unwrap_or(&module.remote);
            unfetched
                .extend(self.lfs.replace_pointers(&module.mirror, remote, files, &dir, &scratch, &mut size).await?);
            if let Some(history) = wanted.history {
                let history = if is_main { history } else { History::default() };
                disk.temporary.push(dir.join(".git"));
                history.write(module, &dir).await?;
            }
        }
        if wanted.history.is_some() {
            size.bytes += mirror.bytes().await;
        }
        let log = MirrorLog { mirror: mirror.clone(), commit: commit.to_owned() };
        Ok(CheckedOut { root: disk.root.clone(), size, unfetched, log: Some(Arc::new(log)) })
    }
}

impl Disk {
    /// Deletes the temporary directories of the previous checkout. If that is not possible, starts an empty checkout.
    fn prepare(home: &Path, known: Option<Self>) -> io::Result<Self> {
        let clean_up = |disk: &Self| disk.temporary.iter().all(|dir| fs::remove_dir_all(dir).is_ok());
        let mut disk = match known {
            Some(disk) if disk.root.exists() && clean_up(&disk) => disk,
            _ => Self::create(home)?,
        };
        disk.temporary = vec![disk.scratch()];
        fs::create_dir(disk.scratch()).map(|()| disk)
    }

    fn create(home: &Path) -> io::Result<Self> {
        for old in fs::read_dir(home)?.flatten().filter(|it| it.file_name().as_bytes().starts_with(PREFIX.as_bytes())) {
            cleanup::log_failure(&old.path(), fs::remove_dir_all(old.path()));
        }
        let root = home.canonicalize()?.join(format!("{PREFIX}{}/files", random::hex::<6>()));
        fs::create_dir_all(&root).map(|()| Self { root, ..Self::default() })
    }

    fn scratch(&self) -> PathBuf {
        self.root.with_file_name("scratch")
    }

    /// Updates the files on disk to the commits of `modules`. Removes the stale files of all modules before it writes
    /// any, because a path can move to another module.
    async fn move_to(mut self, modules: &[Module], size: &mut Size) -> Result<Self, GitError> {
        let mut updates = Vec::new();
        let mut stale = Vec::new();
        for (n, module) in modules.iter().enumerate() {
            let old = self.modules.remove(&key_of(module)).unwrap_or_default();
            let update = Update::plan(module, old, self.scratch().join(n.to_string()), size).await?;
            stale.extend(update.stale.iter().map(|path| module.path.join(path)));
            updates.push(update);
        }
        for ((dir, _), files) in mem::take(&mut self.modules) {
            stale.extend(files.written.keys().map(|path| dir.join(path)));
        }
        self = blocking(move || self.remove(&stale).map(|()| self)).await?;
        for (module, update) in modules.iter().zip(updates) {
            let files = update.write(module, &self.root.join(&module.path), size).await?;
            self.modules.insert(key_of(module), files);
            for path in module.listing.gitlinks.keys() {
                let path = module.path.join(path);
                self = blocking(move || self.add_gitlink(path).map(|()| self)).await?;
            }
        }
        Ok(self)
    }

    /// Removes files, and then all directories that are empty.
    fn remove(&mut self, files: &[PathBuf]) -> io::Result<()> {
        files.iter().try_for_each(|file| fs::remove_file(self.root.join(file)))?;
        let gitlinks = mem::take(&mut self.gitlinks);
        for deepest in files.iter().filter_map(|file| file.parent()).chain(gitlinks.iter().map(PathBuf::as_path)) {
            for dir in deepest.ancestors().take_while(|dir| !dir.as_os_str().is_empty()) {
                if fs::remove_dir(self.root.join(dir)).is_err() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Creates the directory of a submodule. Each path component is checked, because a symbolic link could have the
    /// same name on a case-insensitive file system.
    fn add_gitlink(&mut self, path: PathBuf) -> Result<(), GitError> {
        let mut dir = self.root.clone();
        for name in &path {
            dir.push(name);
            match fs::create_dir(&dir) {
                Ok(()) => fs::set_permissions(&dir, fs::Permissions::from_mode(0o755))?,
                Err(_) if dir.symlink_metadata().is_ok_and(|found| found.is_dir()) => {}
                Err(error) if matches!(error.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::InvalidFilename) => {
                    return Err(GitError::Failed(format!(
                        "the submodule `{}` cannot be created: {error}",
                        path.display()
                    )));
                }
                Err(error) => return Err(error.into()),
            }
        }
        self.gitlinks.push(path);
        Ok(())
    }
}

fn key_of(module: &Module) -> (PathBuf, String) {
    (module.path.clone(), module.remote.address.name())
}
