//! Starts containers, and tries again when containerd's shim has stalled (`docs/internals/decisions/host-faults.md`).

use std::time::Duration;

use longshore_engine::EngineError;

use crate::api::{Api, errors};

/// The timeout for starting a container. A start takes 0.1 to 0.3 s, or several seconds on a host that is swapping.
const START: Duration = Duration::from_mins(2);

/// How many times a start is tried if containerd's shim stalls. A stall takes 30 s and is rare, so two in a row point
/// to another problem on the host.
const TRIES: u32 = 2;

/// Starts a created container.
pub(crate) async fn start(api: &Api, container: &str) -> Result<(), EngineError> {
    start_attached(api, container, || async { Ok(()) }).await
}

/// Starts a created container, and returns the streams that `attach` has opened. `attach` runs before each try, because
/// the Engine closes the streams of a start that fails.
pub(crate) async fn start_attached<T, Attaching: Future<Output = Result<T, EngineError>>>(
    api: &Api,
    container: &str,
    attach: impl Fn() -> Attaching,
) -> Result<T, EngineError> {
    let mut tries = 1;
    loop {
        let streams = attach().await?;
        match api.limited("start", START, api.client().start_container(container, None)).await {
            Err(error) if tries < TRIES && errors::is_stalled_start(&error) => {
                tracing::warn!(container, %error, "the Engine stalled before the container ran; starting it again");
                tries += 1;
            }
            started => return started.map(|_| streams),
        }
    }
}
