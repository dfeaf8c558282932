//! Paths, headers and limits on which the server and its clients agree.

use std::time::Duration;

use http::HeaderName;

/// The header with which a client makes a request safe to retry.
pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The size limit for a JSON body. The strings in a pipeline total at most 32 MiB, and JSON escaping may double their
/// size.
pub const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Returns how long to wait for the response from `path`, which can include a query. Most routes get the `usual` limit,
/// but slow routes get more. For example, two routes wait for a whole cleanup, which can delete many thousands of
/// objects from a bucket one by one. Another route unpacks and packs a project, and a summary reads every row.
pub fn answer_timeout(path: &str, usual: Duration) -> Duration {
    match path.split('?').next() {
        Some("/v1/gc" | "/v1/snapshots" | "/v1/pipelines" | "/v1/repositories") => Duration::from_hours(1),
        Some(path) if path.ends_with("/results/summary") || path.starts_with(E2B_API_PATH) => Duration::from_hours(1),
        // These routes wait for a Git host.
        Some(path) if path.starts_with("/v1/repositories/") || path == "/signed-in" => {
            usual.max(Duration::from_mins(1))
        }
        _ => usual,
    }
}

/// The path that follows the coordinator's address in `E2B_API_URL` for E2B's clients.
pub const E2B_API_PATH: &str = "/e2b";

/// The path that follows the coordinator's address in `E2B_SANDBOX_URL`.
pub const E2B_SANDBOX_PATH: &str = "/e2b/sandbox";

/// The value of `Upgrade` for a call to a sandbox that carries bytes both ways.
pub const CALL_PROTOCOL: &str = "longshore-call";

/// The header that names the kind of event in a Git host's webhook delivery.
pub const EVENT_HEADER: HeaderName = HeaderName::from_static("x-github-event");
/// The header that holds the HMAC-SHA256 signature of a Git host's webhook delivery.
pub const SIGNATURE_HEADER: HeaderName = HeaderName::from_static("x-hub-signature-256");

/// The largest webhook delivery, enough for a push of about 5,000 commits. Anybody can send this much before the
/// signature is checked.
pub const DELIVERY_BYTES_MAX: usize = 5 << 20;

/// The largest request that starts a pipeline manually. The whole request is stored in the event.
pub const START_BYTES_MAX: usize = 64 * 1024;
