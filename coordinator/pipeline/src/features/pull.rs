//! The key `pull`: when a step's images are pulled.

use longshore_protocol::pull::PullPolicy;

use crate::units::{duration_ms, duration_text};

/// Parses `missing`, `always` or an age such as `12h`.
pub fn pull_policy(text: &str) -> Result<PullPolicy, String> {
    match text {
        "missing" => Ok(PullPolicy::Missing),
        "always" => Ok(PullPolicy::Always),
        age => duration_ms(age)
            .map(PullPolicy::OlderThanMs)
            .map_err(|_| format!("`pull` must be `missing`, `always` or an age such as `12h`, not `{text}`")),
    }
}

/// Formats a pull policy as it is written in a pipeline file.
pub(crate) fn text(policy: PullPolicy) -> String {
    match policy {
        PullPolicy::Missing => "missing".to_owned(),
        PullPolicy::Always => "always".to_owned(),
        PullPolicy::OlderThanMs(age) => duration_text(age),
    }
}
