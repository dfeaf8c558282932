//! The text of the pipeline file. It is not serialised from a value, because it has comments for its new owner.

use std::fmt::Write as _;

use serde_json::json;

use super::index::IndexAccess;
use super::languages::Recipe;

const HEAD: &str = "\
name: ci
on: [push, pull_request]
";

const HISTORY: &str = "checkout: {history: true}  # the package's version comes from Git's tags\n";

const DEFAULTS: &str = "\
defaults:
  workdir: /src
  sources: [{path: ., target: /src}]
steps:
";

pub(super) fn text(recipes: &[Recipe]) -> String {
    let history = if recipes.iter().any(|recipe| recipe.needs_history) { HISTORY } else { "" };
    let mut steps = Vec::new();
    for recipe in recipes {
        let suffix = if recipes.len() > 1 { format!("-{}", recipe.name) } else { String::new() };
        steps.push(install_step(recipe, &suffix));
        steps.push(test_step(recipe, &suffix));
    }
    format!("{HEAD}{history}{DEFAULTS}{}", steps.join("\n"))
}

fn install_step(recipe: &Recipe, suffix: &str) -> String {
    let image = scalar(&recipe.image);
    let files: Vec<String> = recipe.cache_files.iter().map(|pattern| scalar(pattern)).collect();
    let files = files.join(", ");
    let access = access_keys(&IndexAccess::of(recipe));
    let run = run_key(&recipe.install);
    format!(
        "  # This step runs again when one of its `files` changes, and once a week.
  - name: install{suffix}
    image: {image}
    cache: {{files: [{files}], ttl: 7d}}
{access}{run}"
    )
}

fn test_step(recipe: &Recipe, suffix: &str) -> String {
    let run = run_key(&recipe.test);
    let reports = recipe.junit_file.map(|file| format!("    reports: {{junit: {file}}}\n")).unwrap_or_default();
    format!(
        "  # This step gets the installation and your current sources. It has no network unless you give it one.
  - name: test{suffix}
    from: install{suffix}
{run}{reports}"
    )
}

fn access_keys(access: &IndexAccess) -> String {
    let mut keys = String::new();
    if access.may_be_private {
        keys.push_str("    network: bridge  # `internet` is enough if your package index has a public address\n");
    } else {
        keys.push_str("    network: internet\n");
    }
    if !access.env.is_empty() {
        keys.push_str("    env:\n");
    }
    for (name, value) in &access.env {
        // Always quote, because YAML reads a value such as `off` or `1` as another type.
        let _ = writeln!(keys, "      {name}: {}", json!(value));
    }
    if !access.secrets.is_empty() {
        let _ = writeln!(keys, "    secrets: [{}]", access.secrets.join(", "));
    }
    keys
}

fn run_key(commands: &[String]) -> String {
    format!("    run: |\n      {}\n", commands.join("\n      "))
}

/// Quotes a text for YAML if necessary. A JSON string is also a YAML string.
fn scalar(text: &str) -> String {
    let has_plain_chars = text.chars().all(|c| c.is_ascii_alphanumeric() || "./_-".contains(c));
    let is_plain = has_plain_chars && text.contains('.') && text.contains(|c: char| c.is_ascii_alphabetic());
    if is_plain { text.to_owned() } else { json!(text).to_string() }
}
