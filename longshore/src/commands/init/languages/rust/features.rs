//! Chooses the Cargo features to test: the default ones, and then all that can be compiled together.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::super::Project;
use crate::render::format::in_shell;

/// Features and optional dependencies whose names have these parts need a nightly compiler, or an optimised build.
const SPECIAL_NAMES: [&str; 6] =
    ["nightly", "rustc-std-workspace", "compiler_builtins", "no-panic", "clippy", "docsrs"];

pub(super) struct Selection {
    /// The flags of each `cargo test`, with a space in front.
    pub(super) flags: Vec<String>,
    /// The features that no `cargo test` enables.
    pub(super) left_out: Vec<String>,
}

/// Each feature, with the features and packages that it enables. A feature of a member is called `member/feature`.
type Features = BTreeMap<String, Vec<String>>;

pub(super) fn select(project: &Project, root: &Value) -> Selection {
    let mut features = Features::new();
    let mut unusable = BTreeSet::new();
    for dir in project.dirs_with("Cargo.toml").into_iter().filter(|dir| is_member(root, dir)) {
        let package = project.within(dir);
        let manifest = package.toml("Cargo.toml").unwrap_or_default();
        let name = manifest["package"]["name"].as_str().unwrap_or_default();
        let prefix = if dir.is_empty() { String::new() } else { format!("{name}/") };
        features.extend(features_of(&manifest, &prefix));
        let source = package.text_for_guess(manifest["lib"]["path"].as_str().unwrap_or("src/lib.rs"));
        unusable.extend(unusable_in(&source).into_iter().map(|feature| format!("{prefix}{feature}")));
    }
    let is_special = |name: &String| SPECIAL_NAMES.iter().any(|part| name.contains(part));
    let is_unusable = |name: &String| enabled_by(&features, name).any(|it| is_special(it) || unusable.contains(it));
    let defaults = features.keys().filter(|name| name.rsplit('/').next() == Some("default"));
    let defaults: BTreeSet<&String> = defaults.flat_map(|name| enabled_by(&features, name)).collect();
    let optional = features.keys().filter(|name| !defaults.contains(name)).cloned();
    let (left_out, usable): (Vec<String>, Vec<String>) = optional.partition(is_unusable);

    let all = " --all-features".to_owned();
    let flags = match (usable.is_empty(), left_out.is_empty()) {
        // One run is enough today, and covers a feature that is added later.
        (true, true) => vec![all],
        (false, true) => vec![String::new(), all],
        (true, false) => vec![String::new()],
        (false, false) => vec![String::new(), format!(" --features {}", in_shell(&usable.join(",")))],
    };
    Selection { flags, left_out }
}

/// Whether the root manifest names this directory, as a member of its workspace or as a dependency.
fn is_member(root: &Value, dir: &str) -> bool {
    let listed = |key: &str| strings(&root["workspace"][key]).any(|pattern| matches(pattern, dir));
    let dependencies = root["dependencies"].as_object().into_iter().flatten();
    let is_dependency = dependencies.filter_map(|(_, it)| it["path"].as_str()).any(|path| matches(path, dir));
    dir.is_empty() || (root["workspace"].is_object() && (is_dependency || listed("members")) && !listed("exclude"))
}

/// Matches a directory against a pattern such as `./crates/app-*`.
fn matches(pattern: &str, dir: &str) -> bool {
    let (pattern, dir) = (pattern.trim_start_matches("./").trim_end_matches('/'), dir.trim_end_matches('/'));
    let Some((start, end)) = pattern.split_once('*') else { return pattern == dir };
    dir.strip_prefix(start).and_then(|rest| rest.strip_suffix(end)).is_some_and(|middle| !middle.contains('/'))
}

fn features_of(manifest: &Value, prefix: &str) -> Features {
    let package_of = |name: &str| manifest["dependencies"][name]["package"].as_str().unwrap_or(name).to_owned();
    let qualified = |entry: &str| match entry.strip_prefix("dep:") {
        Some(name) => format!("dep:{}", package_of(name)),
        None if entry.contains('/') => entry.replace("?/", "/"),
        None => format!("{prefix}{entry}"),
    };
    let mut features = Features::new();
    for (name, enabled) in manifest["features"].as_object().into_iter().flatten() {
        features.insert(format!("{prefix}{name}"), strings(enabled).map(qualified).collect());
    }
    // An optional dependency is a feature too, unless a feature names it with `dep:`.
    let table = manifest["features"].to_string();
    for (name, dependency) in manifest["dependencies"].as_object().into_iter().flatten() {
        let entry = format!("dep:{name}");
        if dependency["optional"] == true && !table.contains(&format!("\"{entry}\"")) {
            features.entry(format!("{prefix}{name}")).or_insert_with(|| vec![qualified(&entry)]);
        }
    }
    features.retain(|name, _| !name.contains(char::is_control));
    features
}

/// A feature, and all that it enables directly or indirectly.
fn enabled_by<'a>(features: &'a Features, name: &'a String) -> impl Iterator<Item = &'a String> {
    let mut found = BTreeSet::new();
    let mut pending = vec![name];
    while let Some(name) = pending.pop() {
        if found.insert(name) {
            pending.extend(features.get(name).into_iter().flatten());
        }
    }
    found.into_iter()
}

/// The features with which a crate's root file switches on an unstable language feature, or refuses to compile.
fn unusable_in(source: &str) -> Vec<String> {
    let code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code: String = code.flat_map(str::chars).filter(|c| !c.is_whitespace()).collect();
    let mut features = Vec::new();
    for attribute in code.split('#').skip(1) {
        let Some((condition, rest)) = attribute.split_once(']') else { continue };
        let is_unstable = condition.contains(",feature(") && !condition.contains("doc");
        let is_refused = rest.starts_with("compile_error!") && !condition.contains("not(");
        if is_unstable || is_refused {
            let names = condition.split("feature=\"").skip(1).filter_map(|rest| rest.split('"').next());
            features.extend(names.map(str::to_owned));
        }
    }
    features
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}
