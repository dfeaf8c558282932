//! Receives webhook deliveries from Git hosts: checks their signatures, and ignores replays.
//!
//! A delivery to a repository's webhook is queued for the repository's watcher in the crate `ci`. A delivery to a
//! GitHub App's webhook reports a click on Re-run, and is processed immediately.

use longshore_core::journal::Millis;
use longshore_documents::repositories::{StoredRepositories, note_changes};
use longshore_protocol::process::{ordered_id, wall_ms};
use longshore_protocol::secret::SecretValue;
use longshore_service::ServiceError;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use longshore_wire::format;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use longshore_wire::transport::DELIVERY_BYTES_MAX;

use crate::Repositories;
use crate::forges::{Delivery, ForgeDeliveries, Hint, JOB_EVENT, Rerun, is_signed};

/// How long a webhook delivery is remembered in order to detect replays. Replaying a push after this time starts no run
/// either, because its commit is no longer new.
const SEEN_MS: Millis = 7 * 24 * 60 * 60 * 1000;

const CATCH_UP: &str = "the next poll of the repository will find its commit";

/// A delivery as it arrived, before its signature is checked. A missing header is empty.
#[derive(Clone, Copy)]
pub struct RawDelivery<'a> {
    /// The value of the header that names the event.
    pub event: &'a [u8],
    /// The value of the signature header.
    pub signature: &'a [u8],
    /// The request body, which is all that the signature covers.
    pub body: &'a [u8],
}

/// What happened to a valid delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt {
    /// The delivery was queued, or has restarted a run.
    Accepted,
    /// The delivery is a replay, or requires no action.
    Ignored,
}

/// The receiving end of one repository's webhook.
pub struct RepositoryHook<'a> {
    repositories: &'a Repositories,
    repository: &'a str,
    secret: SecretValue,
}

impl Repositories {
    /// Looks up the webhook of the repository with this id, so that a wrong id is rejected before the body is read.
    pub async fn hook<'a>(&'a self, repository: &'a str) -> Result<RepositoryHook<'a>, ServiceError> {
        let stored = self.service.store.get::<StoredRepositories>(repository).await?;
        let credentials = stored.ok_or(ServiceError::NotFound("repository"))?.credentials(self.service.secrets.key());
        let secret = credentials.map_err(|reason| ServiceError::Internal(reason.to_owned()))?.webhook_secret;
        Ok(RepositoryHook { repositories: self, repository, secret })
    }

    /// Processes a delivery to the webhook of a GitHub App. `forge` is the id of the Git host.
    pub async fn receive_for_app(&self, forge: &str, raw: RawDelivery<'_>) -> Result<Receipt, ServiceError> {
        let secret = self.service.secrets.key().map(|key| key.app_webhook_secret(forge));
        if !secret.is_some_and(|secret| is_signed(&secret, raw.signature, raw.body)) {
            return Err(ServiceError::WrongSignature);
        }
        let rerun = Rerun::read(&String::from_utf8_lossy(raw.event), raw.body).map_err(|error| {
            ServiceError::BadRequest(format!("a delivery is not valid JSON for its event ({error})"))
        })?;
        let Some(rerun) = rerun else { return Ok(Receipt::Ignored) };
        let is_meant =
            |it: &Repository| it.forge_id() == forge && it.identity.is_some_and(|it| it.id == rerun.repository);
        let Some(repository) = self.service.all_repositories().await?.into_iter().find(is_meant) else {
            return Ok(Receipt::Ignored);
        };
        let Some(seen) = self.unless_replayed(&repository.id, raw.body).await? else { return Ok(Receipt::Ignored) };
        match self.rerun(&repository, rerun).await {
            Ok(()) => self.service.save(seen).await.map(|()| Receipt::Accepted),
            // Ignore a run that is already running again, because one click can name several checks of the same run.
            Err(ServiceError::RunOpen) => Ok(Receipt::Ignored),
            Err(error) => {
                // Store a warning for the operator, because GitHub does not show our response to the person who
                // clicked.
                self.note(&repository.id, Topic::Delivery, &format!("a check could not be run again: {error}")).await;
                Err(error)
            }
        }
    }

