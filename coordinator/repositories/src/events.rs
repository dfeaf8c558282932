//! Lists, starts and approves the events of a repository.

use longshore_documents::repositories::{Overviews, TriggerKey, TriggerLog, WaitingTriggers, save_trigger};
use longshore_pipeline::{EventName, label_value};
use longshore_service::caller::Caller;
use longshore_service::{ServiceError, paging};
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::audit::Action;
use longshore_wire::repositories::requests::{StartRequest, TriggerList};
use longshore_wire::repositories::trigger::{Trigger, TriggerState};
use longshore_wire::repositories::{PIPELINES_DIR, Repository};
use uuid::Uuid;

use crate::Repositories;
use crate::git::is_object_id;

impl Repositories {
    /// Returns one page of a repository's events, newest first. `after` is the previous page's cursor, or empty.
    pub async fn events(&self, of: &Repository, limit: Option<u32>, after: &str) -> Result<TriggerList, ServiceError> {
        let prefix = of.prefix();
        let read = |limit| self.service.store.page::<TriggerLog>(&prefix, after, limit);
        let cursor =
            |last: &Trigger| TriggerLog::id(TriggerKey { repository: &of.id, event: last.id }).split_off(prefix.len());
        let (events, next_cursor) = paging::page(limit, read, cursor).await?;
        Ok(TriggerList { events, next_cursor })
    }

    /// Returns one event of a repository.
    pub async fn event(&self, of: &Repository, id: Uuid) -> Result<Trigger, ServiceError> {
        self.service
            .store
            .get::<TriggerLog>(TriggerKey { repository: &of.id, event: id })
            .await?
            .ok_or(ServiceError::NotFound("event"))
    }

    /// Queues a manual event for one pipeline file. The call is idempotent if the request has an id.
    pub async fn start_event(&self, by: &Caller, id: &str, request: StartRequest) -> Result<Trigger, ServiceError> {
        let repository = self.service.repository(by, id).await?.repository;
        let overview = self.service.store.get::<Overviews>(id).await?.unwrap_or_default();
        let reference = request.reference.filter(|name| !name.is_empty()).unwrap_or(overview.default_branch);
        let new = Trigger::new(EventName::Manual, reference, String::new());
        let event = request.id.unwrap_or(new.id);
        match self.event(&repository, event).await {
            Err(ServiceError::NotFound(_)) => {}
            known => return known,
        }
        let file = request.file.strip_prefix(&format!("{PIPELINES_DIR}/")).unwrap_or(&request.file).to_owned();
        // Take the event's time from its UUID instead of the clock. Run ids are derived from that time, so two
        // concurrent copies of a request get the same run ids even if both pass the duplicate check above.
        let secs = event.get_timestamp().map(|time| time.to_unix()).filter(|_| event.get_version_num() == 7);
        let (secs, nanos) = secs.ok_or_else(|| ServiceError::BadRequest("`id` must be a UUID v7".to_owned()))?;
        let subject = format!("{} {file} {}", repository.name, new.reference);
        let trigger = Trigger {
            id: event,
            at_ms: secs * 1000 + u64::from(nanos / 1_000_000),
            author: label_value(by.name()),
            file: Some(file),
            parameters: request.parameters.into_iter().collect(),
            ..new
        };
        let mut changes = DocumentChanges::new();
        save_trigger(&trigger, id, &mut changes);
        self.service.save_audited(by, Action::Start, subject, changes).await.map(|()| trigger)
    }

    /// Approves and queues the waiting events of a commit. `commit` must be a full id, because an attacker can create
    /// another commit with the same prefix.
    pub async fn approve(&self, by: &Caller, id: &str, commit: &str) -> Result<Vec<Trigger>, ServiceError> {
        let repository = self.service.repository(by, id).await?.repository;
        if !is_object_id(commit) {
            return Err(ServiceError::BadRequest(
                "an approval must name all 40 digits of the commit hash (64 with SHA-256)".to_owned(),
            ));
        }
        let prefix = WaitingTriggers::prefix(id, commit);
        let mut changes = DocumentChanges::new();
        let mut events = self.service.store.list::<WaitingTriggers>(&prefix).await?;
        if events.is_empty() {
            return Err(ServiceError::NotFound(
                "commit that waits for an approval; its pull request may have a newer one",
            ));
        }
        if !self.service.policy().await?.pools.values().any(|pool| pool.forks) {
            return Err(ServiceError::NoPoolForForks);
        }
        for trigger in &mut events {
            if let Some(pull) = &mut trigger.pull {
                pull.needs_approval = false;
                pull.approved_by = Some(by.name().to_owned());
            }
            trigger.state = TriggerState::Queued;
            trigger.refused = false;
            save_trigger(trigger, id, &mut changes);
        }
        let subject = format!("{} {commit}", repository.name);
        self.service.save_audited(by, Action::Approve, subject, changes).await.map(|()| events)
    }
}
