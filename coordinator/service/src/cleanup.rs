//! Retention (P27): lists snapshots, pins runs and collects garbage.

use std::collections::BTreeSet;
use std::sync::Arc;

use longshore_driver::request::Request;
use longshore_driver::retention::Collector;
use longshore_protocol::RunId;
use longshore_protocol::process::spawn;
use longshore_wire::retention::{Garbage, ListedSnapshot, SnapshotList};

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    /// Lists the snapshots on all hosts. A caller who is limited to one tenant sees only the snapshots of that tenant's
    /// runs.
    pub async fn snapshots(&self, caller: &Caller) -> Result<SnapshotList, ServiceError> {
        let views = self.command(|reply| Request::Snapshots { reply }).await?;
        let ids: Vec<_> = views.iter().map(|view| view.snapshot.clone()).collect();
        let mut kept = self.collector()?.keepers(&ids, caller.only()).await?;
        kept.retain(|_, _| caller.repositories.is_none());
        let snapshots = views.into_iter().map(|view| ListedSnapshot { kept_by: kept.remove(&view.snapshot), view });
        let snapshots = snapshots.filter(|listed| listed.kept_by.is_some() || caller.only().is_none()).collect();
        Ok(SnapshotList { snapshots })
    }

    /// Runs the periodic cleanup now, for all tenants. The result names only runs that the caller may see.
    pub async fn collect_garbage(&self, caller: &Caller, dry_run: bool) -> Result<Garbage, ServiceError> {
        let collector = Arc::clone(self.collector()?);
        // The cleanup runs in its own task, so that it finishes even if the client disconnects.
        let cleanup = spawn(async move { collector.collect(dry_run).await });
        let mut garbage = cleanup.await.map_err(|error| ServiceError::Internal(error.to_string()))??;
        garbage.runs.retain(|run| caller.sees(&run.tenant));
        garbage.pinned.retain(|run| caller.sees(&run.tenant));
        let own: BTreeSet<RunId> = garbage.runs.iter().map(|run| run.run).collect();
        garbage.snapshots.retain(|_, kept| own.contains(&kept.run));
        Ok(garbage)
    }

    /// Pins or unpins a run. The cleanup does not delete pinned runs.
    pub async fn pin_run(&self, caller: &Caller, run: RunId, pinned: bool) -> Result<(), ServiceError> {
        self.run_of(caller, run).await?;
        let exists = self.collector()?.pin(run, pinned).await?;
        if exists { Ok(()) } else { Err(ServiceError::NotFound("run")) }
    }

    fn collector(&self) -> Result<&Arc<Collector>, ServiceError> {
        self.live.as_ref().and_then(|live| live.collector.as_ref()).ok_or(ServiceError::ReadOnly)
    }
}
