//! How the projects of each language or build tool are installed and tested, with a module for each.
//!
//! INVARIANT: only [`Recipe::test`] decides a verdict. It runs the project's own complete installation and build, and
//! must give the same result with and without the [`Prefetch`]. So a prefetch leaves only other people's packages
//! behind, in caches that their package manager checks, and nothing that was built from the project or from a stub.

mod cmake;
mod go;
mod java;
mod node;
pub(super) mod other;
mod python;
mod rust;

use super::project::Project;
use crate::cli::Language;
use crate::failure::Failure;

/// Where the steps get the repository.
pub(super) const SOURCES_DIR: &str = "/src";

/// Where a prefetch gets a copy of its files, which it may change. The copy is deleted afterwards.
pub(super) const SCRATCH_DIR: &str = "/tmp/scratch";

/// The steps for one project.
#[derive(Default)]
pub(super) struct Recipe {
    /// The language or build tool.
    pub(super) name: &'static str,
    /// As [`Project::dir`].
    pub(super) dir: String,
    pub(super) image: String,
    /// The shell commands that install tools which the image lacks. They run as root, without sources.
    pub(super) setup: Vec<String>,
    pub(super) prefetch: Option<Prefetch>,
    /// The shell commands of `test`. They begin in the project's directory.
    pub(super) test: Vec<String>,
    /// A pattern for the reports that `test` writes.
    pub(super) junit_files: Option<&'static str>,
    /// Why `test` would find nothing to run, or `None` if the project has tests.
    pub(super) no_tests: Option<&'static str>,
    /// The project's own checks that `test` does not run.
    pub(super) left_out: Vec<String>,
    /// Whether the manifests of this language in subdirectories are parts of this project.
    pub(super) covers_subdirs: bool,
    /// Whether the build reads Git's history.
    pub(super) needs_history: bool,
    /// The environment variables that point the package manager at another index.
    pub(super) index_variables: &'static [&'static str],
    /// Whether the project's own files name an index.
    pub(super) names_index: bool,
}

/// The cached step `install`, which fills the package manager's caches. It is a guess, and may fail.
pub(super) struct Prefetch {
    /// The entries of `cache.files`. The step sees no other file.
    pub(super) files: Vec<String>,
    /// The shell commands. They begin in the scratch copy of the project's directory.
    pub(super) commands: Vec<String>,
}

impl Language {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Python => "python",
            Self::Node => "node",
            Self::Rust => "rust",
            Self::Go => "go",
            Self::Maven => "maven",
            Self::Gradle => "gradle",
            Self::Cmake => "cmake",
        }
    }

    /// A project's directory has at least one of these files.
    pub(super) fn markers(self) -> &'static [&'static str] {
        match self {
            Self::Python => &["pyproject.toml", "setup.py", "requirements.txt"],
            Self::Node => &["package.json"],
            Self::Rust => &["Cargo.toml"],
            Self::Go => &["go.mod", "go.work"],
            Self::Maven => &["pom.xml"],
            Self::Gradle => &["settings.gradle", "settings.gradle.kts", "build.gradle", "build.gradle.kts"],
            Self::Cmake => &["CMakeLists.txt"],
        }
    }

    pub(super) fn recipe(self, project: &Project) -> Result<Recipe, Failure> {
        let recipe = match self {
            Self::Python => python::recipe(project)?,
            Self::Node => node::recipe(project)?,
            Self::Rust => rust::recipe(project)?,
            Self::Go => go::recipe(project)?,
            Self::Maven => java::maven(project),
            Self::Gradle => java::gradle(project),
            Self::Cmake => cmake::recipe(project),
        };
        Ok(Recipe { name: self.name(), dir: project.dir.clone(), ..recipe })
    }
}

/// The numbers of the first version in a text, such as `[20, 1]` for `v20.1.x`.
fn version_numbers(text: &str) -> Vec<u32> {
    let from_digit = text.trim_start_matches(|c: char| !c.is_ascii_digit());
    let version = from_digit.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
    version.split('.').map_while(|number| number.parse().ok()).collect()
}