    /// Returns the changes that record a delivery as seen, or `None` if the delivery was seen before.
    async fn unless_replayed(&self, repository: &str, body: &[u8]) -> Result<Option<DocumentChanges>, ServiceError> {
        let key = SeenKey { repository, body: blake3::hash(body) };
        let is_new = self.service.store.get::<SeenDeliveries>(key).await?.is_none();
        Ok(is_new.then(|| SeenDeliveries::put(key, &(), Some(wall_ms() + SEEN_MS))))
    }

    /// Stores a warning for the operator about a rejected webhook delivery, unless a warning on the same topic was
    /// stored a moment ago.
    async fn note(&self, repository: &str, topic: Topic, message: &str) {
        if !self.refusals.admit(repository, topic) {
            return;
        }
        if let Err(error) = self.service.save(note_changes(topic, repository, Some(message))).await {
            tracing::debug!(%error, "cannot record a refused webhook delivery");
        }
    }
}

impl RepositoryHook<'_> {
    /// Verifies a delivery, and queues it for the repository's watcher.
    pub async fn receive(&self, raw: RawDelivery<'_>) -> Result<Receipt, ServiceError> {
        if !is_signed(&self.secret, raw.signature, raw.body) {
            let hint = "if the Git host has sent it, add the repository again";
            self.note(Topic::Signature, &format!("a delivery with a wrong signature was refused; {hint}")).await;
            return Err(ServiceError::WrongSignature);
        }
        if raw.event == JOB_EVENT.as_bytes()
            && let Some(hints) = self.repositories.job_hints.lock().get(self.repository)
        {
            hints.deliver(raw.body);
            return Ok(Receipt::Accepted);
        }
        let hint = match Hint::read(&String::from_utf8_lossy(raw.event), raw.body) {
            Ok(Some(hint)) => hint,
            Ok(None) => return Ok(Receipt::Ignored),
            Err(error) => {
                let message = format!("a delivery is not valid JSON for its event ({error}); {CATCH_UP}");
                self.note(Topic::Delivery, &message).await;
                return Err(ServiceError::BadRequest(message));
            }
        };
        let Some(mut changes) = self.repositories.unless_replayed(self.repository, raw.body).await? else {
            self.note(Topic::Replay, "a delivery came again, and was ignored").await;
            return Ok(Receipt::Ignored);
        };
        let delivery = Delivery { id: format!("{}/{}", self.repository, ordered_id().simple()), hint };
        changes.extend(ForgeDeliveries::put(&delivery.id, &delivery, None));
        self.repositories.service.save(changes).await?;
        Ok(Receipt::Accepted)
    }

    /// Tells the operator that a delivery was rejected because it exceeded [`DELIVERY_BYTES_MAX`].
    pub async fn note_too_large(&self) {
        let limit = format::bytes(DELIVERY_BYTES_MAX as u64);
        self.note(Topic::Delivery, &format!("a delivery of more than {limit} was refused; {CATCH_UP}")).await;
    }

    async fn note(&self, topic: Topic, message: &str) {
        self.repositories.note(self.repository, topic, message).await;
    }
}

/// Identifies a delivery by the hash of its body, because the delivery id in the headers is not signed.
#[derive(Clone, Copy)]
struct SeenKey<'a> {
    repository: &'a str,
    body: blake3::Hash,
}

/// The deliveries that were accepted recently.
struct SeenDeliveries;

impl Collection for SeenDeliveries {
    const KIND: Kind = Kind::SeenDelivery;
    type Value = ();
    type Key<'a> = SeenKey<'a>;

    fn id(key: SeenKey<'_>) -> String {
        format!("{}/{}", key.repository, key.body)
    }
}
