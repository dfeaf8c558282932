//! Creates the `.git` directory of a checkout.

use std::path::Path;

use super::command::{Git, GitError};
use super::mirror::ObjectFormat;
use super::submodules::Module;

/// The branches of a checkout with history.
#[derive(Clone, Copy, Default)]
pub struct History<'a> {
    /// The branch to check out. Without one, `HEAD` is detached.
    pub branch: Option<&'a str>,
    /// The base branch, if the checkout is for a pull request.
    pub base: Option<&'a str>,
}

impl History<'_> {
    /// Creates `.git` in `dir`, with only the history of the commit and of the base branch, and the tags in that
    /// history. Neither the mirror's path nor a token appears in `.git`.
    pub(super) async fn write(self, module: &Module, dir: &Path) -> Result<(), GitError> {
        let Module { mirror, commit, remote, .. } = module;
        Git::new()
            .args(["init", "--quiet", "--template=", ObjectFormat::of(commit).flag()])
            .args([dir])
            .output()
            .await?;
        let git = |args: &[&str]| {
            Git::of(&dir.join(".git")).env("GIT_WORK_TREE", dir).args(["-c", "core.logAllRefUpdates=false"]).args(args)
        };
        let head = self.branch.map_or_else(|| "refs/checked-out".to_owned(), |branch| format!("refs/heads/{branch}"));
        let mut specs = vec![format!("+{commit}:{head}")];
        if let Some(base) = self.base {
            // Skip the base branch if it has been deleted since the event.
            if let Some(tip) = mirror.commit(&format!("refs/heads/{base}")).await? {
                specs.push(format!("+{}:refs/remotes/origin/{base}", tip.id));
            }
        } else if let Some(branch) = self.branch {
            specs.push(format!("+{commit}:refs/remotes/origin/{branch}"));
        }
        let fetch =
            git(&["-c", "fetch.unpackLimit=1", "fetch", "--quiet", "--update-head-ok", "--no-write-fetch-head"]);
        let fetch = fetch.args(["--no-auto-gc", "--no-recurse-submodules"]).args([&mirror.dir]).args(specs);
        fetch.reading(&mirror.dir).output().await?;
        if self.branch.is_some() {
            git(&["symbolic-ref", "HEAD", &head]).output().await?;
        } else {
            git(&["update-ref", "--no-deref", "HEAD", commit]).output().await?;
        }
        git(&["remote", "add", "origin", &remote.address.url()]).output().await?;
        if !module.listing.gitlinks.is_empty() {
            git(&["config", "submodule.active", "."]).output().await?;
        }
        git(&["read-tree", commit]).output().await.map(drop)
    }
}
