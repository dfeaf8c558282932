//! The project's first `.longshoreignore`.
//!
//! Without the file, `longshore run` would test with packages and build products that the user's machine has made, and
//! could pass where a push of the same commit fails.

use std::path::Path;

use ignore::Match;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use longshore_inputs::sources::has_windows_separator;

use super::project::Project;
use crate::failure::Failure;

const HEAD: &str = "# Steps get every file of the project except these. Longshore does not read .gitignore.\n";

/// What the tools of the supported languages install or build in a project.
const PRODUCTS: [&str; 8] =
    ["node_modules/", "/target/", ".venv/", "/venv/", ".tox/", "__pycache__/", ".*_cache/", "*.egg-info/"];

/// Lists the usual build products, and then the patterns of the project's `.gitignore`.
pub(super) fn text(project: &Project) -> Result<String, Failure> {
    let gitignore = project.text(".gitignore")?;
    let own = gitignore.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let all = PRODUCTS.into_iter().chain(own.filter(|line| !PRODUCTS.contains(line)));
    let mut patterns: Vec<&str> = all.filter(|pattern| is_valid(pattern)).collect();
    // Git keeps a file that was added despite `.gitignore`, but Longshore would leave the file out.
    let mut rules = rules_of(&patterns);
    for file in project.tracked() {
        while let Some(excluding) = excluding(&rules, file) {
            patterns.retain(|pattern| pattern.trim_end() != excluding.trim_end());
            rules = rules_of(&patterns);
        }
    }
    Ok(patterns.into_iter().fold(HEAD.to_owned(), |text, pattern| text + pattern + "\n"))
}

fn is_valid(pattern: &str) -> bool {
    !has_windows_separator(pattern) && GitignoreBuilder::new("").add_line(None, pattern).is_ok()
}

fn rules_of(patterns: &[&str]) -> Gitignore {
    let mut builder = GitignoreBuilder::new("");
    for pattern in patterns {
        let _ = builder.add_line(None, pattern); // each is valid
    }
    builder.build().unwrap_or_else(|_| Gitignore::empty())
}

/// The pattern that excludes a file or one of its directories. No exception brings back a file of such a directory.
fn excluding(rules: &Gitignore, file: &str) -> Option<String> {
    let mut paths = Path::new(file).ancestors().take_while(|path| !path.as_os_str().is_empty()).enumerate();
    paths.find_map(|(height, path)| match rules.matched(path, height > 0) {
        Match::Ignore(glob) => Some(glob.original().to_owned()),
        Match::None | Match::Whitelist(_) => None,
    })
}
