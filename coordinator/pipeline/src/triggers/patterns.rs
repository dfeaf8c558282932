//! A list of patterns for branches, tags or paths.

use globset::{GlobBuilder, GlobSet};

/// Longer than any branch's name.
const PATTERN_BYTES_MAX: usize = 256;

/// `*` stands for any text without a `/`, `**` for any parts of a path. A pattern that begins with `!` takes out again what
/// it matches: the last one that matches decides.
#[derive(Debug)]
pub struct Patterns {
    globs: GlobSet,
    /// For each glob.
    includes: Vec<bool>,
}

impl Patterns {
    /// For branches or tags.
    ///
    /// # Errors
    /// The index of a wrong pattern, and what is wrong with it.
    pub fn of_names(patterns: &[&str]) -> Result<Self, (usize, String)> {
        Self::new(patterns, &[""])
    }

    /// One that matches a directory matches all in it.
    pub(crate) fn of_paths(patterns: &[&str]) -> Result<Self, (usize, String)> {
        Self::new(patterns, &["", "/**"])
    }

    fn new(patterns: &[&str], endings: &[&str]) -> Result<Self, (usize, String)> {
        let (mut globs, mut includes) = (Vec::new(), Vec::new());
        for (at, written) in patterns.iter().enumerate() {
            let negated = written.strip_prefix('!');
            let pattern = negated.unwrap_or(written).trim_start_matches("./").trim_matches('/');
            if !(1..=PATTERN_BYTES_MAX).contains(&pattern.len()) {
                return Err((at, format!("a pattern has 1 to {PATTERN_BYTES_MAX} bytes")));
            }
            // To the library, the `**.md` of other systems would be `*.md`.
            let pattern = pattern.replace("**.", "**/*.");
            for ending in endings {
                let glob = GlobBuilder::new(&format!("{pattern}{ending}")).literal_separator(true).build();
                globs.push(glob.map_err(|error| (at, format!("`{written}` is no pattern: {}", error.kind())))?);
                includes.push(negated.is_none());
            }
        }
        let globs = GlobSet::new(globs).map_err(|_| (0, "these patterns are too complex".to_owned()))?;
        Ok(Self { globs, includes })
    }

    /// A list that begins with a `!` begins with everything.
    pub fn matches(&self, text: &str) -> bool {
        let last = self.globs.matches(text).into_iter().max();
        last.map_or(self.includes.first() == Some(&false), |last| self.includes[last])
    }
}
