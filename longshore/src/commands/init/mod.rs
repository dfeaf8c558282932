//! `longshore init`: looks at the [`project`], and writes a pipeline with two steps for each of its [`languages`].

mod languages;
mod project;

use std::fs;
use std::path::Path;

use clap::ValueEnum as _;
use longshore_wire::repositories::PIPELINES_DIR;
use serde_json::json;

use self::languages::Recipe;
use self::project::Project;
use crate::cli::{InitArgs, Language, Output};
use crate::failure::Failure;
use crate::render::{json, screen};

const HEAD: &str = "name: ci
on: [push, pull_request]
defaults:
  workdir: /src
  sources: [{path: ., target: /src}]
steps:
";

const IGNORE_FILE: &str = ".longshoreignore";
const IGNORED: &str = "# Steps get every file of the project except these, which were made for your own machine.
node_modules/
/target/
.venv/
/venv/
.tox/
__pycache__/
.*_cache/
*.egg-info/
";

pub(super) fn run(args: &InitArgs, output: Output) -> Result<u8, Failure> {
    let file = format!("{PIPELINES_DIR}/ci.yaml");
    if !args.force && Path::new(&file).symlink_metadata().is_ok() {
        return Err(Failure::input(format!("{file} exists")).hint("replace it with --force"));
    }
    let recipes = recipes(args)?;
    let steps: Vec<_> = recipes.iter().map(|recipe| steps(recipe, recipes.len() > 1)).collect();
    let mut files = vec![(&*file, HEAD.to_owned() + &steps.join("\n"))];
    files.extend(Path::new(IGNORE_FILE).symlink_metadata().is_err().then(|| (IGNORE_FILE, IGNORED.to_owned())));
    for (path, text) in &files {
        let written = fs::create_dir_all(PIPELINES_DIR).and_then(|()| fs::write(path, text));
        written.map_err(|error| Failure::input(format!("{path} cannot be written: {error}")))?;
    }
    let files: Vec<_> = files.iter().map(|(path, _)| *path).collect();
    let images: Vec<_> = recipes.iter().map(|recipe| &*recipe.image).collect();
    match output {
        Output::Json => json::print("initialized", &json!({ "files": files, "images": images }))?,
        Output::Text => screen::print(
            format!("wrote {}, for {}\nstart it with `longshore run`\n", files.join(" and "), images.join(" and "))
                .as_bytes(),
        )?,
    }
    Ok(0)
}

fn recipes(args: &InitArgs) -> Result<Vec<Recipe>, Failure> {
    let asked = Language::value_variants().iter().filter(|it| args.language.is_none_or(|only| only == **it));
    let found: Vec<_> = asked.clone().filter(|it| it.markers().iter().any(|file| Path::new(file).is_file())).collect();
    if found.is_empty() {
        let markers: Vec<_> = asked.flat_map(|it| it.markers()).copied().collect();
        return Err(Failure::input(format!("this directory has none of {}", markers.join(", ")))
            .hint("run `longshore init` in your project's root"));
    }
    if found.len() > 1 && args.image.is_some() {
        return Err(Failure::input("--image is for one language, and the project has several")
            .hint("choose one with --language"));
    }
    let project = Project::here();
    let recipe = |language: &&Language| match language.recipe(&project) {
        Ok(recipe) => Ok(Recipe { image: args.image.clone().unwrap_or(recipe.image), ..recipe }),
        Err(failure) if found.len() > 1 => {
            Err(failure.hint("correct that, or choose another language with --language"))
        }
        Err(failure) => Err(failure),
    };
    found.iter().map(recipe).collect()
}

fn steps(recipe: &Recipe, is_one_of_several: bool) -> String {
    let suffix = if is_one_of_several { format!("-{}", recipe.name) } else { String::new() };
    let image = scalar(&recipe.image);
    let files = recipe.manifests.iter().map(|it| scalar(it)).collect::<Vec<_>>().join(", ");
    let access = index_access(recipe).join("\n    ");
    let [install, test] = [&recipe.install, &recipe.test].map(|lines| lines.join("\n      "));
    let reports =
        test.split_once("--junitxml=").map(|(_, file)| format!("    reports: {{junit: {file}}}\n")).unwrap_or_default();
    format!(
        "  # This step runs again when one of its `files` changes, and once a week.
  - name: install{suffix}
    image: {image}
    cache: {{files: [{files}], ttl: 7d}}
    {access}
    run: |
      {install}

  # This step gets the installation and your current sources. It has no network unless you give it one.
  - name: test{suffix}
    from: install{suffix}
    run: |
      {test}
{reports}"
    )
}

/// The keys by which the installation reaches the same package index as the user's shell.
fn index_access(recipe: &Recipe) -> Vec<String> {
    let set = recipe.index_variables.iter().filter_map(|name| Some((*name, std::env::var(name).ok()?)));
    // In a container, a loopback address or a path leads elsewhere.
    let set = set.filter(|(_, value)| {
        !value.is_empty() && !["localhost", "127.0.0.1", "[::1]", "file:"].iter().any(|it| value.contains(it))
    });
    // A login must not end up in a file that is committed.
    let (secrets, plain): (Vec<_>, Vec<_>) = set.partition(|(_, value)| value.contains(['@', '?']));
    if secrets.is_empty() && plain.is_empty() && !recipe.has_own_index {
        return vec!["network: internet".to_owned()];
    }
    let mut lines =
        vec!["network: bridge  # `internet` is enough if your package index has a public address".to_owned()];
    lines.extend((!plain.is_empty()).then(|| "env:".to_owned()));
    lines.extend(plain.iter().map(|(name, value)| format!("  {name}: {}", json!(value))));
    let names: Vec<_> = secrets.iter().map(|(name, _)| *name).collect();
    lines.extend((!names.is_empty()).then(|| format!("secrets: [{}]", names.join(", "))));
    lines
}

/// Quotes a text for YAML where that is needed.
fn scalar(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "./_-".contains(c));
    if is_plain { text.to_owned() } else { json!(text).to_string() }
}
