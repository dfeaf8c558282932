//! The rate limits of one account, as GitHub's page "Rate limits for the REST API" gives them.
//!
//! Where that page leaves room, the fake takes the stricter reading: the points of all endpoints count together,
//! registering a runner counts against the hourly limit, and statuses, checks and webhooks are content.

use std::time::Duration;

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;
use parking_lot::Mutex;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use crate::message::{Reply, Request};

const HOURLY: u64 = 5000;
const CONCURRENT: u64 = 100;
const POINTS_PER_MINUTE: usize = 900;
const WRITE_POINTS: usize = 5;
const CONTENT_PER_MINUTE: usize = 80;
const CONTENT_PER_HOUR: usize = 500;

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);

/// Enforces the limits, and has the Git host's clock.
pub struct RateLimits {
    began: Instant,
    began_at: Timestamp,
    speed: u32,
    state: Mutex<State>,
}

/// What a client has done so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// The requests that have counted against the hourly limit.
    pub counted: u64,
    /// The conditional requests that were answered with 304, and so were free.
    pub not_modified: u64,
    /// The requests that a limit has refused.
    pub refused: u64,
    /// The most points that were spent within a minute.
    pub points_peak: usize,
}

#[derive(Default)]
struct State {
    usage: Usage,
    /// The number of the current hour, and the requests that have counted in it.
    hour: u32,
    used: u64,
    running: u64,
    points: Vec<Duration>,
    content: Vec<Duration>,
}

impl RateLimits {
    pub(crate) fn new(speed: u32) -> Self {
        Self { began: Instant::now(), began_at: Timestamp::now(), speed, state: Mutex::default() }
    }

    /// The time since the limits were turned on, by the Git host's clock.
    pub fn now(&self) -> Duration {
        self.began.elapsed() * self.speed
    }

    /// What has happened since the limits were turned on.
    pub fn usage(&self) -> Usage {
        self.state.lock().usage
    }

    /// Uses up requests of this hour, as another program with the same account would.
    pub fn leave_only(&self, requests: u64) {
        self.state.lock().used = HOURLY - requests;
    }

    /// Refuses a request, or else lets `answer` reply to it.
    pub(crate) fn apply(&self, request: &Request, answer: impl FnOnce() -> Reply) -> Reply {
        let refusal = self.state.lock().admit(request, self.now()).err();
        let reply = refusal.map_or_else(
            || conditional(request, answer()),
            |message| Reply::json(json!({ "message": message })).with_status(403),
        );
        let mut state = self.state.lock();
        if refusal.is_some() {
            state.usage.refused += 1;
        } else {
            state.finish(reply.status);
        }
        let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&(self.began_at + self.now()));
        reply
            .with_header("date", &date.expect("the year has four digits"))
            .with_header("x-ratelimit-resource", "core")
            .with_header("x-ratelimit-limit", &HOURLY.to_string())
            .with_header("x-ratelimit-remaining", &HOURLY.saturating_sub(state.used).to_string())
            .with_header("x-ratelimit-reset", &((self.began_at + HOUR * (state.hour + 1)).as_second() + 1).to_string())
    }
}

impl State {
    /// The secondary limits also count conditional requests. An error is the message of the refusal.
    fn admit(&mut self, request: &Request, now: Duration) -> Result<(), &'static str> {
        while now >= HOUR * (self.hour + 1) {
            self.hour += 1;
            self.used = 0;
        }
        if self.used >= HOURLY {
            return Err("API rate limit exceeded");
        }
        let is_write = request.method != "GET";
        let points = if is_write { WRITE_POINTS } else { 1 };
        let is_content =
            is_write && request.path.split('/').any(|it| matches!(it, "statuses" | "check-runs" | "hooks"));
        let within = |times: &[Duration], window| times.iter().rev().take_while(|at| **at + window > now).count();
        let points_in_minute = within(&self.points, MINUTE) + points;
        let is_too_much_content =
            within(&self.content, MINUTE) >= CONTENT_PER_MINUTE || within(&self.content, HOUR) >= CONTENT_PER_HOUR;
        if self.running >= CONCURRENT || points_in_minute > POINTS_PER_MINUTE || is_content && is_too_much_content {
            return Err("You have exceeded a secondary rate limit");
        }
        self.running += 1;
        self.points.extend(std::iter::repeat_n(now, points));
        self.content.extend(is_content.then_some(now));
        self.usage.points_peak = self.usage.points_peak.max(points_in_minute);
        Ok(())
    }

    /// The hourly limit counts every response except 304, including errors.
    fn finish(&mut self, status: u16) {
        self.running -= 1;
        if status == 304 {
            self.usage.not_modified += 1;
        } else {
            self.usage.counted += 1;
            self.used += 1;
        }
    }
}

fn conditional(request: &Request, reply: Reply) -> Reply {
    if request.method != "GET" || reply.status != 200 {
        return reply;
    }
    let hash = Sha256::digest(&reply.body).iter().take(8).fold(0_u64, |hash, byte| (hash << 8) | u64::from(*byte));
    let etag = format!("W/\"{hash:x}\"");
    let is_same = request.header("if-none-match") == Some(etag.as_str());
    if is_same { Reply::status(304) } else { reply }.with_header("etag", &etag)
}
