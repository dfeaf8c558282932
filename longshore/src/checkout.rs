//! What templates know of the directory of a pipeline file: `git` and `hash`.

use std::process::{Command, Output, Stdio};

use longshore_coordinator::sources::{Directory, hash_files};
use longshore_pipeline::{Checkout, Git};
use longshore_protocol::BlobHash;

/// A directory of this machine.
#[derive(Debug)]
pub(crate) struct Local(pub(crate) Directory);

impl Checkout for Local {
    fn git(&self) -> Result<Git, String> {
        let head = self.run_git(&["rev-parse", "--verify", "--quiet", "HEAD"])?;
        if !head.status.success() {
            return Err(match first_line(&head.stderr) {
                said if said.is_empty() => "the git repository has no commit yet".to_owned(),
                said => format!("git says `{said}`"),
            });
        }
        // Not `--short`, which writes `heads/main` if a tag has the same name.
        let branch = first_line(&self.run_git(&["symbolic-ref", "--quiet", "HEAD"])?.stdout);
        let tags = self.run_git(&[
            "for-each-ref",
            "--points-at=HEAD",
            "--sort=-version:refname",
            "--format=%(refname)",
            "refs/tags",
        ])?;
        Ok(Git {
            commit: first_line(&head.stdout),
            branch: branch.strip_prefix("refs/heads/").unwrap_or_default().to_owned(),
            tag: first_line(&tags.stdout).strip_prefix("refs/tags/").unwrap_or_default().to_owned(),
        })
    }

    fn hash(&self, pattern: &str) -> Result<BlobHash, String> {
        hash_files(pattern, &self.0)
    }
}

impl Local {
    fn run_git(&self, args: &[&str]) -> Result<Output, String> {
        let mut git = Command::new("git");
        // A hook has these variables, and they name its own repository whatever the directory.
        git.arg("-C").arg(self.0.path()).args(args).env_remove("GIT_DIR").env_remove("GIT_WORK_TREE");
        git.stdin(Stdio::null()).output().map_err(|error| format!("`git` cannot be started: {error}"))
    }
}

fn first_line(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).lines().next().unwrap_or_default().to_owned()
}
