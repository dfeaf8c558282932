//! Commands that leave an entry in the audit log.

use longshore_documents::accounts::{audit_documents, audit_entry};
use longshore_driver::request::Request;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_wire::audit::Action;
use tokio::sync::oneshot;

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    /// As [`command`](Self::command). Without tokens nobody is known, and nothing is noted.
    pub async fn audited<T>(
        &self,
        by: &Caller,
        (action, run, subject): (Action, Option<RunId>, String),
        command: impl FnOnce(oneshot::Sender<T>) -> Request + Send,
    ) -> Result<T, ServiceError> {
        let Some(by) = by.holder() else { return self.command(command).await };
        let entry = audit_documents(&audit_entry(&by, action, run, subject, wall_ms()));
        self.command(|reply| Request::Audited { entry, request: Box::new(command(reply)) }).await
    }
}
