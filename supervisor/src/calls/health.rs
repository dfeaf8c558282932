//! Completes a health check as Docker does.

use super::Health;

/// Docker's defaults.
const INTERVAL_MS: u64 = 30_000;
const START_INTERVAL_MS: u64 = 5000;
const TIMEOUT_MS: u64 = 30_000;
const RETRIES: u64 = 3;

/// A faster health check would only keep the coordinator busy.
const INTERVAL_MS_MIN: u64 = 50;

impl Health {
    /// Takes what is not set from the image, and then from Docker's defaults. In the result, `test` is a program with
    /// its arguments. A script goes to `shell`, or to `/bin/sh -c` if that is empty. Returns `None` without a check.
    pub fn completed(&self, image: &Self, shell: &[String]) -> Option<Self> {
        let first = |field: fn(&Self) -> u64, default| {
            [field(self), field(image)].into_iter().find(|it| *it > 0).unwrap_or(default)
        };
        let (kind, words) = self.test.split_first().or(image.test.split_first())?;
        let test = match kind.as_str() {
            "CMD" => words.to_vec(),
            "CMD-SHELL" if shell.is_empty() => [&["/bin/sh".to_owned(), "-c".to_owned()], words].concat(),
            "CMD-SHELL" => [shell, words].concat(),
            _ => return None,
        };
        Some(Self {
            test,
            interval_ms: first(|it| it.interval_ms, INTERVAL_MS).max(INTERVAL_MS_MIN),
            timeout_ms: first(|it| it.timeout_ms, TIMEOUT_MS),
            start_period_ms: first(|it| it.start_period_ms, 0),
            start_interval_ms: first(|it| it.start_interval_ms, START_INTERVAL_MS).max(INTERVAL_MS_MIN),
            retries: first(|it| it.retries, RETRIES),
        })
    }
}
