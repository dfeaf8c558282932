//! Opens the next `docker load` in advance, as an HTTP client keeps a connection.
//!
//! Engine 20.10 starts its own program anew to unpack an archive. That is a fifth of a small layer's move, and needs
//! nothing but the archive's first bytes.

use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::request::Request;
use crate::api::Api;

/// How long after one load the next is expected. Meanwhile the Engine has one more idle process.
const OPEN_FOR: Duration = Duration::from_mins(5);

/// The API of Engine 20.10, on which the gain was measured.
const API_MINOR_MAX: usize = 41;

/// At most one open call.
#[derive(Default)]
pub(crate) struct NextLoad(Mutex<Option<Waiting>>);

struct Waiting {
    wanted: CancellationToken,
    task: AbortOnDropHandle<Option<Request>>,
}

impl NextLoad {
    /// Opens a call, unless one is open.
    pub(super) fn open(&self, api: &Api) {
        if api.client().client_version().minor_version > API_MINOR_MAX {
            return;
        }
        self.0.lock().get_or_insert_with(|| {
            let wanted = CancellationToken::new();
            let task = AbortOnDropHandle::new(tokio::spawn(wait(Request::open(api.clone()), wanted.clone())));
            Waiting { wanted, task }
        });
    }

    /// The open call, unless it has expired or the Engine has ended it.
    pub(super) async fn take(&self) -> Option<Request> {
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
    // An archive without images. The Engine would log one that breaks off as an error.
    request.archive.finish(&json!([])).await;
    if let Some(Ok(Err(error))) = wanted.run_until_cancelled(request.answer).await {
        tracing::debug!(%error, "an unused load ended with an error");
    }
    None
}
