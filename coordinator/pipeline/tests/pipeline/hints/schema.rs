//! Gives each key of the schema values of every kind, and follows each hint about a wrong kind to the letter.

use std::collections::HashSet;

use longshore_pipeline as pipeline;
use miette::Diagnostic as _;
use serde_json::{Value as Json, json};

use super::read;

/// Stands for the value under test in a file.
const HOLE: &str = "@";

const VALUES: [&str; 13] =
    ["true", "5", "600", "1.5", "1073741824", "'5'", "'true'", "yes", "word", "'word, build'", "[word]", "{a: b}", "~"];

/// The steps that the values above, and the schema's examples, can refer to.
const OTHER_STEPS: [&str; 8] = ["true", "5", "600", "1.5", "1073741824", "yes", "word", "build"];

/// The beginnings of the hints that move a value to another key. The table has a case for each.
const OTHER_KEY: [&str; 5] = [
    "put shell commands under `run: |`",
    "put a command line under `run`",
    "put the program and its arguments under `command`",
    "put the rows into a file",
    "write a list with one entry for each argument",
];

#[test]
fn the_hint_for_a_value_of_the_wrong_kind_works_for_every_key() {
    let mut failures = Vec::new();
    let mut followed = 0;
    for (path, template) in files("", &pipeline::json_schema()) {
        let template = with_other_steps(template);
        let with = |value: &str| template.replace(&format!("\"{HOLE}\""), value);
        let mut seen = HashSet::new();
        for value in VALUES {
            let Some(hint) = hint_about_kind(&with(value), value) else { continue };
            for suggestion in suggestions(&hint).into_iter().filter(|suggestion| seen.insert(suggestion.clone())) {
                followed += 1;
                if let Some(error) = refusal(&with(&suggestion)) {
                    failures.push(format!("{path}: {value} ({hint}), but {error}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "a key with its own syntax needs `examples`:\n{}", failures.join("\n"));
    assert!(followed > 500, "only {followed} hints were followed");
}

/// For each place within `schema`: its path, and a valid value of `schema` that has a hole at that place.
fn files(path: &str, schema: &Json) -> Vec<(String, Json)> {
    let mut all = Vec::new();
    // These have the same types as the keys of a step.
    if path.starts_with(".defaults.") || (path.ends_with(".resources") && path != ".steps[].resources") {
        return all;
    }
    let named = schema["properties"].as_object().into_iter().flatten().map(|(key, inner)| (key.as_str(), inner));
    let any_name = if path.ends_with("tmpfs") { "/tmp" } else { "nofile" };
    let chosen = Some((any_name, &schema["additionalProperties"])).filter(|(_, inner)| inner.is_object());
    for (key, inner) in named.chain(chosen) {
        for (place, value) in with_hole(&format!("{path}.{key}"), inner) {
            let mut mapping = siblings(path, key, schema);
            mapping[key] = value;
            all.push((place, mapping));
        }
    }
    // A range has two entries, and a mapping in a matrix's list is an entry of `include` or `exclude`.
    if schema["items"].is_object() && path.rsplit('.').next() != Some("range") && !path.contains(".matrix.") {
        all.extend(with_hole(&format!("{path}[]"), &schema["items"]).map(|(place, value)| (place, json!([value]))));
    }
    all
}

fn with_hole(path: &str, schema: &Json) -> impl Iterator<Item = (String, Json)> + use<> {
    [(path.to_owned(), json!(HOLE))].into_iter().chain(files(path, schema))
}

/// The keys that the mapping at `path` needs beside `key`.
fn siblings(path: &str, key: &str, schema: &Json) -> Json {
    match (path.rsplit('.').next().unwrap(), key) {
        ("", _) => json!({"name": "p", "on": "push", "steps": [{"name": "s", "image": "i", "run": "x"}]}),
        ("steps[]", "from") => json!({"name": "s", "run": "x"}),
        ("steps[]", "command" | "push") => json!({"name": "s", "image": "i"}),
        ("steps[]", _) => json!({"name": "s", "image": "i", "run": "x \"$@\""}),
        ("for_each", "range") | ("ready", "command" | "http") => json!({}),
        ("for_each", _) => json!({"file": "rows.csv"}),
        ("ready", _) => json!({"port": 80}),
        ("secrets[]", "lifetime") => json!({"name": "ID", "audience": "cloud"}),
        ("cache", _) => json!({"files": ["lock"]}),
        _ => {
            let example = schema["examples"].as_array().into_iter().flatten().find(|example| example.is_object());
            let required = schema["required"].as_array().into_iter().flatten().filter_map(Json::as_str);
            let value = |key| example.unwrap_or_else(|| panic!("{path} needs an example with `{key}`"))[key].clone();
            Json::Object(required.map(|key| (key.to_owned(), value(key))).collect())
        }
    }
}

/// Adds the steps that the file's own step may refer to.
fn with_other_steps(mut file: Json) -> String {
    if let Some(steps) = file["steps"].as_array_mut().filter(|steps| steps[0]["name"] == "s") {
        let others = OTHER_STEPS.map(|name| json!({"name": name, "image": "i", "run": "x", "outputs": ["o"]}));
        let own = &steps[0];
        if ["from", "needs", "extends", "inputs", "for_each"].iter().any(|key| own.get(key).is_some()) {
            steps.extend(others);
        }
    }
    serde_json::to_string_pretty(&file).unwrap()
}

fn hint_about_kind(text: &str, value: &str) -> Option<String> {
    let errors = read(text).err()?;
    // The entries of a list or a mapping get their own turn.
    let about_whole = match value.chars().next() {
        Some('[') => ", not a list",
        Some('{') => ", not a mapping",
        _ => ", not a ",
    };
    let is_about_kind = |message: String| message.contains(about_whole) || message.ends_with("has no value");
    let error = errors.diagnostics().iter().find(|error| is_about_kind(error.to_string()))?;
    error.help().map(|hint| hint.to_string())
}

/// The values that a hint tells the user to write.
fn suggestions(hint: &str) -> Vec<String> {
    let between = |mark: char| hint.split(mark).skip(1).step_by(2).map(str::to_owned).collect();
    let begins = |starts: &[&str]| starts.iter().any(|start| hint.starts_with(start));
    if begins(&OTHER_KEY) {
        Vec::new()
    } else if begins(&["put it in quotes: ", "write it without quotes: ", "write a list: "]) {
        vec![hint.split_once(": ").unwrap().1.to_owned()]
    } else if begins(&["add a unit: "]) {
        between('"')
    } else if begins(&["write for example ", "did you mean ", "for the numbers up to it"]) {
        between('`')
    } else {
        panic!("this test cannot follow the hint: {hint}")
    }
}

/// Why a file is refused. A parameter without a default is valid, although no value is submitted here.
fn refusal(text: &str) -> Option<String> {
    let errors = read(text).err()?;
    errors.diagnostics().iter().map(ToString::to_string).find(|message| !message.ends_with("is not set"))
}
