//! Fills the directories of submodules, and of theirs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::command::{GitError, Remote};
use super::files::{Link, Size, write_files};
use super::mirror::Mirror;

/// With those of submodules. Each is a fetch, and they may name each other.
const SUBMODULES_MAX: usize = 100;

pub(super) struct Submodules<'a> {
    /// The directory of the repository, where the mirrors of its submodules stay.
    pub(super) home: &'a Path,
    /// For what goes with this checkout.
    pub(super) scratch: &'a Path,
    /// The checkout, without links in its path.
    pub(super) root: &'a Path,
}

impl Submodules<'_> {
    pub(super) async fn check_out(
        &self,
        (mirror, remote): (&Mirror, &Remote),
        commit: &str,
        links: Vec<Link>,
        size: &mut Size,
    ) -> Result<(), GitError> {
        tokio::fs::create_dir_all(self.scratch).await?;
        let mut parents = vec![(mirror.clone(), remote.clone(), commit.to_owned(), PathBuf::new(), links)];
        let mut count = 0;
        while let Some((mirror, remote, commit, base, links)) = parents.pop() {
            let addresses = if links.is_empty() { BTreeMap::new() } else { addresses(&mirror, &commit).await? };
            // As for git, one that `.gitmodules` does not name stays empty.
            for (path, id, written) in links.iter().filter_map(|(path, id)| Some((path, id, addresses.get(path)?))) {
                let (path, files) = (base.join(path), self.root.join(&base).join(path));
                let wrong = |why: &str| {
                    let hint = "`checkout: {submodules: false}` leaves submodules out";
                    GitError::Failed(format!("the submodule `{}` {why}; {hint}", path.display()))
                };
                count += 1;
                if count > SUBMODULES_MAX {
                    return Err(wrong(&format!("is one of more than {SUBMODULES_MAX}")));
                }
                let address = remote.address.submodule(written).ok_or_else(|| wrong("is on another forge"))?;
                let remote = Remote { address, ..remote.clone() };
                let own = self.mirror_of(&remote, mirror.bytes_max);
                match fetch(&own, &remote, id).await {
                    Ok(true) => {}
                    Ok(false) => return Err(wrong(&format!("has no commit {id}"))),
                    Err(GitError::Denied(_)) if remote.authorization.is_none() => {
                        return Err(wrong("cannot be read without a token, and forks get none"));
                    }
                    Err(GitError::Denied(said)) => return Err(wrong(&format!("cannot be read: {said}"))),
                    Err(error) => return Err(error),
                }
                size.bytes += own.bytes().await;
                let links = write_files(&own, id, (&files, &self.scratch.join(count.to_string())), size).await?;
                parents.push((own, remote, id.clone(), path, links));
            }
        }
        Ok(())
    }

    /// Without a token nothing is kept: a stranger neither finds what a token has fetched, nor fills the disk.
    fn mirror_of(&self, remote: &Remote, bytes_max: u64) -> Mirror {
        let name = format!("submodule-{}", &blake3::hash(remote.address.name().as_bytes()).to_hex()[..32]);
        Mirror::new(if remote.authorization.is_some() { self.home } else { self.scratch }.join(name), bytes_max)
    }
}

/// Whether the mirror has the commit afterwards.
async fn fetch(mirror: &Mirror, remote: &Remote, id: &str) -> Result<bool, GitError> {
    if mirror.commit(id).await?.is_some() {
        return Ok(true);
    }
    mirror.fetch(remote).await?;
    mirror.collect_garbage().await;
    Ok(mirror.commit(id).await?.is_some() || mirror.fetch_commit(remote, id).await?)
}

/// What `.gitmodules` says, by path.
async fn addresses(mirror: &Mirror, commit: &str) -> Result<BTreeMap<PathBuf, String>, GitError> {
    let read = mirror.git(&["config", "--no-includes", "--list", "-z", "--blob", &format!("{commit}:.gitmodules")]);
    let text = read.at_most(1 << 20).answer().await?.unwrap_or_default();
    let values: BTreeMap<&str, &str> = text.split('\0').filter_map(|entry| entry.split_once('\n')).collect();
    let of_path = |(key, path): (&&str, &&str)| {
        let url = values.get(&*format!("{}.url", key.strip_suffix(".path")?))?;
        Some((PathBuf::from(path), (*url).to_owned()))
    };
    Ok(values.iter().filter_map(of_path).collect())
}
