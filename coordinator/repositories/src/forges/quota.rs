//! GitHub's primary rate limit, as the headers of each response report it. The headers also count the requests of other
//! programs that use the same account.

use std::time::Duration;

use jiff::fmt::rfc2822::DateTimeParser;
use longshore_protocol::process::wall_ms;
use reqwest::header::{DATE, HeaderMap};
use tokio::time::Instant;

/// Polls leave this fraction of the limit alone, for the requests that start runners and set statuses.
const RESERVE: f64 = 0.2;

/// Until the reset, polls are paced to use this fraction of the requests that remain above the reserve.
const POLL_SHARE: f64 = 0.25;

/// GitHub resets its limit after an hour at most.
const WINDOW: Duration = Duration::from_hours(1);

/// What is left of an account's hourly requests.
#[derive(Clone, Copy)]
pub(super) struct Quota {
    pub(super) limit: u64,
    pub(super) remaining: u64,
    pub(super) resets_at: Instant,
}

impl Quota {
    /// Returns `None` if the Git host has no such limit, or if the request has counted against a separate one, as the
    /// registration of a runner may.
    pub(super) fn read(headers: &HeaderMap) -> Option<Self> {
        if headers.get("x-ratelimit-resource").is_some_and(|resource| resource != "core") {
            return None;
        }
        Some(Self {
            limit: number(headers, "x-ratelimit-limit")?,
            remaining: number(headers, "x-ratelimit-remaining")?,
            resets_at: Instant::now() + until_reset(headers)?,
        })
    }

    /// How long polls must wait because only the reserve is left.
    pub(super) fn reserved_for(&self) -> Duration {
        if self.spare() < 1.0 { self.time_left() } else { Duration::ZERO }
    }

    /// The average time between two polling requests that count against the limit.
    pub(super) fn poll_spacing(&self) -> Duration {
        self.time_left().div_f64((self.spare() * POLL_SHARE).max(1.0))
    }

    fn spare(&self) -> f64 {
        self.remaining as f64 - self.limit as f64 * RESERVE
    }

    fn time_left(&self) -> Duration {
        self.resets_at.saturating_duration_since(Instant::now())
    }
}

/// How long a response says that we must wait before the next request, if it says so.
pub(super) fn demanded_wait(headers: &HeaderMap) -> Option<Duration> {
    let reset = until_reset(headers).filter(|_| number(headers, "x-ratelimit-remaining") == Some(0));
    let wait = number(headers, "retry-after").map(Duration::from_secs).or(reset)?;
    Some(wait.clamp(Duration::from_secs(1), WINDOW))
}

/// The time of the reset is compared with the Git host's own clock, because ours may differ.
fn until_reset(headers: &HeaderMap) -> Option<Duration> {
    let date = headers.get(DATE).and_then(|date| DateTimeParser::new().parse_timestamp(date.as_bytes()).ok());
    let now = date.and_then(|date| u64::try_from(date.as_second()).ok()).unwrap_or_else(|| wall_ms() / 1000);
    Some(Duration::from_secs(number(headers, "x-ratelimit-reset")?.saturating_sub(now)).min(WINDOW))
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
