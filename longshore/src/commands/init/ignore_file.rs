//! The project's first `.longshoreignore`.
//!
//! Without the file, `longshore run` would test with packages and build products that the user's machine has made, and
//! could pass where a push of the same commit fails.

use std::process::{Command, Stdio};

use ignore::gitignore::GitignoreBuilder;

use super::project::Project;
use crate::failure::Failure;

pub(super) const NAME: &str = ".longshoreignore";

const HEAD: &str = "# Steps get every file of the project except these. Longshore does not read .gitignore.\n";

/// What the tools of the supported languages install or build in a project.
const PRODUCTS: [&str; 8] =
    ["node_modules/", "/target/", ".venv/", "/venv/", ".tox/", "__pycache__/", ".*_cache/", "*.egg-info/"];

/// Lists the usual build products, and then the patterns of the project's `.gitignore`.
pub(super) fn text(project: &Project) -> Result<String, Failure> {
    let gitignore = project.text(".gitignore")?;
    let own = gitignore.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let tracked = tracked_files();
    let mut text = HEAD.to_owned();
    for pattern in PRODUCTS.into_iter().chain(own.filter(|line| !PRODUCTS.contains(line))) {
        if is_harmless(pattern, &tracked) {
            text.push_str(pattern);
            text.push('\n');
        }
    }
    Ok(text)
}

/// Whether a pattern is valid and excludes no tracked file. Git keeps a file that was added despite `.gitignore`, but
/// Longshore would leave the file out.
fn is_harmless(pattern: &str, tracked: &[String]) -> bool {
    let mut builder = GitignoreBuilder::new("");
    let matcher = builder.add_line(None, pattern).and_then(|builder| builder.build());
    matcher
        .is_ok_and(|matcher| !tracked.iter().any(|file| matcher.matched_path_or_any_parents(file, false).is_ignore()))
}

/// The files that Git tracks although a usual pattern or `.gitignore` excludes them. Outside a repository, there are
/// none.
fn tracked_files() -> Vec<String> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--cached", "--ignored", "--exclude-standard"]);
    git.args(PRODUCTS.map(|pattern| format!("--exclude={pattern}")));
    let listed = git.stdin(Stdio::null()).output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&listed).split_terminator('\0').map(str::to_owned).collect()
}
