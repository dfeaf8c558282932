//! Expands the variables in a Dockerfile. Platform variables stay unexpanded in an image name until a worker fills in
//! its own platform.

use std::collections::BTreeMap;

use super::instructions::Instruction;

/// The platform variables that `BuildKit` predefines. Build arguments can override them.
const PLATFORM: [&str; 8] = [
    "TARGETPLATFORM",
    "TARGETOS",
    "TARGETARCH",
    "TARGETVARIANT",
    "BUILDPLATFORM",
    "BUILDOS",
    "BUILDARCH",
    "BUILDVARIANT",
];

/// The architectures that Docker runs on, under Docker's names for them.
pub(super) const ARCHITECTURES: [&str; 6] = ["amd64", "arm64", "arm", "ppc64le", "s390x", "riscv64"];

/// The maximum size of a value, which is longer than any image name. Without a limit, each line of a Dockerfile could
/// double a value.
const VALUE_BYTES_MAX: usize = 512;

/// The maximum number of variables in a Dockerfile. Further variables are treated as unset.
const VARIABLES_MAX: usize = 10_000;

/// The maximum nesting depth of defaults, as in `${A:-${B:-c}}`.
const DEPTH_MAX: u32 = 8;

/// Values by name.
pub(super) type Variables = BTreeMap<String, String>;

/// Returns the platform variables, which are predefined before the Dockerfile's first line.
pub(super) fn of_platform(args: &Variables) -> Variables {
    PLATFORM.map(|name| (name.to_owned(), args.get(name).cloned().unwrap_or_else(|| open(name)))).into()
}

/// Returns `${NAME}`, the text that stands in for a variable whose value is not known yet.
fn open(name: &str) -> String {
    format!("${{{name}}}")
}

/// Fills in the platform variables in an image name, using this host's platform.
pub fn on_this_platform(image: &str) -> String {
    on_platform(image, this_architecture())
}

/// Docker's name for this host's CPU architecture.
pub fn this_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

pub(super) fn on_platform(image: &str, arch: &str) -> String {
    if !image.contains('$') {
        return image.to_owned();
    }
    let values = [&format!("linux/{arch}"), "linux", arch, ""];
    let variables = PLATFORM.into_iter().zip(values.into_iter().cycle());
    expand(image, &variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// Applies `ARG NAME=default` or `ENV NAME=value`. Without a value, a variable keeps the one that it has.
pub(super) fn declare(instruction: &Instruction<'_>, args: &Variables, variables: &mut Variables) {
    for word in &instruction.words {
        let (name, default) = word.split_once('=').map_or((*word, None), |(name, default)| (name, Some(default)));
        let default = || Some(expand(default?.trim_matches(['"', '\'']), variables));
        if let Some(value) = args.get(name).cloned().or_else(default).filter(|_| variables.len() < VARIABLES_MAX) {
            variables.insert(name.to_owned(), value);
        }
    }
}

/// Replaces `$NAME`, `${NAME}`, and `${NAME:-word}` with its relatives `-`, `:+`, `+` and `:?`.
pub(super) fn expand(text: &str, variables: &Variables) -> String {
    expand_within(text, variables, DEPTH_MAX)
}

fn expand_within(mut text: &str, variables: &Variables, depth: u32) -> String {
    let name_in = |text: &str| text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    let mut expanded = String::new();
    while let Some((before, rest)) = text.split_once('$').filter(|_| expanded.len() < VALUE_BYTES_MAX) {
        let (inner, after) = match rest.strip_prefix('{') {
            Some(rest) => until_closed(rest),
            None => rest.split_at(name_in(rest)),
        };
        let (name, modifier) = inner.split_at(name_in(inner));
        expanded.extend([before, &value(name, modifier, variables, depth)]);
        text = after;
    }
    expanded.push_str(text);
    expanded.truncate(expanded.floor_char_boundary(VALUE_BYTES_MAX));
    expanded
}

fn value(name: &str, modifier: &str, variables: &Variables, depth: u32) -> String {
    let inner = |word| depth.checked_sub(1).map(|depth| expand_within(word, variables, depth)).unwrap_or_default();
    let value = variables.get(name);
    if value.is_some_and(|value| *value == open(name)) {
        return format!("${{{name}{}}}", inner(modifier));
    }
    // With a colon, an empty value counts as unset.
    let value = value.filter(|value| !value.is_empty() || !modifier.starts_with(':'));
    match (modifier.strip_prefix(':').unwrap_or(modifier).split_at_checked(1), value) {
        (Some(("-", word)), None) | (Some(("+", word)), Some(_)) => inner(word),
        (_, value) => value.cloned().unwrap_or_default(),
    }
}

/// Splits `text` at the `}` that closes an already open brace.
fn until_closed(text: &str) -> (&str, &str) {
    let mut open = 1;
    for (at, brace) in text.match_indices(['{', '}']) {
        open += if brace == "{" { 1 } else { -1 };
        if open == 0 {
            return (&text[..at], &text[at + 1..]);
        }
    }
    (text, "")
}
