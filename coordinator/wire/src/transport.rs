//! Paths, headers and limits on which the server and its clients agree.

use std::time::Duration;

use http::HeaderName;

pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The largest JSON body. The texts of a pipeline have at most 32 MiB, and JSON may double them.
pub const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How long to wait for the answer to a request, if the `usual` limit is too short for it. Two routes wait for a whole
/// cleanup, which may delete many thousand objects from a bucket one by one; one unpacks and packs a project; a summary
/// reads every row. `path` may have a query.
pub fn answer_timeout(path: &str, usual: Duration) -> Duration {
    match path.split('?').next() {
        Some("/v1/gc" | "/v1/snapshots" | "/v1/pipelines" | "/v1/repositories") => Duration::from_hours(1),
        Some(path) if path.ends_with("/results/summary") || path.starts_with(E2B_API_PATH) => Duration::from_hours(1),
        // These wait for a forge.
        Some(path) if path.starts_with("/v1/repositories/") || path == "/signed-in" => {
            usual.max(Duration::from_mins(1))
        }
        _ => usual,
    }
}

/// Below the coordinator's address: what E2B's clients take as `E2B_API_URL`.
pub const E2B_API_PATH: &str = "/e2b";

/// Likewise `E2B_SANDBOX_URL`.
pub const E2B_SANDBOX_PATH: &str = "/e2b/sandbox";

pub const EVENT_HEADER: HeaderName = HeaderName::from_static("x-github-event");
pub const SIGNATURE_HEADER: HeaderName = HeaderName::from_static("x-hub-signature-256");

/// Anybody may send so much before a signature is checked. It is a push of about 5,000 commits.
pub const DELIVERY_BYTES_MAX: usize = 5 << 20;

/// Of a request that starts a pipeline. The event keeps all of it.
pub const START_BYTES_MAX: usize = 64 * 1024;
