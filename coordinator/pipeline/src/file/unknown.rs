//! Hints for unknown keys: the key belongs elsewhere, has another name in other tools, or is misspelt.

use serde_json::{Map, Value as Json};

use super::keys;
use crate::diagnostic::{Diagnostic, nearest};
use crate::syntax::not_yaml::hint_for_line;
use crate::syntax::tree::Entry;

/// The hint that explains how to write a script.
pub(super) const RUN: &str = "put shell commands under `run: |`, one per line";

/// Maps other CI tools' key names to ours. Each entry holds their names (in lower case, with `_` for `-`), our key, and
/// an optional hint.
const OTHER_NAMES: [(&[&str], &str, Option<&str>); 33] = [
    (&["parallelism", "shards"], "split", Some("write `split: {parts: N, list: COMMAND}`")),
    (&["uses", "plugins"], "run", Some("there are no actions: an `image` brings the tools, and `run` calls them")),
    (&["stage"], "needs", Some("there are no stages: put the steps to wait for under `needs`")),
    (&["agents", "runs_on", "tags"], "pool", Some("`pool` chooses the machines, and `image` the tools")),
    (&["before_script"], "run", Some("put it at the beginning of `run`, or into a step that this one starts `from`")),
    (&["after_script"], "run", Some("put it into a step `from` this one, with `when: always`")),
    (&["continue_on_error", "soft_fail", "allow_failures"], "allow_failure", None),
    (&["block", "manual"], "approval", None),
    (&["junit", "report"], "reports", Some("write `reports: {junit: PATTERN}`")),
    (&["as", "variable"], "env", None),
    (&["trigger", "triggers"], "on", None),
    (&["workflow_dispatch"], "manual", None),
    (&["merge_request", "pull_request_target"], "pull_request", None),
    (&["branches_ignore", "paths_ignore", "tags_ignore"], "paths", Some("in the list, write `\"!PATTERN\"`")),
    (&["changes"], "paths", None),
    (&["artifact", "artifacts"], "outputs", None),
    (&["condition", "if", "only", "rules"], "when", None),
    (&["paths"], "ttl", Some("put directories that stay between runs under `caches`, beside `cache`")),
    (&["health", "healthcheck"], "ready", None),
    (&["bash", "cmd", "cmds", "commands", "exec", "script", "scripts", "sh"], "run", Some(RUN)),
    (
        &["args", "arguments"],
        "command",
        Some("put the program and its arguments under `command`: `command: [make, test]`"),
    ),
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
    (&["from", "source", "src"], "path", None),
    (&["dest", "destination", "dst", "to"], "target", None),
    (&["jobs", "stages", "tasks"], "steps", None),
];

/// The error for an unknown key. `what` names the mapping that has it, and `properties` are the keys of that mapping.
pub(super) fn key(entry: &Entry, properties: Option<&Map<String, Json>>, what: &str) -> Diagnostic {
    let key = entry.key.as_str();
    let error = Diagnostic::new(format!("unknown key `{key}` in {what}")).at(entry.key_span.clone(), "unknown key");
    let known: Vec<&str> = properties.into_iter().flat_map(Map::keys).map(String::as_str).collect();
    error.hint(hint(key, what, &known))
}

fn hint(key: &str, what: &str, known: &[&str]) -> String {
    if key == "<<" {
        return "to merge, give it an alias of a mapping, or a list of those: `<<: *NAME`".to_owned();
    }
    if let Some(hint) = hint_for_line(key) {
        return hint;
    }
    if let Some(hint) = elsewhere(key, what) {
        return hint.to_owned();
    }
    let word = key.to_lowercase().replace('-', "_");
    let other = OTHER_NAMES.iter().find(|(others, ours, _)| others.contains(&&*word) && known.contains(ours));
    if let Some((_, _, Some(hint))) = other {
        return (*hint).to_owned();
    }
    match other.map(|(_, ours, _)| *ours).or_else(|| nearest(key, known.iter().copied())) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("known keys: {}", known.join(", ")),
    }
}

/// A hint on where the key belongs, if it is valid in another mapping.
fn elsewhere(key: &str, what: &str) -> Option<&'static str> {
    let pipeline = &keys::schema()["properties"];
    let step = &pipeline["steps"]["items"]["properties"];
    let has = |properties: &Json| properties.get(key).is_some();
    match what {
        "the pipeline" if has(&pipeline["defaults"]["properties"]) => {
            Some("put it under `defaults`, or into the steps that need it")
        }
        "the pipeline" | "`defaults`" if has(step) => Some("put it into each step that needs it"),
        "`defaults`" if has(pipeline) => Some("put it beside `defaults`, not under it"),
        "a step" if has(pipeline) => Some("put it beside `steps`, not into a step"),
        "a step" | "`defaults`" if has(&step["resources"]["properties"]) => Some("put it under `resources`"),
        "a step" if matches!(key, "min_passed" | "range" | "repeat") => Some("put it under `for_each`"),
        _ => None,
    }
}
