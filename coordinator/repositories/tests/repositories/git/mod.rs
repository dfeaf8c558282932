//! Mirrors and checkouts of repositories in a temporary directory.

mod addresses;
mod damage;
mod history;
mod lfs;
mod lfs_server;
mod mirrors;
mod queries;
mod submodules;
mod trees;

use std::fs;
use std::path::{Path, PathBuf};

use longshore_coordinator_repositories::git::{Address, CheckedOut, GitError, Mirror, Remote, Tree, Wanted};
use longshore_fake_forge::GitRepository;
use longshore_protocol::secret::SecretValue;
use tempfile::TempDir;

/// An origin, with the coordinator's mirror and checkout of it.
struct Mirrored {
    origin: GitRepository,
    remote: Remote,
    mirror: Mirror,
    tree: Tree,
    dir: TempDir,
}

impl Mirrored {
    fn new() -> Self {
        Self::limited(64 << 20)
    }

    fn limited(bytes_max: u64) -> Self {
        let dir = TempDir::new().unwrap();
        let origin = GitRepository::create(&dir.path().join("origin"));
        let home = dir.path().join("home");
        fs::create_dir(&home).unwrap();
        let mirror = Mirror::new(home.join("mirror"), bytes_max);
        Self { remote: anonymous(origin.dir.to_str().unwrap()), origin, mirror, tree: Tree::new(home), dir }
    }

    /// A path in the coordinator's directory for the repository.
    fn home(&self, path: &str) -> PathBuf {
        self.dir.path().join("home").join(path)
    }

    async fn fetch(&self) -> Result<(), GitError> {
        self.mirror.fetch(&self.remote).await
    }

    /// Fetches, and checks a commit out without submodules and history.
    async fn check_out(&mut self, commit: &str) -> Result<CheckedOut, GitError> {
        self.fetch().await.unwrap();
        self.tree.check_out(&self.mirror, commit, plain(&self.remote)).await
    }

    /// Commits files to `main`, and checks that commit out.
    async fn advance(&mut self, files: &[(&str, &str)]) -> CheckedOut {
        let commit = self.origin.commit("main", files);
        self.check_out(&commit).await.unwrap()
    }
}

fn plain(remote: &Remote) -> Wanted<'_> {
    Wanted { remote, lfs_fork: None, submodules: None, history: None }
}

fn anonymous(url: &str) -> Remote {
    Remote { address: Address::parse(url).unwrap(), authorization: None }
}

fn with_token(url: &str) -> Remote {
    Remote { authorization: Some(SecretValue("Basic token".to_owned())), ..anonymous(url) }
}

fn read(checkout: &CheckedOut, path: &str) -> String {
    fs::read_to_string(checkout.root.join(path)).unwrap()
}

/// The sorted paths of all files and directories below `dir`.
fn paths_in(dir: &Path) -> Vec<String> {
    let entries = walkdir::WalkDir::new(dir).min_depth(1).sort_by_file_name().into_iter();
    entries.map(|entry| entry.unwrap().path().strip_prefix(dir).unwrap().display().to_string()).collect()
}

/// Bytes that do not compress, and that are the same for the same seed.
fn noise(seed: &str, bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    blake3::Hasher::new().update(seed.as_bytes()).finalize_xof().fill(&mut noise);
    noise
}
