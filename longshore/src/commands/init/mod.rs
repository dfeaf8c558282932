//! `longshore init`: writes a first pipeline for the project in the current directory.
//!
//! [`project`] reads the project's files, and [`languages`] turns them into a recipe for each language. [`pipeline`]
//! writes the recipes as steps, which reach the user's package [`index`]. [`ignore_file`] keeps the user's own build
//! products out of the steps.

mod ignore_file;
mod index;
mod languages;
mod pipeline;
mod project;

use std::fs;
use std::path::Path;

use clap::ValueEnum as _;
use longshore_inputs::sources::IGNORE_FILE;
use longshore_wire::repositories::PIPELINES_DIR;
use serde_json::json;

use self::languages::Recipe;
use self::project::Project;
use crate::cli::{InitArgs, Language, Output};
use crate::failure::Failure;
use crate::render::{json, screen};

pub(super) fn run(args: &InitArgs, output: Output) -> Result<u8, Failure> {
    let pipeline_file = format!("{PIPELINES_DIR}/ci.yaml");
    if !args.force && exists(&pipeline_file) {
        return Err(Failure::input(format!("{pipeline_file} exists")).hint("replace it with --force"));
    }
    let marked = marked_languages(args.language)?;
    let project = Project::here();
    let recipes = recipes(&project, &marked, args.image.as_deref())?;

    let mut files = vec![(pipeline_file.as_str(), pipeline::text(&recipes))];
    if !exists(IGNORE_FILE) {
        files.push((IGNORE_FILE, ignore_file::text(&project)?));
    }
    for (path, text) in &files {
        let written = fs::create_dir_all(PIPELINES_DIR).and_then(|()| fs::write(path, text));
        written.map_err(|error| Failure::input(format!("{path} cannot be written: {error}")))?;
    }

    let paths: Vec<&str> = files.iter().map(|(path, _)| *path).collect();
    let images: Vec<&str> = recipes.iter().map(|recipe| recipe.image.as_str()).collect();
    let text = match output {
        Output::Json => json::line("initialized", &json!({ "files": paths, "images": images })),
        Output::Text => {
            format!("wrote {}, for {}\nstart it with `longshore run`\n", paths.join(" and "), images.join(" and "))
        }
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

/// A dangling symbolic link counts too, because writing to it would create a file somewhere else.
fn exists(path: &str) -> bool {
    Path::new(path).symlink_metadata().is_ok()
}

/// The languages that have a marker file in the current directory. This is checked before the directory is searched,
/// which would take long in a home directory.
fn marked_languages(only: Option<Language>) -> Result<Vec<Language>, Failure> {
    let candidates = only.map_or_else(|| Language::value_variants().to_vec(), |language| vec![language]);
    let is_marked = |language: &Language| language.markers().iter().any(|file| Path::new(file).is_file());
    let marked: Vec<Language> = candidates.iter().copied().filter(is_marked).collect();
    if marked.is_empty() {
        let markers: Vec<&str> = candidates.iter().flat_map(|language| language.markers()).copied().collect();
        return Err(Failure::input(format!("this directory has none of {}", markers.join(", ")))
            .hint("run `longshore init` in your project's root"));
    }
    Ok(marked)
}

fn recipes(project: &Project, marked: &[Language], image: Option<&str>) -> Result<Vec<Recipe>, Failure> {
    let mut recipes = marked.iter().map(|language| language.recipe(project)).collect::<Result<Vec<_>, _>>()?;
    // Many projects have a package.json or a pyproject.toml only for a formatter or for their documentation.
    let has_tests = recipes.iter().any(|recipe| recipe.no_tests.is_none());
    for recipe in &recipes {
        match recipe.no_tests {
            Some(reason) if has_tests => screen::note(&format!("longshore: {} is left out: {reason}", recipe.name)),
            Some(reason) => screen::note(&format!("longshore: the tests will fail: {reason}")),
            None => {}
        }
    }
    recipes.retain(|recipe| !has_tests || recipe.no_tests.is_none());

    if let Some(image) = image {
        let [recipe] = &mut recipes[..] else {
            return Err(Failure::input("--image is for one language, and the project has several")
                .hint("choose one with --language"));
        };
        image.clone_into(&mut recipe.image);
    }
    Ok(recipes)
}
