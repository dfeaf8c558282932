//! Finds and fetches the submodules of a commit recursively, as `git clone --recursive` does.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use futures_util::future::BoxFuture;

use super::address::Address;
use super::command::{GitError, Remote};
use super::listing::{Listing, Size};
use super::mirror::Mirror;

/// The limit of submodules, including nested ones. Each needs a fetch, and submodules can form a cycle.
const SUBMODULES_MAX: usize = 100;

/// Chooses the credentials for each submodule of a checkout.
pub trait SubmoduleAccess: Sync {
    /// Returns where and how to fetch the submodule that a commit names by `address`.
    /// [`GitError::Denied`] fails the checkout for good.
    fn remote(&self, address: Address) -> BoxFuture<'_, Result<Remote, GitError>>;
}

/// One repository of a checkout: the main one, or a submodule.
pub(super) struct Module {
    /// The module's directory within the checkout. Empty for the main repository.
    pub(super) path: PathBuf,
    pub(super) remote: Remote,
    pub(super) mirror: Mirror,
    pub(super) commit: String,
    pub(super) listing: Listing,
}

pub(super) struct Submodules<'a> {
    /// The coordinator's directory for the main repository. Submodule mirrors in this directory are kept between
    /// checkouts.
    pub(super) home: &'a Path,
    /// The directory for mirrors that are removed with this checkout.
    pub(super) scratch: &'a Path,
    pub(super) access: &'a dyn SubmoduleAccess,
}

/// The settings of `.gitmodules` that decide which files a clone has. `branch`, `shallow`, `ignore` and
/// `fetchRecurseSubmodules` are ignored, because a clone always checks out the submodule commit that the parent
/// repository records.
#[derive(Clone, Copy, Default)]
struct Settings<'a> {
    path: Option<&'a str>,
    url: Option<&'a str>,
    update: Option<&'a str>,
}

impl Submodules<'_> {
    /// Finds the submodules of `modules` recursively, and appends each to the list after its parent. Adds the number of
    /// their files and the size of their mirrors to `size`.
    pub(super) async fn add_to(&self, modules: &mut Vec<Module>, size: &mut Size) -> Result<(), GitError> {
        let mut next = 0;
        while let Some(parent) = modules.get(next) {
            next += 1;
            if parent.listing.gitlinks.is_empty() {
                continue;
            }
            let config = parent.listing.config(&parent.mirror, ".gitmodules").await?;
            let by_path = settings_by_path(&config);
            let mut children = Vec::new();
            for (path, commit) in &parent.listing.gitlinks {
                // As in a clone, a submodule that `.gitmodules` does not name stays empty.
                let Some(settings) = by_path.get(&*path.to_string_lossy()) else { continue };
                let path = parent.path.join(path);
                match settings.update {
                    Some("none") => continue,
                    None | Some("checkout" | "merge" | "rebase") => {}
                    Some(_) => return Err(failure(&path, "has an `update` that git does not allow in .gitmodules")),
                }
                if modules.len() + children.len() > SUBMODULES_MAX {
                    return Err(failure(&path, &format!("is one of more than {SUBMODULES_MAX}")));
                }
                let url = settings.url.ok_or_else(|| failure(&path, "has no `url` in .gitmodules"))?;
                children.push(self.load(parent, path, url, commit, size).await?);
            }
            modules.extend(children);
        }
        Ok(())
    }

    async fn load(
        &self,
        parent: &Module,
        path: PathBuf,
        url: &str,
        commit: &str,
        size: &mut Size,
    ) -> Result<Module, GitError> {
        let address = parent.remote.address.submodule(url).ok_or_else(|| failure(&path, "is on another Git host"))?;
        let remote = match self.access.remote(address).await {
            Err(GitError::Denied(why)) => return Err(failure(&path, &format!("cannot be read: {why}"))),
            remote => remote?,
        };
        let mirror = self.mirror_of(&remote, parent.mirror.bytes_max);
        match fetch(&mirror, &remote, commit).await {
            Ok(true) => {}
            Ok(false) => return Err(failure(&path, &format!("has no commit {commit}"))),
            Err(GitError::Denied(_)) if remote.authorization.is_none() => {
                return Err(failure(&path, "cannot be read without a token, and forks get none"));
            }
            Err(GitError::Denied(said)) => return Err(failure(&path, &format!("cannot be read: {said}"))),
            Err(error) => return Err(error),
        }
        size.bytes += mirror.bytes().await;
        size.check_room(0, mirror.bytes_max)?;
        let listing = Listing::of(&mirror, commit, size).await?;
        Ok(Module { path, remote, mirror, commit: commit.to_owned(), listing })
    }

    /// Returns the mirror for a submodule. A mirror that is fetched without a token is temporary. So untrusted code can
    /// neither read what was fetched with a token, nor fill the disk.
    fn mirror_of(&self, remote: &Remote, bytes_max: u64) -> Mirror {
        let name = format!("submodule-{}", &blake3::hash(remote.address.name().as_bytes()).to_hex()[..32]);
        Mirror::new(if remote.authorization.is_some() { self.home } else { self.scratch }.join(name), bytes_max)
    }
}

fn failure(path: &Path, why: &str) -> GitError {
    let hint = "`checkout: {submodules: false}` leaves submodules out";
    GitError::Failed(format!("the submodule `{}` {why}; {hint}", path.display()))
}

/// Fetches a submodule, and returns whether the mirror now has the commit. Even a known commit needs a fetch, because
/// it may have a new tag, or the token may have lost its access.
async fn fetch(mirror: &Mirror, remote: &Remote, id: &str) -> Result<bool, GitError> {
    mirror.fetch(remote).await?;
    mirror.collect_garbage().await;
    Ok(mirror.commit(id).await?.is_some() || mirror.fetch_commit(remote, id).await?)
}

/// Groups the settings of `.gitmodules` by submodule path. As in git, the last value of a key wins, and so does the
/// last submodule that claims a path.
fn settings_by_path(config: &[(String, String)]) -> BTreeMap<&str, Settings<'_>> {
    let mut by_name = BTreeMap::<&str, Settings<'_>>::new();
    let mut names = BTreeMap::new();
    for (key, value) in config {
        let Some((name, key)) = key.strip_prefix("submodule.").and_then(|rest| rest.rsplit_once('.')) else { continue };
        // As git does, skip a name that would lead out of `.git/modules`.
        if name.is_empty() || name.split(['/', '\\']).any(|part| part == "..") {
            continue;
        }
        let settings = by_name.entry(name).or_default();
        match key {
            "path" if !value.starts_with('-') => {
                if let Some(earlier) = settings.path.replace(value) {
                    names.remove(earlier);
                }
                names.insert(value.as_str(), name);
            }
            "url" if !value.starts_with('-') => settings.url = Some(value),
            "update" => settings.update = Some(value),
            _ => {}
        }
    }
    names.into_iter().map(|(path, name)| (path, by_name[name])).collect()
}
