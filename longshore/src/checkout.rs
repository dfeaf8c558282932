//! Provides the template values that depend on a pipeline file's directory: `git` and `hash`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Output;

use longshore_inputs::sources::{Directory, git_command, hash_files};
use longshore_pipeline::{Checkout, Git, has_triggers};
use longshore_protocol::BlobHash;
use longshore_wire::repositories::PIPELINES_DIR;

/// The local directory to which a pipeline's paths are relative.
#[derive(Debug)]
pub(crate) struct Local {
    directory: Directory,
    /// Whether the pipeline file has an `on` section, which means that it is meant to be started by repository events.
    is_of_repository: bool,
}

impl Checkout for Local {
    fn git(&self) -> Result<Git, String> {
        let head = self.run_git(&["rev-parse", "--verify", "--quiet", "HEAD"])?;
        if !head.status.success() {
            return Err(match first_line(&head.stderr) {
                said if said.is_empty() => "the git repository has no commit yet".to_owned(),
                said => format!("git says `{said}`"),
            });
        }
        // Do not use `--short`, because it prints `heads/main` instead of `main` if a tag has the same name as the
        // branch.
        let branch = first_line(&self.run_git(&["symbolic-ref", "--quiet", "HEAD"])?.stdout);
        let tags = self.run_git(&[
            "for-each-ref",
            "--points-at=HEAD",
            "--sort=-version:refname",
            "--format=%(refname)",
            "refs/tags",
        ])?;
        let tag = first_line(&tags.stdout).strip_prefix("refs/tags/").unwrap_or_default().to_owned();
        let branch = match branch.strip_prefix("refs/heads/") {
            Some(branch) => branch.to_owned(),
            None if self.is_of_repository && tag.is_empty() => self.only_branch()?,
            None => String::new(),
        };
        Ok(Git { commit: first_line(&head.stdout), branch, tag })
    }

    fn hash(&self, pattern: &str) -> Result<BlobHash, String> {
        hash_files(pattern, &self.directory)
    }

    fn text(&self, path: &str) -> Result<String, String> {
        self.directory.text(path)
    }
}

impl Local {
    /// Finds the directory to which a pipeline file's paths are relative. This is the repository's root if the pipeline
    /// has the key `on`, and otherwise the file's own directory.
    pub(crate) fn of_file(file: &Path, text: &str) -> Self {
        let own = Self::of_directory(file.parent().unwrap_or(Path::new("")));
        if !has_triggers(text) {
            return own;
        }
        let root = match own.path().canonicalize().or_else(|_| std::env::current_dir()) {
            Ok(dir) if dir.ends_with(PIPELINES_DIR) => dir.parent().map(Path::to_owned),
            Ok(dir) => dir.ancestors().find(|above| above.join(".git").exists()).map(Path::to_owned),
            Err(_) => None,
        };
        Self { directory: root.map_or(own.directory, Directory::own), is_of_repository: true }
    }

    pub(crate) fn of_directory(dir: &Path) -> Self {
        Self { directory: Directory::own(dir.to_owned()), is_of_repository: false }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// For a detached checkout, finds the local or remote branch at its commit, if there is exactly one.
    fn only_branch(&self) -> Result<String, String> {
        let list = ["for-each-ref", "--points-at=HEAD", "--format=%(refname)", "refs/heads", "refs/remotes"];
        let text = String::from_utf8_lossy(&self.run_git(&list)?.stdout).into_owned();
        let of_remote = |name| Some(str::strip_prefix(name, "refs/remotes/")?.split_once('/')?.1);
        let names = text.lines().filter_map(|name| name.strip_prefix("refs/heads/").or_else(|| of_remote(name)));
        let names: BTreeSet<&str> = names.filter(|name| *name != "HEAD").collect();
        Ok(names.first().filter(|_| names.len() == 1).map_or_default(|name| (*name).to_owned()))
    }

    fn run_git(&self, args: &[&str]) -> Result<Output, String> {
        git_command(self.directory.path())
            .args(args)
            .output()
            .map_err(|error| format!("`git` cannot be started: {error}"))
    }
}

fn first_line(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).lines().next().unwrap_or_default().to_owned()
}
