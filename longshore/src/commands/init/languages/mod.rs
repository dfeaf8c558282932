//! How the projects of each language are installed and tested, with a file for each language.
//!
//! INVARIANT: an edit must never leave the tests with old code. The installation stays cached across edits, so whatever
//! it derives from a source file is either rebuilt by [`Recipe::test`], or that file is in [`Recipe::cache_files`].

mod go;
mod node;
mod python;
mod python_version;
mod rust;

use super::project::Project;
use crate::cli::Language;
use crate::failure::Failure;

/// The steps `install` and `test` for one language.
#[derive(Default)]
pub(super) struct Recipe {
    pub(super) name: &'static str,
    pub(super) image: String,
    /// Patterns of the files whose change makes `install` run again.
    pub(super) cache_files: Vec<String>,
    /// The shell commands of `install`.
    pub(super) install: Vec<String>,
    /// The shell commands of `test`, which has no network.
    pub(super) test: Vec<String>,
    /// Where `test` writes its report.
    pub(super) junit_file: Option<&'static str>,
    /// Why `test` would find nothing to run, or `None` if the project has tests.
    pub(super) no_tests: Option<&'static str>,
    /// Whether `install` reads Git's history.
    pub(super) needs_history: bool,
    /// The environment variables that point the package manager at another index.
    pub(super) index_variables: &'static [&'static str],
    /// Whether the project's own files name an index.
    pub(super) names_index: bool,
}

impl Language {
    /// A project's root has at least one of these files.
    pub(super) fn markers(self) -> &'static [&'static str] {
        match self {
            Self::Python => &["pyproject.toml", "setup.py", "requirements.txt"],
            Self::Node => &["package.json"],
            Self::Rust => &["Cargo.toml"],
            Self::Go => &["go.mod", "go.work"],
        }
    }

    pub(super) fn recipe(self, project: &Project) -> Result<Recipe, Failure> {
        let mut recipe = match self {
            Self::Python => python::recipe(project),
            Self::Node => node::recipe(project),
            Self::Rust => rust::recipe(project),
            Self::Go => go::recipe(project),
        }?;
        recipe.cache_files.sort();
        recipe.cache_files.dedup();
        Ok(recipe)
    }
}

/// The numbers of the first version in a text, such as `[20, 1]` for `v20.1.x`.
fn version_numbers(text: &str) -> Vec<u32> {
    let from_digit = text.trim_start_matches(|c: char| !c.is_ascii_digit());
    let version = from_digit.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
    version.split('.').map_while(|number| number.parse().ok()).collect()
}
