//! `longshore init`: writes a first pipeline for the repository in the current directory.
//!
//! [`project`] reads files, [`discovery`] finds the projects among them, and [`languages`] turns each project into a
//! recipe. [`pipeline`] writes the recipes as steps, which reach the user's package [`index`]. [`other_checks`] names
//! the checks that the pipeline does not take over.

mod discovery;
mod index;
mod languages;
mod other_checks;
mod pipeline;
mod project;

use std::fs;
use std::path::Path;

use longshore_wire::repositories::PIPELINES_DIR;
use serde_json::json;

use self::discovery::Found;
use self::languages::Recipe;
use self::project::Project;
use crate::cli::{InitArgs, Output};
use crate::failure::Failure;
use crate::render::{json, screen};

pub(super) fn run(args: &InitArgs, output: Output) -> Result<u8, Failure> {
    let file = format!("{PIPELINES_DIR}/ci.yaml");
    // A dangling symbolic link counts too, because writing to it would create a file somewhere else.
    if !args.force && Path::new(&file).symlink_metadata().is_ok() {
        return Err(Failure::input(format!("{file} exists")).hint("replace it with --force"));
    }
    discovery::check_directory()?;
    let root = Project::here();
    let Found { mut recipes, mut left_out } = discovery::find(&root, args.language)?;
    if let Some(image) = &args.image {
        replace_image(&mut recipes, image)?;
    }
    left_out.extend(other_checks::of(&root));
    // A note quotes the project's files, and must stay one line of a comment.
    let left_out: Vec<String> = left_out.iter().map(|note| note.replace(project::is_unprintable, " ")).collect();

    let text = pipeline::text(&recipes, &left_out);
    let written = fs::create_dir_all(PIPELINES_DIR).and_then(|()| fs::write(&file, text));
    written.map_err(|error| Failure::input(format!("{file} cannot be written: {error}")))?;

    let mut images: Vec<&str> = Vec::new();
    for recipe in &recipes {
        if !images.contains(&recipe.image.as_str()) {
            images.push(&recipe.image);
        }
    }
    let text = match output {
        Output::Json => json::line("initialized", &json!({ "files": [file], "images": images, "left_out": left_out })),
        Output::Text => {
            let mut lines = vec![format!("wrote {file}, for {}", images.join(" and "))];
            lines.extend(left_out.iter().map(|note| format!("left out: {note}")));
            let is_complete = recipes.iter().all(|recipe| recipe.no_tests.is_none());
            let first = if is_complete { "" } else { "fill in the commands of its tests, and " };
            lines.push(format!("{first}start it with `longshore run`\n"));
            lines.join("\n")
        }
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn replace_image(recipes: &mut [Recipe], image: &str) -> Result<(), Failure> {
    if recipes.windows(2).any(|pair| pair[0].name != pair[1].name) {
        return Err(Failure::input("--image is for one language, and the project has several")
            .hint("choose one with --language"));
    }
    for recipe in recipes {
        image.clone_into(&mut recipe.image);
    }
    Ok(())
}
