//! Hints for unknown keys: the key belongs elsewhere, has another name in other tools, or is misspelt.

use serde_json::{Map, Value as Json};

use super::keys;
use super::mismatches::fits;
use super::wrong_kind::{COMMAND, RUN, examples};
use crate::diagnostic::{Diagnostic, nearest};
use crate::syntax::not_yaml::hint_for_line;
use crate::syntax::tree::{Entry, Node};

/// Maps other CI tools' key names to ours. Each entry holds their names (in lower case, with `_` for `-`), our key, and
/// an optional hint.
const OTHER_NAMES: [(&[&str], &str, Option<&str>); 39] = [
    (
        &["parallelism", "shards"],
        "split",
        Some("write `split: {parts: N, list: COMMAND}`, and pass \"$@\" to the test runner"),
    ),
    (&["uses", "plugins"], "run", Some("there are no actions: an `image` brings the tools, and `run` calls them")),
    (&["stage"], "needs", Some("there are no stages: put the steps to wait for under `needs`")),
    (&["stages"], "steps", Some("there are no stages: each of the `steps` names those to wait for under `needs`")),
    (
        &["agents", "runs_on", "tags"],
        "pool",
        Some("remove it: `image` chooses the tools, and `pool` a pool of your own workers"),
    ),
    (&["before_script"], "run", Some("put it at the beginning of `run`, or into a step that this one starts `from`")),
    (&["after_script"], "run", Some("put it into a step `from` this one, with `when: always`")),
    (&["continue_on_error", "soft_fail", "allow_failures"], "allow_failure", None),
    (&["block", "manual"], "approval", None),
    (&["junit", "report"], "reports", Some("write `reports: {junit: PATTERN}`")),
    (&["as", "variable"], "env", None),
    (&["trigger", "triggers"], "on", Some("name the events under `on`: `on: {push: {branches: [main]}}`")),
    (&["workflow_dispatch"], "manual", None),
    (&["merge_request", "pull_request_target"], "pull_request", None),
    (&["branches_ignore"], "branches", Some("write `branches: [\"!PATTERN\"]`")),
    (&["tags_ignore"], "tags", Some("write `tags: [\"!PATTERN\"]`")),
    (&["paths_ignore"], "paths", Some("write `paths: [\"!PATTERN\"]`")),
    (&["changes"], "paths", None),
    (&["artifact", "artifacts"], "outputs", None),
    (&["condition", "if", "only", "rules"], "when", None),
    (
        &["paths"],
        "ttl",
        Some("put directories that stay between runs beside `cache`: `caches: [{path: /root/.cache}]`"),
    ),
    (&["health", "healthcheck"], "ready", None),
    (&["bash", "cmd", "cmds", "commands", "exec", "script", "scripts", "sh"], "run", Some(RUN)),
    (&["args", "arguments"], "command", Some(COMMAND)),
    (
        &["after", "depends", "depends_on", "dependson", "dependencies", "requires"],
        "needs",
        Some("put steps to wait for under `needs`; use `from` to also continue with the files of one"),
    ),
    (&["timeout_in_minutes", "timeout_minutes"], "timeout", Some("use `timeout` with a unit: `timeout: 10m`")),
    (&["environment", "envs", "variables", "vars"], "env", None),
    (&["cwd", "dir", "directory", "working_dir", "working_directory", "workingdir"], "workdir", None),
    (&["container", "docker_image"], "image", None),
    (&["id", "label", "title"], "name", None),
    (&["array", "arrays", "parallel", "strategy"], "matrix", None),
    (&["dataset", "each", "loop", "rows", "with_items"], "for_each", None),
    (&["cpu"], "cpus", None),
    (&["cpu"], "resources", Some("write `resources: {cpus: N}`")),
    (&["steps"], "run", Some("steps cannot be nested: put the commands under `run: |`, one per line")),
    (&["test"], "command", None),
    (&["from", "source", "src"], "path", None),
    (&["dest", "destination", "dst", "to"], "target", None),
    (&["jobs", "tasks"], "steps", None),
];

/// The error for an unknown key of `mapping`. `what` names the mapping, and `properties` are the schemas of its keys.
pub(super) fn key(entry: &Entry, mapping: &Node, properties: &Json, what: &str) -> Diagnostic {
    let error = Diagnostic::new(format!("unknown key `{}` in {what}", entry.key));
    error.at(entry.key_span.clone(), "unknown key").hint(hint(entry, mapping, properties, what))
}

fn hint(entry: &Entry, mapping: &Node, properties: &Json, what: &str) -> String {
    let key = entry.key.as_str();
    if key == "<<" {
        return "to merge, give it an alias of a mapping, or a list of those: `<<: *NAME`".to_owned();
    }
    if let Some(hint) = hint_for_line(key) {
        return hint;
    }
    if let Some(hint) = elsewhere(entry, what) {
        return hint.to_owned();
    }
    let known: Vec<&str> = properties.as_object().into_iter().flat_map(Map::keys).map(String::as_str).collect();
    let word = match key.to_lowercase().replace('-', "_") {
        // GitLab's `parallel` is either a number of parts or a matrix.
        word if word == "parallel" && entry.node.kind() == "a number" => "parallelism".to_owned(),
        word => word,
    };
    let other = OTHER_NAMES.iter().find(|(others, ours, _)| others.contains(&&*word) && known.contains(ours));
    if let Some((_, _, Some(hint))) = other {
        return (*hint).to_owned();
    }
    match other.map(|(_, ours, _)| *ours).or_else(|| nearest(key, known.iter().copied())) {
        Some(ours) => renamed(&entry.node, mapping, ours, &properties[ours]),
        None if known.is_empty() => format!("remove it: {what} has no keys"),
        None => format!("known keys: {}", known.join(", ")),
    }
}

/// Suggests the key `ours` for a value, and says what else must change.
fn renamed(value: &Node, mapping: &Node, ours: &str, schema: &Json) -> String {
    if mapping.get(ours).is_some() {
        return format!("remove it, or merge it into `{ours}`");
    }
    match examples(schema, &format!("{ours}: ")).filter(|_| !fits(value, schema)) {
        Some(examples) => format!("did you mean `{ours}`? Write for example {examples}"),
        None => format!("did you mean `{ours}`?"),
    }
}

/// A hint on where the key belongs, if it is valid in another mapping.
fn elsewhere(entry: &Entry, what: &str) -> Option<&'static str> {
    let key = entry.key.as_str();
    let pipeline = &keys::schema()["properties"];
    let step = &pipeline["steps"]["items"]["properties"];
    let has = |properties: &Json| properties.get(key).is_some();
    match what {
        "`defaults`" if key == "run" && entry.node.is_map() => {
            Some("put `shell` and `workdir` directly under `defaults`")
        }
        "the pipeline" if has(&pipeline["defaults"]["properties"]) => {
            Some("put it under `defaults`, or into the steps that need it")
        }
        "the pipeline" | "`defaults`" if has(step) => Some("put it into each step that needs it"),
        "`defaults`" if has(pipeline) => Some("put it beside `defaults`, not under it"),
        "a step" if has(pipeline) && key != "steps" => Some("put it beside `steps`, not into a step"),
        "a step" | "`defaults`" if has(&step["resources"]["properties"]) => Some("put it under `resources`"),
        "a step" if matches!(key, "min_passed" | "range" | "repeat") => Some("put it under `for_each`"),
        _ => None,
    }
}
