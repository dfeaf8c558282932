//! Writes and reads the audit log.

use longshore_documents::accounts::{AuditLog, audit_documents, audit_entry};
use longshore_driver::request::Request;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::DocumentChanges;
use longshore_wire::audit::{Action, AuditEntry, AuditList};
use tokio::sync::oneshot;

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::paging::page;
use crate::service::Service;

/// What the audit log records about a command, in addition to its caller and time.
pub struct Audited {
    /// What the caller did.
    pub action: Action,
    /// The run that the command concerns, if any.
    pub run: Option<RunId>,
    /// What the command acted on, such as the name of a step or a secret. It may be empty.
    pub subject: String,
}

impl Service {
    /// Sends a [`command`](Self::command) and records it in the audit log, in one transaction. Nothing is recorded if
    /// the caller has no identity, as on a coordinator without tokens.
    pub async fn audited<T>(
        &self,
        by: &Caller,
        Audited { action, run, subject }: Audited,
        command: impl FnOnce(oneshot::Sender<T>) -> Request + Send,
    ) -> Result<T, ServiceError> {
        let Some(by) = by.holder() else { return self.command(command).await };
        let entry = audit_documents(&audit_entry(&by, action, run, subject, wall_ms()));
        self.command(|reply| Request::Audited { entry, request: Box::new(command(reply)) }).await
    }

    /// Like [`audited`](Self::audited), for a command that only saves documents and concerns no run.
    pub async fn save_audited(
        &self,
        by: &Caller,
        action: Action,
        subject: String,
        changes: DocumentChanges,
    ) -> Result<(), ServiceError> {
        self.audited(by, Audited { action, run: None, subject }, |reply| Request::Documents { changes, reply }).await
    }

    /// Reads one page of the audit log, newest first.
    pub async fn audit_log(&self, limit: Option<u32>, cursor: Option<&str>) -> Result<AuditList, ServiceError> {
        let read = |limit| self.store.page::<AuditLog>("", cursor.unwrap_or_default(), limit);
        let (entries, next_cursor) = page(limit, read, |last: &AuditEntry| last.id.clone()).await?;
        Ok(AuditList { entries, next_cursor })
    }
}
