//! `longshore health`: asks a coordinator or a worker whether it is ready. It serves as the health check in container
//! images that have no shell or curl.

use std::time::Duration;

use longshore_protocol::http;
use reqwest::redirect::Policy;
use serde_json::json;

use crate::cli::{HealthArgs, Output};
use crate::failure::Failure;
use crate::render::sanitize::sanitize;
use crate::render::{json, screen};

/// The request's time limit. It is below the timeout of the image's `HEALTHCHECK`, so that Docker records our error
/// message instead of its own.
const TIMEOUT: Duration = Duration::from_secs(4);

/// How much of an error response is shown. Longshore's own reasons are shorter than this, but another server on the
/// port may send a whole web page.
const REASON_CHARS_MAX: usize = 200;

pub(super) async fn run(args: &HealthArgs, output: Output) -> Result<u8, Failure> {
    let (path, state) = if args.live { ("healthz", "alive") } else { ("readyz", "ready") };
    let address = args.address;
    let silent = |error: reqwest::Error| {
        Failure::infra(format!("{address} does not answer: {}", http::first_cause(&error)))
            .hint("name the --listen of a coordinator or the --metrics of a worker")
    };
    // Bypass proxies: Docker sets the host's proxy in every container, and a proxy cannot reach this container's
    // loopback.
    let client = http::plain().no_proxy().redirect(Policy::none()).timeout(TIMEOUT).build().map_err(silent)?;
    let response = client.get(format!("http://{address}/{path}")).send().await.map_err(silent)?;
    let status = response.status();
    if !status.is_success() {
        let reason = one_line(&response.text().await.map_err(silent)?);
        return Err(Failure::infra(format!("{address} is not {state} ({status}): {reason}")));
    }
    let text = match output {
        Output::Json => json::line("health", &json!({ "address": address, "state": state })),
        Output::Text => format!("{state}\n"),
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn one_line(body: &str) -> String {
    let lines: Vec<_> = body.lines().map(|line| sanitize(line.as_bytes(), false)).collect();
    lines.join(", ").chars().take(REASON_CHARS_MAX).collect()
}
