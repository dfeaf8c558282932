//! Finds patterns that no branch, tag or path can match. Such patterns normally cause warnings, since the rest of the
//! file works. They are an error if they prevent every event from starting the pipeline, because there would be no run
//! to show the warning.

use crate::syntax::tree::Node;

const KEYS: [&str; 3] = ["branches", "tags", "paths"];

/// One warning for each pattern of `on` or of a step that can never match.
pub(crate) fn warnings(root: &Node) -> Vec<String> {
    let events = ["push", "pull_request"].into_iter().filter_map(|event| root.get("on")?.get(event));
    let steps = root.get("steps").map_or_default(Node::items);
    events.chain(steps).flat_map(problems).map(|(message, _)| message).collect()
}

/// Each unmatchable pattern of a filter or a step, with its message.
pub(super) fn problems(filter: &Node) -> Vec<(String, &Node)> {
    let mut problems = Vec::new();
    for key in KEYS {
        for node in filter.get(key).map_or_default(Node::items) {
            let pattern = node.text();
            problems
                .extend(reason(key, pattern).map(|why| (format!("`{pattern}` in `{key}` never matches: {why}"), node)));
        }
    }
    problems
}

/// Whether no event can ever pass this filter, because of patterns that can never match.
pub(super) fn blocks(filter: &Node) -> bool {
    let [branches, tags, paths] = KEYS.map(|key| {
        let patterns = filter.get(key)?.items().iter().map(Node::text);
        let may_include =
            |(at, text): (usize, &str)| if text.starts_with('!') { at == 0 } else { reason(key, text).is_none() };
        Some(patterns.enumerate().any(may_include))
    });
    let takes_branches = branches.unwrap_or(tags.is_none()) && paths.unwrap_or(true);
    !takes_branches && !tags.unwrap_or(branches.is_none())
}

fn reason(key: &str, written: &str) -> Option<&'static str> {
    let pattern = outside_brackets(super::patterns::trimmed(written));
    if pattern != "." && pattern.split('/').any(|name| matches!(name, "" | "." | "..")) {
        Some("git's names and paths have no part that is empty, `.` or `..`")
    } else if key == "paths" {
        (pattern.starts_with('^') || pattern.ends_with('$')).then_some("patterns are not regular expressions")
    } else if pattern.starts_with("refs/heads/") || pattern.starts_with("refs/tags/") {
        Some("write the name without `refs/heads/` or `refs/tags/`")
    } else if pattern.contains(['^', '|'])
        || pattern.ends_with('$')
        || pattern.contains("\\d")
        || pattern.starts_with(".*")
    {
        Some("patterns are not regular expressions; write `v[0-9]+.*` or `{main,next}`")
    } else if pattern.contains([' ', '~', ':'])
        || pattern.contains("..")
        || pattern.starts_with('.')
        || pattern.ends_with('.')
    {
        Some("git allows no such name")
    } else {
        None
    }
}

/// Masks the characters inside `[…]` and `{…}`, because only one of the alternatives there needs to match.
fn outside_brackets(pattern: &str) -> String {
    let mut depth = 0_usize;
    let masked = pattern.chars().map(|c| {
        depth = (depth + usize::from(matches!(c, '[' | '{'))).saturating_sub(usize::from(matches!(c, ']' | '}')));
        if depth == 0 { c } else { 'x' }
    });
    masked.collect()
}
