//! A bare copy of a repository. It is only a cache: whatever it lacks is fetched again.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use longshore_pipeline::FILE_BYTES_MAX;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};
use longshore_protocol::process::blocking;
use longshore_wire::format;

use super::cleanup;
use super::command::{Git, GitError, Remote};
use super::damage::{remove_if_damaged, remove_leftovers};

/// The maximum number of branches and tags. Each of them is a document in the store.
const REFS_MAX: usize = 50_000;

/// If more files than this have changed, all files count as changed.
const CHANGED_MAX: usize = 3_000;

/// How often the mirror's size is checked during a fetch.
const SIZE_INTERVAL: Duration = Duration::from_millis(200);

/// The ref that points to the commit most recently fetched by its id.
const LAST_FETCHED: &str = "refs/fetched/last";

/// Git's messages for a commit that the remote hides, and for an id in a different object format.
const NO_SUCH_COMMIT: [&str; 2] = ["unadvertised object", "couldn't find remote ref"];

const BRANCHES_AND_TAGS: [&str; 2] = ["+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*"];

/// Maps the full names of branches and tags to object ids.
pub type Refs = BTreeMap<String, String>;

/// A bare copy of a repository. Only one task may use a mirror at a time.
#[derive(Clone, Debug)]
pub struct Mirror {
    /// The absolute path of the mirror.
    pub(super) dir: PathBuf,
    /// The size limit for the mirror, and also for all files of one commit together.
    pub(super) bytes_max: u64,
}

/// The details of a commit that are shown to users.
pub struct Commit {
    /// The commit's full id.
    pub id: String,
    /// The author's name.
    pub author: String,
    /// The whole message.
    pub message: String,
}

/// The hash function that names a repository's objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectFormat {
    Sha1,
    Sha256,
}

impl ObjectFormat {
    pub(super) fn of(id: &str) -> Self {
        if id.len() == 64 { Self::Sha256 } else { Self::Sha1 }
    }

    /// The flag that selects this format in `git init`.
    pub(super) fn flag(self) -> &'static str {
        match self {
            Self::Sha1 => "--object-format=sha1",
            Self::Sha256 => "--object-format=sha256",
        }
    }
}

impl Mirror {
    /// Describes a mirror at the absolute path `dir`. The first fetch creates the directory.
    pub fn new(dir: PathBuf, bytes_max: u64) -> Self {
        Self { dir, bytes_max }
    }

    pub(super) fn git(&self, args: &[&str]) -> Git {
        Git::of(&self.dir).reading(&self.dir).args(args)
    }

    /// Updates the mirror's branches and tags to match the remote.
    pub async fn fetch(&self, remote: &Remote) -> Result<(), GitError> {
        let had_commits = self.dir.exists();
        match self.fetch_refs(remote, &BRANCHES_AND_TAGS).await {
            // Commits of old pull requests may have filled the mirror. The failed fetch deleted the mirror, so retry
            // once.
            Err(GitError::TooLarge(_)) if had_commits => self.fetch_refs(remote, &BRANCHES_AND_TAGS).await,
            fetched => fetched,
        }
    }

    /// Fetches one commit by its id. Returns whether the remote still has it.
    pub async fn fetch_commit(&self, remote: &Remote, id: &str) -> Result<bool, GitError> {
        // Store the commit under a ref, or the next fetch would not tell the remote that we already have it.
        match self.fetch_refs(remote, &[&format!("+{id}:{LAST_FETCHED}")]).await {
            Err(GitError::Denied(_)) => Ok(false),
            Err(GitError::Unavailable(said)) if NO_SUCH_COMMIT.iter().any(|words| said.contains(words)) => Ok(false),
            fetched => fetched.map(|()| true),
        }
    }

    /// Fetches the refspecs `specs`. Starts again with an empty mirror if the mirror is damaged, or if its object
    /// format differs from the remote's.
    async fn fetch_refs(&self, remote: &Remote, specs: &[&str]) -> Result<(), GitError> {
        if !self.dir.join("HEAD").exists() {
            self.create(ObjectFormat::Sha1).await?;
        }
        let error = match self.fetch_within_limit(remote, specs).await {
            Err(error @ GitError::Unavailable(_)) => error,
            done => return done,
        };
        // Check the mirror for damage only if the remote is reachable.
        let Ok(refs) = advertised(remote).await else { return Err(error) };
        let own = self.git(&["rev-parse", "--show-object-format"]).run_in_time().await.unwrap_or_default();
        let own = if own.starts_with(b"sha256") { ObjectFormat::Sha256 } else { ObjectFormat::Sha1 };
        let format = refs.values().next().map_or(own, |id| ObjectFormat::of(id));
        if format == own && !remove_if_damaged(&self.dir).await? {
            return Err(error);
        }
        self.create(format).await?;
        if specs != BRANCHES_AND_TAGS {
            // Fetch the branches and tags into the new mirror too, or they would look deleted.
            self.fetch_within_limit(remote, &BRANCHES_AND_TAGS).await?;
        }
        self.fetch_within_limit(remote, specs).await
    }

