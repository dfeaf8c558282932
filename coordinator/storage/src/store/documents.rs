//! What the service keeps beside runs: small JSON documents, by kind and id. The core knows none of them, so they are
//! not in the journal.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Answer, Store, StoreError, from_json};

/// What a document is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Kind {
    /// A token that was added through the API.
    Token,
    /// A browser that has signed in.
    Session,
    /// The run that an idempotency key stands for.
    SubmitKey,
    /// A receiver of events.
    Webhook,
    /// One event for one webhook, in the log of deliveries.
    Delivery,
    /// The same in the webhook's queue, until its last try.
    DueDelivery,
    /// A worker's key for which a token has vouched.
    WorkerPass,
    /// The operator's rules for pools. There is one.
    Policy,
    /// An entry of the audit log.
    Audit,
    /// The same for a cancel, under its run.
    Cancel,
    /// A sandbox, from its start until a while after its end.
    Sandbox,
    /// The answer to a request of E2B's API that had an idempotency key.
    SandboxAnswer,
    /// What sandboxes start from, under one name and tag.
    Template,
    /// The build of a template.
    TemplateBuild,
    /// Files for such builds, by the name that their client has given them.
    BuildFiles,
    /// The permission to upload those.
    BuildUpload,
    /// A snapshot of a sandbox that is to be removed.
    UnwantedSnapshot,
    /// A connected repository.
    Repository,
    /// A repository that was removed, without its credentials. No other repository inherits its runs and secrets.
    RemovedRepository,
    /// Whether the deliveries of a repository's webhook arrive.
    HookState,
    /// What its default branch has.
    Overview,
    /// Where one of its refs was last.
    Tip,
    /// What its forge has delivered, until that is worked on.
    ForgeDelivery,
    /// The hash of such a delivery, by which a replay is known.
    SeenDelivery,
    /// One of its events, in the log.
    Trigger,
    /// The same in the queue.
    DueTrigger,
    /// The same while it waits for an approval.
    WaitingTrigger,
    /// The status of one of its commits, in the outbox.
    DueStatus,
    /// What each ref at one of its commits has reported under one status's name.
    StatusClaims,
    /// The counter that orders its events.
    EventOrder,
    /// What went wrong with it.
    Note,
    /// Our application at a forge, with which people sign in.
    SignInApp,
    /// The branches and tags that a secret is limited to.
    SecretRule,
}

impl Kind {
    /// Its name in the store.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

/// Ties a [`Kind`] to the type of its documents and to the form of their ids.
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

impl dyn Store + '_ {
    /// Reads one document.
    pub fn get<C: Collection>(&self, key: C::Key<'_>) -> Answer<'_, Option<C::Value>> {
        let id = C::id(key);
        Box::pin(
            async move { self.document(C::KIND, &id).await?.map(|json| from_json(C::KIND.word(), &json)).transpose() },
        )
    }

    /// Reads all documents whose ids start with `prefix`, sorted by id.
    pub async fn list<C: Collection>(&self, prefix: &str) -> Result<Vec<C::Value>, StoreError> {
        self.page::<C>(prefix, "", u32::MAX).await
    }

    /// Reads up to `limit` documents whose ids start with `prefix` and continue with more than `after`.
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
    /// Its content.
    pub json: String,
    /// From when on it may be deleted. Readers get it until that has happened.
    pub expires_at_ms: Option<Millis>,
}

impl Document {
    /// The document of a value.
    pub fn of<T: Serialize>(value: &T, expires_at_ms: Option<Millis>) -> Self {
        Self { json: serde_json::to_string(value).expect("our types have no failing serializers"), expires_at_ms }
    }
}

/// Documents by kind and id; `None` removes one. INVARIANT: ids have only letters, digits and `/`.
pub type DocumentChanges = BTreeMap<(Kind, String), Option<Document>>;

/// Which documents to read.
#[derive(Clone, Copy, Debug)]
pub struct DocumentRange<'a> {
    /// Those of this kind.
    pub kind: Kind,
    /// Those whose id begins like this.
    pub prefix: &'a str,
    /// Those whose id has more than this after the prefix, in the order of bytes.
    pub after: &'a str,
    /// At most so many.
    pub limit: u32,
}

impl DocumentRange<'_> {
    /// The first documents of a kind.
    pub fn first(kind: Kind, limit: u32) -> Self {
        Self { kind, prefix: "", after: "", limit }
    }

    /// The ids lie between these two, which are not included.
    pub fn bounds(&self) -> (String, String) {
        (format!("{}{}", self.prefix, self.after), format!("{}~", self.prefix))
    }
}
