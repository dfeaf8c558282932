//! A list of patterns for branches, tags or paths.

use globset::{GlobBuilder, GlobSet};
use regex_automata::meta::Regex;

use super::actions_syntax;

/// The maximum length of a pattern, which is longer than any branch name.
const PATTERN_BYTES_MAX: usize = 256;

/// A compiled list of patterns. `*` stands for any text without a `/`, `**` for any parts of a path. A pattern that
/// begins with `!` excludes what it matches. The last pattern that matches decides.
///
/// In a trigger filter, a pattern matches a name if it does so either as a glob or under the rules of GitHub Actions.
#[derive(Clone, Debug)]
pub struct Patterns {
    globs: GlobSet,
    /// For each glob, the index of the pattern that it came from.
    glob_indices: Vec<usize>,
    /// Regular expressions for the patterns that mean something different in GitHub Actions than as globs. They are in
    /// reverse order, because the last matching pattern must win and the library reports the first match.
    regexes: Option<Regex>,
    /// For each regular expression, the index of the pattern that it came from.
    regex_indices: Vec<usize>,
    written: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Globs,
    Names,
    Paths,
}

impl Patterns {
    /// Compiles the patterns that say which branches or tags can use a secret. They are read only as globs, because
    /// accepting the GitHub Actions syntax too would widen the access that existing rules grant.
    ///
    /// # Errors
    /// The index of a wrong pattern, and what is wrong with it.
    pub fn of_globs(patterns: &[&str]) -> Result<Self, (usize, String)> {
        Self::new(patterns, Kind::Globs)
    }

    /// Checks a new pattern for [`of_globs`](Self::of_globs).
    ///
    /// # Errors
    /// The pattern is invalid, or its author expects the syntax of GitHub Actions.
    pub fn check_glob(pattern: &str) -> Result<(), String> {
        if pattern.contains("]+.") || pattern.ends_with("]+") {
            return Err(format!("here `+` repeats nothing: for `{pattern}` write `*` instead, or `\\+` for a plus"));
        }
        Self::of_globs(&[pattern]).map(drop).map_err(|(_, reason)| reason)
    }

    /// Compiles the patterns of a branch or tag filter.
    pub(crate) fn of_names(patterns: &[&str]) -> Result<Self, (usize, String)> {
        Self::new(patterns, Kind::Names)
    }

    /// Compiles the patterns of a path filter. A pattern that matches a directory also matches everything in it.
    pub(crate) fn of_paths(patterns: &[&str]) -> Result<Self, (usize, String)> {
        Self::new(patterns, Kind::Paths)
    }

    fn new(patterns: &[&str], kind: Kind) -> Result<Self, (usize, String)> {
        let mut globs = Vec::new();
        let mut regexes = Vec::new();
        for (at, written) in patterns.iter().enumerate() {
            let pattern = trimmed(written);
            let pattern = if kind == Kind::Paths && pattern == "." { "**" } else { pattern };
            if !(1..=PATTERN_BYTES_MAX).contains(&pattern.len()) {
                return Err((at, format!("a pattern must have 1 to {PATTERN_BYTES_MAX} bytes")));
            }
            // Rewrite `**.md`, which is common in other CI systems, as `**/*.md`. The glob library would otherwise
            // treat it as `*.md`.
            let glob = pattern.replace("**.", "**/*.");
            for ending in if kind == Kind::Paths { &["", "/**"][..] } else { &[""] } {
                let glob = GlobBuilder::new(&format!("{glob}{ending}")).literal_separator(true).build();
                globs.push((
                    at,
                    glob.map_err(|error| (at, format!("`{written}` is not a valid pattern: {}", error.kind())))?,
                ));
            }
            if let Some(regex) = actions_syntax::regex(pattern).filter(|_| kind != Kind::Globs) {
                let below = if kind == Kind::Paths { "(?:/.*)?" } else { "" };
                regexes.push((at, format!("(?s)^{regex}{below}$")));
            }
        }
        let too_complex = || (0, "these patterns are too complex".to_owned());
        let (glob_indices, globs): (Vec<_>, Vec<_>) = globs.into_iter().unzip();
        let (regex_indices, regexes): (Vec<_>, Vec<_>) = regexes.into_iter().rev().unzip();
        Ok(Self {
            globs: GlobSet::new(globs).map_err(|_| too_complex())?,
            glob_indices,
            regexes: (!regexes.is_empty()).then(|| Regex::new_many(&regexes).map_err(|_| too_complex())).transpose()?,
            regex_indices,
            written: patterns.iter().copied().map(str::to_owned).collect(),
        })
    }

    /// Whether the patterns match `text`. If the first pattern begins with `!`, everything matches unless it is
    /// excluded. A `text` that ends with `/` represents unknown files in that directory, such as the files of a
    /// submodule.
    pub fn matches(&self, text: &str) -> bool {
        let last_glob = self.globs.matches(text).into_iter().max().map(|glob| self.glob_indices[glob]);
        let found = self.regexes.as_ref().and_then(|regexes| regexes.find(text));
        let last_regex = found.map(|found| self.regex_indices[found.pattern().as_usize()]);
        let last_within = text.ends_with('/').then(|| self.written.iter().rposition(|it| may_include_within(it, text)));
        match last_glob.max(last_regex).max(last_within.flatten()) {
            Some(last) => !self.written[last].starts_with('!'),
            None => self.written.first().is_some_and(|first| first.starts_with('!')),
        }
    }
}

/// Whether a pattern could match a file in `directory`. Only the path segments before the pattern's first special
/// character are compared.
fn may_include_within(written: &str, directory: &str) -> bool {
    let pattern = trimmed(written);
    let plain = pattern.split(['*', '?', '+', '[', '{', '\\']).next().unwrap_or_default();
    let (names, rest) = pattern.split_at(plain.rfind('/').map_or(0, |slash| slash + 1));
    let descends = rest.contains('/') || rest.contains("**");
    !written.starts_with('!') && (names.starts_with(directory) || (descends && directory.starts_with(names)))
}

/// Strips a pattern's leading `!` and `./`, and the slashes at both ends.
pub(super) fn trimmed(written: &str) -> &str {
    written.strip_prefix('!').unwrap_or(written).trim_start_matches("./").trim_matches('/')
}