    async fn fetch_within_limit(&self, remote: &Remote, specs: &[&str]) -> Result<(), GitError> {
        let before = self.packs().await;
        // Always store objects as a pack, so that listing one directory shows how much was downloaded.
        let fetch = self.git(&["-c", "fetch.unpackLimit=1", "fetch", "--quiet", "--prune", "--no-tags"]);
        let fetch = fetch.args(["--no-write-fetch-head", "--no-auto-gc", "--no-recurse-submodules"]);
        let has_grown = async {
            while self.is_within_limit().await {
                tokio::time::sleep(SIZE_INTERVAL).await;
            }
        };
        let fetched = tokio::select! {
            fetched = fetch.remote(remote).args(specs).output() => Some(fetched),
            () = has_grown => None,
        };
        let dir = self.dir.clone();
        match fetched {
            Some(Ok(_)) if self.is_within_limit().await => Ok(()),
            Some(Err(error)) => {
                blocking(move || remove_leftovers(&dir)).await;
                Err(error)
            }
            _ => {
                // The fetch exceeded the size limit. If a single huge commit is the cause, delete only the newly
                // fetched packs. An untrusted user must not be able to get the whole mirror deleted.
                let is_alone = specs.len() == 1 && before.values().sum::<u64>() <= self.bytes_max / 2;
                let mut added = self.packs().await.into_keys().filter(move |pack| !before.contains_key(pack));
                blocking(move || {
                    if !is_alone {
                        return fs::remove_dir_all(dir);
                    }
                    let last_fetched = dir.join(LAST_FETCHED);
                    cleanup::log_failure(&last_fetched, fs::remove_file(&last_fetched));
                    added.try_for_each(fs::remove_file).map(|()| remove_leftovers(&dir))
                })
                .await?;
                let limit = format::bytes(self.bytes_max);
                Err(GitError::TooLarge(format!("the repository has more than {limit} (--repository-bytes)")))
            }
        }
    }

    /// Replaces whatever is in the mirror's directory with an empty repository.
    async fn create(&self, format: ObjectFormat) -> Result<(), GitError> {
        cleanup::remove_directory(&self.dir).await;
        let init = Git::new().args(["init", "--quiet", "--bare", "--template=", format.flag()]).args([&self.dir]);
        init.output().await.map(drop).map_err(|error| GitError::Unavailable(error.to_string()))
    }

    /// The mirror's pack files, with their sizes.
    async fn packs(&self) -> BTreeMap<PathBuf, u64> {
        let packs = self.dir.join("objects/pack");
        let files = move || fs::read_dir(packs).into_iter().flatten().flatten();
        blocking(move || files().filter_map(|file| Some((file.path(), file.metadata().ok()?.len()))).collect()).await
    }

    pub(super) async fn bytes(&self) -> u64 {
        self.packs().await.values().sum()
    }

    async fn is_within_limit(&self) -> bool {
        self.bytes().await <= self.bytes_max
    }

    /// Deletes the mirror. The next fetch starts from scratch.
    pub async fn discard(&self) {
        cleanup::remove_directory(&self.dir).await;
    }

    /// Merges the pack files when there are many, and deletes objects that have been unreachable for two weeks.
    pub async fn collect_garbage(&self) {
        if let Err(error) = self.git(&["gc", "--auto", "--quiet"]).output().await {
            tracing::warn!(%error, "cannot clean a mirror up");
        }
    }

    /// Lists the mirror's branches and tags.
    pub async fn refs(&self) -> Result<Refs, GitError> {
        let list = self.git(&["for-each-ref", "--format=%(objectname)\t%(refname)", "refs/heads", "refs/tags"]);
        refs_in(&list.text().await?)
    }

    /// Looks up a commit by its id. If `id` identifies a tag object, returns the tagged commit.
    pub async fn commit(&self, id: &str) -> Result<Option<Commit>, GitError> {
        let show = self.git(&["log", "-1", "--format=%H%n%<(200,trunc)%an%n%B", &format!("{id}^{{commit}}"), "--"]);
        Ok(show.answer().await?.and_then(|text| {
            let mut parts = text.splitn(3, '\n').map(|part| part.trim().to_owned());
            Some(Commit { id: parts.next()?, author: parts.next()?, message: parts.next()? })
        }))
    }

