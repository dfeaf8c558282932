//! The user's rule for retrying a failed command.

use std::fmt;

use longshore_protocol::Outcome;
use longshore_protocol::serialize::is_default;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units::duration_text;

/// The user's rule for retrying a step. It covers failures of the command, never infrastructure failures (promise 5).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(from = "StoredRetry")]
pub struct Retry {
    /// The maximum number of retries.
    pub max: u32,
    /// The failures that are retried. If the list is empty, all failures are.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub on: Vec<RetryOn>,
    /// Wait before the first retry, in milliseconds. It doubles with each retry, up to an hour, ±25 %. 0: no wait.
    #[serde(skip_serializing_if = "is_default")]
    pub backoff_ms: u64,
}

/// A kind of command failure that a `retry` rule can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RetryOn {
    /// Any exit status except 0.
    Failed,
    /// This exit status.
    Exit(u8),
    /// A signal that Longshore did not send.
    Signaled,
    /// The command exceeded its timeout.
    TimedOut,
    /// The command ran out of memory.
    OomKilled,
}

/// A retry rule as stored in a pipeline. Older stored pipelines have only a number.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged)]
enum StoredRetry {
    /// The maximum number of retries, for any kind of failure.
    Times(u32),
    /// A full retry rule.
    Rule {
        max: u32,
        #[serde(default)]
        on: Vec<RetryOn>,
        #[serde(default)]
        backoff_ms: u64,
    },
}

impl From<StoredRetry> for Retry {
    fn from(stored: StoredRetry) -> Self {
        match stored {
            StoredRetry::Times(max) => Self::times(max),
            StoredRetry::Rule { max, on, backoff_ms } => Self { max, on, backoff_ms },
        }
    }
}

impl Retry {
    /// Creates a rule that retries any failure up to `max` times, without a backoff.
    pub fn times(max: u32) -> Self {
        Self { max, ..Self::default() }
    }

    /// Whether this outcome is retried, regardless of how many retries are left.
    pub fn covers(&self, outcome: &Outcome) -> bool {
        // An error in the pipeline itself is not retried, because another attempt would not fix it.
        let of_command = outcome.is_users_failure() && !matches!(outcome, Outcome::Error { .. });
        of_command && (self.on.is_empty() || self.on.iter().any(|on| on.covers(outcome)))
    }
}

impl RetryOn {
    /// The words that `on` accepts in addition to exit statuses. They are the names of outcomes.
    pub(super) const WORDS: [(&'static str, Self); 4] = [
        ("failed", Self::Failed),
        ("signaled", Self::Signaled),
        ("timed_out", Self::TimedOut),
        ("oom_killed", Self::OomKilled),
    ];

    /// Parses an entry of `on`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if let Some((_, on)) = Self::WORDS.iter().find(|(word, _)| *word == text) {
            return Ok(*on);
        }
        if let Ok(status @ 1..) = text.parse::<u8>() {
            return Ok(Self::Exit(status));
        }
        let words: Vec<_> = Self::WORDS.iter().map(|(word, _)| format!("`{word}`")).collect();
        Err(format!("`{text}` is not a failure: write {}, or an exit status from 1 to 255", words.join(", ")))
    }

    fn covers(self, outcome: &Outcome) -> bool {
        match (self, outcome) {
            (Self::Failed, Outcome::Failed { .. })
            | (Self::Signaled, Outcome::Signaled { .. })
            | (Self::TimedOut, Outcome::TimedOut)
            | (Self::OomKilled, Outcome::OomKilled) => true,
            (Self::Exit(wanted), Outcome::Failed { exit }) => wanted == *exit,
            _ => false,
        }
    }
}

impl fmt::Display for Retry {
    /// Formats the rule, for example as `2`, or `3 on 75 or oom_killed after 10s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.max)?;
        if !self.on.is_empty() {
            let on: Vec<_> = self.on.iter().map(ToString::to_string).collect();
            write!(f, " on {}", on.join(" or "))?;
        }
        if self.backoff_ms > 0 {
            write!(f, " after {}", duration_text(self.backoff_ms))?;
        }
        Ok(())
    }
}

impl fmt::Display for RetryOn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exit(status) => write!(f, "{status}"),
            word => f.write_str(Self::WORDS.iter().find(|(_, on)| on == word).map_or("", |(word, _)| *word)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_covers_its_failures_and_never_those_of_the_fleet() {
        let all = [
            Outcome::Failed { exit: 1 },
            Outcome::Failed { exit: 75 },
            Outcome::Signaled { signal: 11 },
            Outcome::TimedOut,
            Outcome::OomKilled,
            Outcome::infra(longshore_protocol::InfraStage::Lease, "lost"),
            Outcome::Passed,
        ];
        let covered = |on: &[RetryOn]| {
            let rule = Retry { max: 1, on: on.to_vec(), backoff_ms: 0 };
            all.iter().map(|outcome| u8::from(rule.covers(outcome)).to_string()).collect::<String>()
        };
        assert_eq!(covered(&[]), "1111100");
        assert_eq!(covered(&[RetryOn::Failed]), "1100000");
        assert_eq!(covered(&[RetryOn::Exit(75), RetryOn::OomKilled]), "0100100");
        assert_eq!(covered(&[RetryOn::Signaled, RetryOn::TimedOut]), "0011000");
    }

    #[test]
    fn stored_pipelines_with_only_a_number_are_read() {
        assert_eq!(serde_json::from_str::<Retry>("2").unwrap(), Retry::times(2));
        let rule = Retry { max: 3, on: vec![RetryOn::Exit(75), RetryOn::TimedOut], backoff_ms: 10_000 };
        let text = serde_json::to_string(&rule).unwrap();
        assert_eq!(text, r#"{"max":3,"on":[{"exit":75},"timed_out"],"backoff_ms":10000}"#);
        assert_eq!(serde_json::from_str::<Retry>(&text).unwrap(), rule);
        assert_eq!(serde_json::to_string(&Retry::times(2)).unwrap(), r#"{"max":2}"#);
        assert_eq!(rule.to_string(), "3 on 75 or timed_out after 10s");
        assert_eq!(Retry::times(2).to_string(), "2");
    }

    #[test]
    fn other_words_are_rejected() {
        for bad in ["0", "256", "-1", "passed", "infra", "1.5", "", "Failed"] {
            assert!(RetryOn::parse(bad).unwrap_err().contains("`oom_killed`"), "{bad:?}");
        }
        assert_eq!(RetryOn::parse("75"), Ok(RetryOn::Exit(75)));
        assert_eq!(RetryOn::parse("failed"), Ok(RetryOn::Failed));
    }
}
