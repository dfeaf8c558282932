//! Small JSON documents, stored by kind and id, for all state other than runs. The core does not use them, so they are
//! not in the journal.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Answer, Store, StoreError, from_json};

/// The kind of a document. Each kind has one [`Collection`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Kind {
    /// A token that was added through the API.
    Token,
    /// A browser that has signed in.
    Session,
    /// The run that an idempotency key stands for.
    SubmitKey,
    /// An outgoing webhook.
    Webhook,
    /// One event for one webhook, in the log of deliveries.
    Delivery,
    /// A delivery in a webhook's queue, until its last try.
    DueDelivery,
    /// A worker's public key that was authenticated with a token.
    WorkerPass,
    /// The operator's rules for pools. There is only one such document.
    Policy,
    /// The keys that sign ID tokens. There is only one such document. New in format 14.
    SigningKeys,
    /// An entry of the audit log.
    Audit,
    /// The audit entry of a cancellation, stored under its run.
    Cancel,
    /// A sandbox, from its start until a while after its end.
    Sandbox,
    /// The response to a request of E2B's API that had an idempotency key.
    SandboxAnswer,
    /// A template that sandboxes start from, under one name and tag.
    Template,
    /// The build of a template.
    TemplateBuild,
    /// Files for template builds, by the name that their client has given them.
    BuildFiles,
    /// The permission to upload files for a template build.
    BuildUpload,
    /// A snapshot of a sandbox that is to be removed.
    UnwantedSnapshot,
    /// A connected repository.
    Repository,
    /// A repository that was removed, without its credentials. No other repository inherits its runs and secrets.
    RemovedRepository,
    /// Whether the deliveries of a repository's webhook arrive.
    HookState,
    /// An overview of a repository's default branch.
    Overview,
    /// The last known commit of one of a repository's refs.
    Tip,
    /// A webhook delivery from a Git host that is waiting to be processed.
    ForgeDelivery,
    /// The hash of a delivery from a Git host, which is used to detect replays.
    SeenDelivery,
    /// An event in a repository's event log.
    Trigger,
    /// A repository's event that is queued for processing.
    DueTrigger,
    /// A repository's event that is waiting for approval.
    WaitingTrigger,
    /// A commit status that is waiting to be sent to the Git host.
    DueStatus,
    /// The results that different Git refs have reported for the same commit and status name.
    StatusClaims,
    /// The counter that orders a repository's events.
    EventOrder,
    /// A note about a problem with a repository.
    Note,
    /// The OAuth application at a Git host with which people sign in.
    SignInApp,
    /// The branches and tags that a secret is limited to.
    SecretRule,
    /// A runner for a Git host's jobs, until its sandbox and its registration are gone.
    Runner,
    /// A snapshot that runners start from.
    RunnerLayer,
    /// A repository's queued jobs, and why they wait.
    RunnersView,
    /// The job that a runner has taken.
    TakenJob,
    /// An archive that a job has saved with `actions/cache`. New in format 13.
    ActionsCacheEntry,
    /// How often a repository's warm directories were emptied. New in format 13.
    WarmGeneration,
    /// What an image name means in a run whose rows name their images. Its id begins with the run's id in hex digits,
    /// and it is deleted with that run. New in format 13.
    ImagePin,
    /// The counter that numbers a repository's runs.
    RunNumber,
    /// Whether a pipeline is failing on its repository's default branch.
    BranchVerdict,
    /// What people see of a sandbox after its end.
    PastSandbox,
    /// A copy of a [`PastSandbox`](Self::PastSandbox), stored under its tenant.
    PastSandboxOfTenant,
}

impl Kind {
    /// The kind's name in the store.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

/// Ties a [`Kind`] to the type of its documents and to the format of their ids.
///
/// Each kind has exactly one implementation, and all reads and writes go through it.
pub trait Collection {
    /// The kind under which the documents are stored.
    const KIND: Kind;
    /// The content of one document. Its JSON is part of the storage format.
    type Value: Serialize + DeserializeOwned;
    /// What identifies one document.
    type Key<'a>;

