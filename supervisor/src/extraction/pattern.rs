//! Parses and matches one file pattern from a step's `outputs`.

use std::path::{Component, Path, PathBuf};

use glob::MatchOptions;

/// `*` stays within one directory, and matches names that begin with a dot.
const OPTIONS: MatchOptions =
    MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: false };

/// A path that may contain the wildcards `*`, `?`, `[…]` and `**`. If it matches a directory, everything in that
/// directory is selected too.
///
/// A selected file is stored in the outputs under the path that the pattern matched, without a leading `/`.
#[derive(Clone, Debug)]
pub struct Pattern {
    is_absolute: bool,
    /// The directories before the first wildcard; the whole path if there is none.
    base: PathBuf,
    /// The glob that follows `base`, and the number of path components that it matches. The number is `None` if the
    /// glob contains `**`.
    rest: Option<(glob::Pattern, Option<usize>)>,
}

impl Pattern {
    /// Parses a pattern. The error message is meant for the step's author.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        for part in Path::new(text).components() {
            match part {
                Component::Normal(part) => parts.push(part.to_string_lossy()),
                Component::ParentDir => return Err(format!("the output `{text}` must not contain `..`")),
                Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
            }
        }
        let fixed = parts.iter().take_while(|part| !part.contains(['*', '?', '['])).count();
        let (base, rest) = parts.split_at(fixed);
        let rest = if rest.is_empty() {
            None
        } else {
            let invalid = |error: glob::PatternError| format!("the output `{text}` is not a pattern: {}", error.msg);
            let levels = (!rest.iter().any(|part| part == "**")).then_some(rest.len());
            Some((glob::Pattern::new(&rest.join("/")).map_err(invalid)?, levels))
        };
        Ok(Self { is_absolute: text.starts_with('/'), base: base.iter().map(|part| &**part).collect(), rest })
    }

    /// The path that contains all files that the pattern selects. It may be empty.
    pub fn base(&self) -> &Path {
        &self.base
    }

    /// Where [`base`](Self::base) is in the container.
    pub fn path_in(&self, workdir: Option<&str>) -> PathBuf {
        Path::new("/").join(workdir.filter(|_| !self.is_absolute).unwrap_or("/")).join(&self.base)
    }

    /// Whether the pattern selects the path `below`, which is relative to [`base`](Self::base).
    pub fn selects(&self, below: &Path) -> bool {
        let Some((rest, _)) = &self.rest else { return true };
        let matches = |path: &Path| rest.matches_with(&path.to_string_lossy(), OPTIONS);
        below.ancestors().any(|path| !path.as_os_str().is_empty() && matches(path))
    }

    /// Whether the directory `below` could contain a match. The path is relative to [`base`](Self::base).
    pub fn enters(&self, below: &Path) -> bool {
        let levels = self.rest.as_ref().and_then(|(_, levels)| *levels);
        levels.is_none_or(|levels| below.components().count() < levels) || self.selects(below)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_selects_what_it_matches_and_all_below_that() {
        let reports = Pattern::parse("./reports/*.xml").unwrap();
        assert_eq!((reports.base(), &*reports.path_in(Some("/src"))), ("reports".as_ref(), "/src/reports".as_ref()));
        for (below, selected) in [("a.xml", true), (".a.xml", true), ("a.xml/b", true), ("a/b.xml", false), ("", false)]
        {
            assert_eq!(reports.selects(below.as_ref()), selected, "{below}");
        }
        assert!(reports.enters("".as_ref()) && reports.enters("a.xml".as_ref()) && !reports.enters("a".as_ref()));

        let anywhere = Pattern::parse("/var/**/*.log").unwrap();
        assert_eq!(anywhere.path_in(Some("/src")), Path::new("/var"));
        assert!(anywhere.selects("a.log".as_ref()) && anywhere.selects("a/b/c.log".as_ref()));
        assert!(anywhere.enters("a/b/c".as_ref()));
        assert!(Pattern::parse("dist/").unwrap().selects("".as_ref()));
    }

    #[test]
    fn wrong_patterns_are_refused() {
        assert!(Pattern::parse("../a").unwrap_err().contains("`..`"));
        assert!(Pattern::parse("a[").unwrap_err().contains("not a pattern"));
    }
}
