//! Limits a secret to the runs of some branches and tags.

use std::collections::BTreeMap;

use longshore_pipeline::Patterns;
use longshore_protocol::policy::LoginGrant;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::labels::{REPOSITORY, TrustedRef};

/// The most patterns in a rule. There is a limit because the journal's writer compiles them whenever a step requests
/// the secret.
const PATTERNS_MAX: usize = 20;

/// Limits a secret to runs on these branches or tags. The run must have been started by a push, by a schedule or
/// manually.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SecretRule {
    /// Patterns of branches.
    pub branches: Vec<String>,
    /// Patterns of tags.
    pub tags: Vec<String>,
    /// Limits the secret to one repository, named as in the label `longshore.repository`. By default, all of the
    /// tenant's repositories qualify.
    pub repository: Option<String>,
}

impl SecretRule {
    /// Checks the number and the syntax of the patterns. The error is a message for the user.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=PATTERNS_MAX).contains(&(self.branches.len() + self.tags.len())) {
            return Err(format!("a secret is limited to 1 to {PATTERNS_MAX} patterns of branches and tags"));
        }
        self.branches.iter().chain(&self.tags).try_for_each(|pattern| Patterns::check_glob(pattern))?;
        compiled(&self.branches).and(compiled(&self.tags)).map(drop)
    }

    /// Whether the run with these labels gets the secret.
    pub fn allows(&self, labels: &BTreeMap<String, String>) -> bool {
        let (patterns, name) = match TrustedRef::of(labels) {
            Some(TrustedRef::Branch(name)) => (&self.branches, name),
            Some(TrustedRef::Tag(name)) => (&self.tags, name),
            None => return false,
        };
        self.repository.as_ref().is_none_or(|only| labels.get(REPOSITORY) == Some(only))
            && compiled(patterns).is_ok_and(|patterns| patterns.matches(name))
    }
}

/// A worker's login is limited to branches and tags like a secret.
impl From<LoginGrant> for SecretRule {
    fn from(LoginGrant { branches, tags, repository, .. }: LoginGrant) -> Self {
        Self { branches, tags, repository }
    }
}

impl std::fmt::Display for SecretRule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let branches = self.branches.iter().map(|pattern| format!("branch {pattern}"));
        let all: Vec<_> = branches.chain(self.tags.iter().map(|pattern| format!("tag {pattern}"))).collect();
        f.write_str(&all.join(", "))?;
        self.repository.iter().try_for_each(|name| write!(f, " of {name}"))
    }
}

fn compiled(patterns: &[String]) -> Result<Patterns, String> {
    Patterns::of_globs(&patterns.iter().map(String::as_str).collect::<Vec<_>>()).map_err(|(_, reason)| reason)
}
