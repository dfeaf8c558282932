//! The text of the pipeline file. It is not serialised from a value, because it has comments for its new owner.

use std::fmt::Write as _;

use serde_json::json;

use super::index::IndexAccess;
use super::languages::{Prefetch, Recipe, SCRATCH_DIR, SOURCES_DIR};
use crate::render::format::in_shell;

/// The official images have no ordinary user in common, and many programs need one with a name and a home directory.
const USER: &str = "ci";

/// Leaves room for the rest of a step's name, which has at most 100 characters.
const SUFFIX_CHARS_MAX: usize = 60;

pub(super) fn text(recipes: &[Recipe], left_out: &[String]) -> String {
    let mut text = String::new();
    for note in left_out {
        let _ = writeln!(text, "# Left out: {note}");
    }
    text.push_str("name: ci\non: [push, pull_request]\n");
    if recipes.iter().any(|recipe| recipe.needs_history) {
        text.push_str("checkout: {history: true}  # the package's version comes from Git's tags\n");
    }
    let mut steps = Vec::new();
    for (recipe, suffix) in recipes.iter().zip(suffixes(recipes)) {
        steps.push(setup_step(recipe, &suffix));
        steps.extend(recipe.prefetch.as_ref().map(|prefetch| install_step(recipe, prefetch, &suffix)));
        steps.push(test_step(recipe, &suffix));
    }
    format!("{text}{}steps:\n{}", defaults(recipes), steps.join("\n"))
}

/// The ends of the step names, which tell several projects apart.
fn suffixes(recipes: &[Recipe]) -> Vec<String> {
    if recipes.len() == 1 {
        return vec![String::new()];
    }
    let mut suffixes: Vec<String> = Vec::new();
    for (index, recipe) in recipes.iter().enumerate() {
        let mut words: Vec<&str> = recipe.dir.split(|c: char| !c.is_ascii_alphanumeric()).collect();
        words.retain(|word| !word.is_empty());
        if words.is_empty() || recipes.iter().filter(|other| other.dir == recipe.dir).count() > 1 {
            words.push(recipe.name);
        }
        let mut suffix = format!("-{}", words.join("-"));
        suffix.truncate(SUFFIX_CHARS_MAX);
        while suffixes.contains(&suffix) {
            let _ = write!(suffix, "-{}", index + 1);
        }
        suffixes.push(suffix);
    }
    suffixes
}

fn defaults(recipes: &[Recipe]) -> String {
    let access = IndexAccess::of(recipes);
    let mut keys = format!("defaults:\n  user: {USER}\n  workdir: {SOURCES_DIR}\n");
    if recipes.len() > 1 {
        keys.push_str("  keep_going: true\n");
    }
    if access.may_be_private {
        keys.push_str("  network: bridge  # `internet` is enough if your package index has a public address\n");
    } else {
        keys.push_str("  network: internet\n");
    }
    if !access.env.is_empty() {
        keys.push_str("  env:\n");
    }
    for (name, value) in &access.env {
        let _ = writeln!(keys, "    {name}: {}", quoted(value));
    }
    if !access.secrets.is_empty() {
        let _ = writeln!(keys, "  secrets: [{}]", access.secrets.join(", "));
    }
    keys
}

fn setup_step(recipe: &Recipe, suffix: &str) -> String {
    let image = quoted(&recipe.image);
    // Alpine has only `adduser`.
    let user = format!("id {USER} 2>/dev/null || useradd --create-home {USER} || adduser -D {USER}");
    let run = run_key(&[&[user, format!("chown {USER} {SOURCES_DIR}")][..], &recipe.setup[..]].concat());
    format!(
        "  # Adds an ordinary user to the image. Install system packages here.
  - name: setup{suffix}
    image: {image}
    user: root
    cache: {{ttl: 7d}}
{run}"
    )
}

fn install_step(recipe: &Recipe, prefetch: &Prefetch, suffix: &str) -> String {
    let files: Vec<String> = prefetch.files.iter().map(|pattern| quoted(pattern)).collect();
    let files = files.join("\n        - ");
    let scratch = in_shell(format!("{SCRATCH_DIR}/{}", recipe.dir).trim_end_matches('/'));
    let start = [
        format!("trap 'set +e; rm -rf {SCRATCH_DIR}; exit 0' EXIT"),
        format!("cp -R {SOURCES_DIR} {SCRATCH_DIR}"),
        format!("cd {scratch}"),
    ];
    let run = run_key(&[&start[..], &prefetch.commands[..]].concat());
    let sources = sources_key();
    format!(
        "  # Only saves time: a trial installation in a scratch directory fills the package manager's cache. If that
  # fails, the step still passes. It runs again when one of its `files` changes, and once a week.
  - name: install{suffix}
    from: setup{suffix}
{sources}    cache:
      ttl: 7d
      only_files: true
      files:
        - {files}
{run}"
    )
}

fn test_step(recipe: &Recipe, suffix: &str) -> String {
    let (parent, sources) =
        if recipe.prefetch.is_some() { ("install", String::new()) } else { ("setup", sources_key()) };
    // `workdir` would create a directory that was deleted, and the tools would then use the manifest above it.
    let enter = (!recipe.dir.is_empty()).then(|| format!("cd {}", in_shell(&format!("./{}", recipe.dir))));
    let run = run_key(&enter.into_iter().chain(recipe.test.iter().cloned()).collect::<Vec<_>>());
    let reports = recipe.junit_files.map(|files| format!("    reports: {{junit: {}}}\n", quoted(files)));
    let reports = reports.unwrap_or_default();
    format!(
        "  # Decides the verdict: installs, builds and tests each commit, as you would in a fresh clone.
  - name: test{suffix}
    from: {parent}{suffix}
{sources}{run}{reports}"
    )
}

fn sources_key() -> String {
    format!("    sources: [{{path: ., target: {SOURCES_DIR}, files: git}}]\n")
}

/// A command may have several lines.
fn run_key(commands: &[String]) -> String {
    let mut key = "    run: |\n".to_owned();
    for line in commands.iter().flat_map(|command| command.lines()) {
        let _ = writeln!(key, "{}", format!("      {}", without_templates(line)).trim_end());
    }
    key
}

/// Always quotes, because YAML reads a text such as `off` or `1` as another type. A JSON string is also a YAML string.
fn quoted(text: &str) -> String {
    json!(without_templates(text)).to_string()
}

/// Keeps `${{` in a file's name from beginning a template.
fn without_templates(text: &str) -> String {
    text.replace("${{", r#"${{ "${{" }}"#)
}