    /// Whether `new` is `old` or a descendant of `old`. Returns `false` if they differ and either is missing.
    pub async fn leads_to(&self, old: &str, new: &str) -> Result<bool, GitError> {
        Ok(old == new || self.git(&["merge-base", "--is-ancestor", old, new]).answer().await?.is_some())
    }

    /// The newest commit that two commits have in common.
    pub async fn merge_base(&self, one: &str, other: &str) -> Result<Option<String>, GitError> {
        Ok(self.git(&["merge-base", one, other]).answer().await?.map(|id| id.trim().to_owned()))
    }

    /// The paths that differ in the range `A..B`, or since the merge base for `A...B`. Returns `None` if git cannot
    /// compute the diff, if too many paths differ, or if a changed file such as `.gitattributes` affects other files. A
    /// submodule is listed twice: as its path, and with a trailing `/` for the files in it.
    pub async fn changed(&self, range: &str) -> Result<Option<Vec<String>>, GitError> {
        let diff = self.git(&["diff", "--raw", "--no-renames", "--ignore-submodules=none", "-z", range, "--"]);
        let text = match diff.in_bounded_memory().at_most(CHANGED_MAX as u64 * 256).answer().await {
            Err(GitError::TooLarge(_)) => None,
            listed => listed?,
        };
        let paths = text.as_deref().map(paths_in);
        let affects_others =
            |path: &String| matches!(path.rsplit('/').next(), Some(".gitattributes" | ".gitmodules" | ".lfsconfig"));
        Ok(paths.filter(|paths| paths.len() <= CHANGED_MAX && !paths.iter().any(affects_others)))
    }

    /// The names of the files directly in a directory of a commit, each with its id. A symlink has no id.
    pub async fn files_in(&self, commit: &str, dir: &str) -> Result<Vec<(String, Option<String>)>, GitError> {
        let list = self.git(&["ls-tree", "-z", commit, "--", &format!("{dir}/")]).text().await?;
        let files = list.split_terminator('\0').filter_map(|line| {
            let (about, path) = line.split_once('\t')?;
            let (mode, id) = about.split_once(" blob ")?;
            Some((path.rsplit('/').next()?.to_owned(), (mode != "120000").then(|| id.to_owned())))
        });
        Ok(files.collect())
    }

    /// Reads the text of a pipeline file by its blob id. The inner error is a message that tells the file's author what
    /// is wrong with it.
    pub async fn text(&self, id: &str) -> Result<Result<String, String>, GitError> {
        // Allow twice the size limit plus two bytes, because a file in UTF-16 is twice as large and has a byte order
        // mark.
        match self.git(&["cat-file", "blob", id]).at_most(2 * FILE_BYTES_MAX as u64 + 2).output().await {
            Err(GitError::TooLarge(_)) => Ok(Err(format!("the file has more than {FILE_BYTES_MAX} bytes"))),
            bytes => Ok(decode(bytes?).map_err(|error| format!("the file cannot be read: {error}; {SAVE_AS_UTF8}"))),
        }
    }
}

/// The branches and tags of a remote.
pub(crate) async fn advertised(remote: &Remote) -> Result<Refs, GitError> {
    refs_in(&Git::new().args(["ls-remote", "--heads", "--tags", "--refs"]).remote(remote).text().await?)
}

/// The branch that a clone would check out; empty if the remote does not say.
pub async fn default_branch(remote: &Remote) -> Result<String, GitError> {
    let list = Git::new().args(["ls-remote", "--symref"]).remote(remote).args(["HEAD"]).text().await?;
    let branch = list.lines().find_map(|line| line.strip_prefix("ref: refs/heads/")?.strip_suffix("\tHEAD"));
    Ok(branch.unwrap_or_default().to_owned())
}

/// Returns the changed paths in the output of `git diff --raw`. Each change of a raw diff has two fields:
/// `:OLD_MODE NEW_MODE …`, and the path.
fn paths_in(diff: &str) -> Vec<String> {
    let mut paths = Vec::new();
    let mut fields = diff.split_terminator('\0');
    while let Some((change, path)) = fields.next().zip(fields.next()) {
        paths.push(path.to_owned());
        if change.split(' ').take(2).any(|mode| mode.ends_with("160000")) {
            paths.push(format!("{path}/"));
        }
    }
    paths
}

fn refs_in(list: &str) -> Result<Refs, GitError> {
    if list.lines().count() > REFS_MAX {
        return Err(GitError::TooLarge(format!("the repository has more than {REFS_MAX} branches and tags")));
    }
    let pairs = list.lines().filter_map(|line| line.split_once('\t'));
    Ok(pairs.map(|(id, name)| (name.to_owned(), id.to_owned())).collect())
}

/// Whether `text` is the full id of an object, in SHA-1 or SHA-256.
pub fn is_object_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
