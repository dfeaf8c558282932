//! Prevents script injection. Branch names and pull request titles come from untrusted users. Parameters come from
//! users who can start a pipeline but are not necessarily allowed to change its code. So in a file with `on`, these
//! strings and free-text parameters are rejected where they could become code.

use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::expression::{self, Piece};
use crate::syntax::tree::Node;
use crate::tokens::Token::{Sign, Word};
use crate::tokens::tokens;

/// The fields of `git` and `event` that are safe, because Longshore controls their format.
const HARMLESS: [&str; 5] = ["commit", "name", "repository", "pull_request", "fork"];

/// Reports each untrusted value that is used where it could become code. `place_of` finds a part of a value in the
/// file.
pub(crate) fn check(root: &Node, place_of: impl Fn(&str, &Node) -> std::ops::Range<usize>, found: &mut Diagnostics) {
    let steps = root.get("steps").map_or_default(Node::items);
    let mut code = Vec::new();
    for step in steps.iter().chain(root.get("defaults")) {
        code.extend(step.get("run").map(|script| ("`run`", script)));
        code.extend(step.get("split").and_then(|split| split.get("list")).map(|script| ("`split.list`", script)));
        // Treat `matrix` as code too, because an untrusted value there could reach `run` as `matrix.NAME`.
        code.extend(step.get("matrix").map(|matrix| ("`matrix`", matrix)));
        let services = step.get("services").map_or_default(Node::items);
        let with_commands = services.iter().flat_map(|service| [Some(service), service.get("ready")]).flatten();
        for command in with_commands.chain([step]).filter_map(|it| it.get("command")) {
            code.extend(scripts(command).map(|script| ("this part of `command`", script)));
        }
    }
    while let Some((what, node)) = code.pop() {
        let inner = node.items().iter().chain(node.entries().iter().map(|entry| &entry.node));
        code.extend(inner.map(|inner| (what, inner)));
        for piece in expression::pieces(node.text()) {
            if let Piece::Expression { code, whole } = piece
                && let Some(name) = untrusted_name(code, root.get("parameters"))
            {
                let error = Diagnostic::new(format!("`{name}` cannot be used in {what}: its text would become code"));
                let hint = format!("put it under `env`, as in `NAME: {whole}`, and use \"$NAME\"");
                found.add(error.at(place_of(whole, node), "this text is untrusted input").hint(hint));
            }
        }
    }
}

/// The parts of a command that are code. That is the whole command if it is a single string. Otherwise it is the
/// program, and the first word after a flag such as `-c`, `-ec` or `-e`.
fn scripts(command: &Node) -> impl Iterator<Item = &Node> {
    let words = command.items();
    let takes_code = |flag: &Node| {
        let letters = flag.text().strip_prefix('-').filter(|rest| rest.bytes().all(|c| c.is_ascii_alphabetic()));
        letters.is_some_and(|letters| letters.contains('c') || letters == "e") || flag.text() == "--eval"
    };
    let is_flag = |word: &&Node| word.text().starts_with('-') && !word.text().contains("${{");
    let flags = (0..words.len()).filter(move |at| takes_code(&words[*at]));
    let after_flags = flags.filter_map(move |at| words[at..].iter().find(|word| !is_flag(word)));
    [words.first().unwrap_or(command)].into_iter().chain(after_flags)
}

fn untrusted_name(code: &str, parameters: Option<&Node>) -> Option<String> {
    let declared = parameters.map_or_default(Node::entries);
    // The tokenizer splits a name at `-`, so compare only the part before the first dash.
    let has_free = |start: &str| {
        let is_meant = |name: &str| start.is_empty() || name.split('-').next() == Some(start);
        declared.iter().any(|entry| is_meant(&entry.key) && is_free(&entry.node))
    };
    let tokens = tokens(code);
    let mut roots = (0..tokens.len()).filter(|at| *at == 0 || tokens[at - 1] != Sign('.'));
    roots.find_map(|at| {
        let (root, key) = match &tokens[at..] {
            [Word(root), Sign('.'), Word(key), ..] => (root.as_str(), key.as_str()),
            [Word(root), ..] => (root.as_str(), ""),
            _ => return None,
        };
        let is_untrusted = match root {
            "git" | "event" => !HARMLESS.contains(&key),
            "parameters" => has_free(key),
            _ => false,
        };
        is_untrusted.then(|| format!("{root}.{key}").trim_end_matches('.').to_owned())
    })
}

/// Whether a parameter accepts arbitrary text.
fn is_free(parameter: &Node) -> bool {
    let is_switch = parameter.get("default").is_some_and(|default| default.kind() == "a boolean");
    parameter.get("options").is_none() && parameter.get("type").map_or(!is_switch, |kind| kind.text() == "string")
}
