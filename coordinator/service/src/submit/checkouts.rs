//! Packs the checkout of a commit as a delta against the previous checkout.

use std::sync::Arc;

use longshore_inputs::sources::{Directory, Indexes, SourceError, Sources, Uploaded};
use longshore_pipeline::Pipeline;
use longshore_protocol::capabilities::Capability;
use longshore_protocol::process::blocking;

use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    /// Packs a pipeline's source directories into archives. Returns the pipeline with the archives' hashes filled in,
    /// and the archives that still have to be stored. The file indexes that allow incremental packing are kept next to
    /// the checkout's directory, and are removed with it.
    pub async fn pack_checkout(
        &self,
        tenant: &str,
        checkout: Arc<Uploaded>,
        mut pipeline: Pipeline,
    ) -> Result<(Pipeline, Sources), ServiceError> {
        let destination = tenant.to_owned();
        let changes = self.in_checkout(Arc::clone(&checkout), move |directory| {
            let indexes = Indexes::new(directory.path().with_file_name("source-indexes"), &destination);
            Sources::pack_changes(&mut pipeline, directory, Some(indexes)).map(|sources| (pipeline, sources))
        });
        let (mut pipeline, mut sources) = changes.await?;
        let mut is_usable = !pipeline.has_deltas() || self.common_capabilities().has(Capability::SourceUpdates);
        for blob in sources.reused() {
            is_usable = is_usable && self.renew_blob(tenant, &blob).await?.is_some();
        }
        if is_usable {
            return Ok((pipeline, sources));
        }
        let whole =
            move |directory: &Directory| sources.pack_whole(&mut pipeline, directory).map(|()| (pipeline, sources));
        self.in_checkout(checkout, whole).await
    }

    /// Runs `work` on a blocking thread, after waiting for the semaphore that limits how many pipeline files are
    /// planned at once.
    pub async fn while_planning<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let permit = Arc::clone(&self.planning).acquire_owned().await;
        blocking(move || {
            let _permit = permit;
            work()
        })
        .await
    }

    async fn in_checkout<T: Send + 'static>(
        &self,
        checkout: Arc<Uploaded>,
        work: impl FnOnce(&Directory) -> Result<T, SourceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        self.while_planning(move || {
            Ok(checkout.archive.as_ref().ok_or(ServiceError::NotFound("checkout"))?.reading(work)?)
        })
        .await
    }
}
