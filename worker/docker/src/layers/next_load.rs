//! Opens the next `docker load` request before it is needed, to save time.
//!
//! Engine 20.10 re-executes its own binary to unpack an archive. Starting that process accounts for a fifth of the
//! transfer time of a small layer, and can begin as soon as the archive's first bytes arrive.

use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::request::Request;
use crate::api::Api;

/// How long a `docker load` request that was opened in advance stays open. Meanwhile the Engine has one more idle
/// process.
const OPEN_FOR: Duration = Duration::from_mins(5);

/// How long a stopping worker waits for the end of such a request.
const END_WITHIN: Duration = Duration::from_secs(1);

/// The newest minor API version for which loads are opened in advance. It belongs to Engine 20.10, on which the gain
/// was measured.
const API_MINOR_MAX: usize = 41;

/// Holds at most one `docker load` request that was opened in advance.
#[derive(Default)]
pub(crate) struct NextLoad(Mutex<Option<Waiting>>);

struct Waiting {
    wanted: CancellationToken,
    task: AbortOnDropHandle<Option<Request>>,
}

impl NextLoad {
    /// Opens a `docker load` request in advance, unless one is already open.
    pub(crate) fn open(&self, api: &Api) {
        if api.client().client_version().minor_version > API_MINOR_MAX {
            return;
        }
        self.0.lock().get_or_insert_with(|| {
            let wanted = CancellationToken::new();
            let task = AbortOnDropHandle::new(tokio::spawn(wait(Request::open(api.clone()), wanted.clone())));
            Waiting { wanted, task }
        });
    }

    /// The request for a load that begins now.
    pub(super) async fn request(&self, api: &Api) -> Request {
        self.take().await.unwrap_or_else(|| Request::open(api.clone()))
    }

    /// Finishes the request that was opened in advance, if there is one.
    pub(crate) async fn end(&self) {
        if let Some(request) = self.take().await {
            let _ = timeout(END_WITHIN, finish_unused(request)).await;
        }
    }

    /// Takes the request that was opened in advance, unless it has expired or the Engine has ended it.
    async fn take(&self) -> Option<Request> {
        let Waiting { wanted, task } = self.0.lock().take()?;
        wanted.cancel();
        task.await.ok()?.filter(|request| !request.answer.is_finished())
    }
}

async fn wait(mut request: Request, wanted: CancellationToken) -> Option<Request> {
    request.archive.begin("opened", 0).await;
    if timeout(OPEN_FOR, wanted.cancelled()).await.is_ok() {
        return Some(request);
    }
    wanted.run_until_cancelled(finish_unused(request)).await;
    None
}

/// Finishes a request with an archive that has no images. The Engine would log a truncated archive as an error.
async fn finish_unused(request: Request) {
    request.archive.finish(&json!([])).await;
    if let Ok(Err(error)) = request.answer.await {
        tracing::debug!(%error, "an unused load ended with an error");
    }
}
