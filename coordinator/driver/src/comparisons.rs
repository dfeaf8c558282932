//! Compares the source files in a cached snapshot with the source files of a waiting step, to decide whether the step
//! can reuse the snapshot (P36). A comparison reads blobs, so it runs in a background task and does not block the
//! writer.

use std::sync::Arc;
use std::time::Duration;

use longshore_core::journal::Comparison;
use longshore_protocol::BlobHash;
use longshore_protocol::sources::Update;
use longshore_storage::blobs::Blobs;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::inputs::TaskResult;
use crate::tasks::TaskHandles;

/// How many comparisons run concurrently. Each holds two manifests in memory.
const AT_ONCE_MAX: usize = 2;

/// The timeout for one comparison. If the blob store is slower than this, running the step is the better choice.
const TIME_MAX: Duration = Duration::from_mins(1);

pub(crate) struct Comparisons(Arc<Semaphore>);

impl Comparisons {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(AT_ONCE_MAX)))
    }

    /// Starts a task that compares the sources and sends the result to the writer. Any failure counts as a cache miss.
    pub(crate) fn start(&self, comparison: Comparison, blobs: Blobs, tasks: &TaskHandles) {
        let turns = Arc::clone(&self.0);
        let writer = tasks.reports.clone();
        tasks.spawn(async move {
            let _turn = turns.acquire().await;
            let update =
                Update::load(&comparison.survey, &comparison.sources, |(hash, bytes)| read(&blobs, hash, bytes));
            let obstacle = match timeout(TIME_MAX, Box::pin(update)).await {
                Ok(update) => update.and_then(|update| update.check_for_hit().map_err(|it| it.to_string())).err(),
                Err(_) => Some("the manifests could not be read in time".to_owned()),
            };
            // Ignore a send error, which occurs only when this coordinator has stopped leading.
            let _ = writer.send(TaskResult::Compared { comparison: Box::new(comparison), obstacle }).await;
        });
    }
}

async fn read(blobs: &Blobs, hash: BlobHash, bytes: u64) -> Result<Vec<u8>, String> {
    let content = blobs.read_range(&hash, 0, usize::try_from(bytes).unwrap_or(0)).await;
    let content = content.inspect_err(|error| tracing::warn!(%hash, %error, "cannot read a manifest")).ok().flatten();
    content
        .filter(|content| BlobHash::of(content) == hash)
        .ok_or_else(|| format!("manifest {hash} is missing or damaged"))
}