    /// The stored id for a key. Ids are part of the storage format, and lists are sorted by them.
    fn id(key: Self::Key<'_>) -> String;

    /// The change that creates or replaces a document. The store may delete the document after `expires_at_ms`.
    #[must_use]
    fn put(key: Self::Key<'_>, value: &Self::Value, expires_at_ms: Option<Millis>) -> DocumentChanges {
        [((Self::KIND, Self::id(key)), Some(Document::of(value, expires_at_ms)))].into()
    }

    /// The change that deletes a document, if it exists.
    #[must_use]
    fn delete(key: Self::Key<'_>) -> DocumentChanges {
        [((Self::KIND, Self::id(key)), None)].into()
    }
}

/// A [`Collection`] whose keys are strings, which are stored unchanged as the ids.
pub trait StringKeyed {
    /// See [`Collection::KIND`].
    const KIND: Kind;
    /// See [`Collection::Value`].
    type Value: Serialize + DeserializeOwned;
}

impl<C: StringKeyed> Collection for C {
    const KIND: Kind = <C as StringKeyed>::KIND;
    type Value = <C as StringKeyed>::Value;
    type Key<'a> = &'a str;

    fn id(key: &str) -> String {
        key.to_owned()
    }
}

impl dyn Store + '_ {
    /// Reads one document.
    pub fn get<C: Collection>(&self, key: C::Key<'_>) -> Answer<'_, Option<C::Value>> {
        let id = C::id(key);
        Box::pin(
            async move { self.document(C::KIND, &id).await?.map(|json| from_json(C::KIND.word(), &json)).transpose() },
        )
    }

    /// Reads one document on the writer's connection, so that the writer never waits behind other readers.
    pub fn get_for_writer<C: Collection>(&self, key: C::Key<'_>) -> Answer<'_, Option<C::Value>> {
        let id = C::id(key);
        Box::pin(async move {
            let found = self.documents_for_writer(C::KIND, &[id]).await?.into_values().next();
            found.map(|json| from_json(C::KIND.word(), &json)).transpose()
        })
    }

    /// Reads all documents whose ids start with `prefix`, sorted by id.
    pub async fn list<C: Collection>(&self, prefix: &str) -> Result<Vec<C::Value>, StoreError> {
        self.page::<C>(prefix, "", u32::MAX).await
    }

    /// Reads up to `limit` documents whose ids start with `prefix` and whose remainder sorts after `after`.
    pub async fn page<C: Collection>(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<Vec<C::Value>, StoreError> {
        let found = self.documents(DocumentRange { kind: C::KIND, prefix, after, limit }).await?;
        found.iter().map(|json| from_json(C::KIND.word(), json)).collect()
    }
}

/// A document as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    /// The document's content.
    pub json: String,
    /// When the document expires. Readers still get an expired document until it is deleted.
    pub expires_at_ms: Option<Millis>,
}

impl Document {
    /// Serializes a value as a document.
    pub fn of<T: Serialize>(value: &T, expires_at_ms: Option<Millis>) -> Self {
        Self { json: serde_json::to_string(value).expect("our types have no failing serializers"), expires_at_ms }
    }
}

/// Documents by kind and id; `None` removes one. INVARIANT: ids have only letters, digits and `/`.
pub type DocumentChanges = BTreeMap<(Kind, String), Option<Document>>;

/// Which documents to read.
#[derive(Clone, Copy, Debug)]
pub struct DocumentRange<'a> {
    /// Only documents of this kind.
    pub kind: Kind,
    /// Only documents whose id starts with this prefix.
    pub prefix: &'a str,
    /// Only documents whose id, without the prefix, sorts after this text in byte order.
    pub after: &'a str,
    /// The maximum number of documents.
    pub limit: u32,
}

impl DocumentRange<'_> {
    /// The first documents of a kind.
    pub fn first(kind: Kind, limit: u32) -> Self {
        Self { kind, prefix: "", after: "", limit }
    }

    /// The exclusive lower and upper bounds of the ids.
    pub fn bounds(&self) -> (String, String) {
        (format!("{}{}", self.prefix, self.after), format!("{}~", self.prefix))
    }
}
