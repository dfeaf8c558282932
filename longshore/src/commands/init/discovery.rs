//! Finds the projects of a repository: the one in its root, and those in subdirectories such as `backend/`.

use std::collections::BTreeSet;
use std::path::Path;

use clap::ValueEnum as _;

use super::languages::{self, Recipe};
use super::project::Project;
use crate::cli::Language;
use crate::failure::Failure;
use crate::render::screen;

/// Deep enough for `src/services/api`. A manifest below that is more often a test's fixture than a project.
const DEPTH_MAX: usize = 3;

/// A manifest in such a directory does not usually belong to a project that CI tests.
const AUXILIARY_DIRS: &str = "bench benches benchmark benchmarks demo deps doc docs example examples external fixtures \
    fuzz sample samples template templates test testdata tests third_party vendor";

/// How many directories a note names, so that it fits on a line or two.
const NAMED_MAX: usize = 5;

#[derive(Default)]
pub(super) struct Found {
    /// Never empty.
    pub(super) recipes: Vec<Recipe>,
    /// What the recipes do not cover, and why.
    pub(super) left_out: Vec<String>,
}

/// Refuses a home directory and `/`, which would take long to search, unless they look like a project.
pub(super) fn check_directory() -> Result<(), Failure> {
    let here = std::env::current_dir().unwrap_or_default();
    let is_top = here.parent().is_none() || std::env::var_os("HOME").is_some_and(|home| here == Path::new(&home));
    let markers = Language::value_variants().iter().flat_map(|language| language.markers());
    if is_top && !markers.chain(&[".git"]).any(|name| Path::new(name).exists()) {
        return Err(Failure::input(format!("{} is not a project", here.display()))
            .hint("run `longshore init` in your project's root"));
    }
    Ok(())
}

pub(super) fn find(root: &Project, only: Option<Language>) -> Result<Found, Failure> {
    let mut found = Found::default();
    for language in only.map_or_else(|| Language::value_variants().to_vec(), |language| vec![language]) {
        found.add_projects(root, language)?;
    }
    if found.recipes.is_empty() {
        if let Some(language) = only {
            return Err(Failure::input(format!("this directory has none of {}", language.markers().join(", ")))
                .hint("run `longshore init` in your project's root"));
        }
        found.recipes.push(languages::other::recipe(root));
    }

    // Many projects have a package.json or a pyproject.toml only for a formatter or for their documentation.
    let has_tests = found.recipes.iter().any(|recipe| recipe.no_tests.is_none());
    for recipe in &found.recipes {
        let place = if recipe.dir.is_empty() { String::new() } else { format!(" in {}", recipe.dir) };
        match recipe.no_tests {
            Some(reason) if has_tests => found.left_out.push(format!("{}{place}, because {reason}", recipe.name)),
            Some(reason) => screen::note(&format!("longshore: the tests{place} will fail: {reason}")),
            None => {}
        }
    }
    found.recipes.retain(|recipe| !has_tests || recipe.no_tests.is_none());
    found.left_out.extend(found.recipes.iter().flat_map(|recipe| recipe.left_out.clone()));
    Ok(found)
}

impl Found {
    fn add_projects(&mut self, root: &Project, language: Language) -> Result<(), Failure> {
        // A directory sorts before its subdirectories.
        let dirs: BTreeSet<&str> = language.markers().iter().flat_map(|marker| root.dirs_with(marker)).collect();
        let mut covered: Vec<&str> = Vec::new();
        let mut skipped = Vec::new();
        for dir in dirs {
            if covered.iter().any(|above| dir.starts_with(above)) {
                continue;
            }
            if is_auxiliary(dir) {
                skipped.push(dir);
                continue;
            }
            // Go's one recipe finds all modules when it runs.
            let dir = if language == Language::Go { "" } else { dir };
            match language.recipe(&root.within(dir)) {
                Ok(recipe) => {
                    covered.extend(recipe.covers_subdirs.then_some(dir));
                    self.recipes.push(recipe);
                }
                // An invalid manifest in a subdirectory may be a template.
                Err(failure) if !dir.is_empty() => {
                    self.left_out.push(format!("{dir}, because {}", failure.into_text_and_hint().0));
                }
                Err(failure) => return Err(failure),
            }
        }
        skipped.retain(|dir| !covered.iter().any(|above| dir.starts_with(above)));
        if !skipped.is_empty() {
            let more = if skipped.len() > NAMED_MAX { " and more" } else { "" };
            skipped.truncate(NAMED_MAX);
            let (name, dirs) = (language.name(), skipped.join(", "));
            self.left_out.push(format!("{name} in {dirs}{more}, taken for examples, fixtures or documentation"));
        }
        Ok(())
    }
}

fn is_auxiliary(dir: &str) -> bool {
    let is_listed = |name: &str| AUXILIARY_DIRS.split(' ').any(|listed| name.eq_ignore_ascii_case(listed));
    dir.matches('/').count() > DEPTH_MAX || dir.split('/').any(|name| name.starts_with(['.', '_']) || is_listed(name))
}
