//! A repository, and what we know of it.

use longshore_core::journal::Millis;
use longshore_pipeline::{Parameter, Schedule};
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::secret::{Sealed, SecretValue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::secrets::SecretsKey;
use crate::store::documents::{Document, DocumentChanges, Kind};

/// How long a push waits without a webhook, by default.
pub(crate) const POLL_MS: Millis = 15_000;

/// Beside a webhook that works, polls only make up for lost deliveries.
pub(crate) const POLL_BESIDE_WEBHOOK_MS: Millis = 5 * 60_000;

/// A repository whose events start runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Repository {
    /// Its id, which stays when it is renamed.
    pub id: String,
    /// `HOST/OWNER/NAME`, as its forge calls it now.
    pub name: String,
    /// The names that it has had since it was connected, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
    /// The label `longshore.repository` of all its runs, if that is not its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// What its forge knows it by. A plain remote has none; a repository from an older release gets it at first contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
    /// Where git fetches it.
    pub url: String,
    /// Whose its runs are.
    pub tenant: String,
    /// What serves it.
    pub forge: ForgeKind,
    /// Whether everybody may read its runs, while the forge lets everybody read it.
    pub public: bool,
    /// The address to which the forge delivers its events, if it does.
    pub webhook: Option<String>,
    /// How often its refs are compared, in milliseconds.
    pub poll_ms: Millis,
    /// What the address of its badge has, so that nobody guesses that.
    pub badge: String,
    /// When it was added, in milliseconds since the Unix epoch.
    pub added_at_ms: Millis,
}

/// What tells a repository from all others of its forge, whatever they are called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RepositoryIdentity")]
pub struct Identity {
    /// The forge's id for it.
    pub id: u64,
    /// When it was created, in milliseconds since the Unix epoch. A forge that is restored gives ids out again.
    pub created_at_ms: Millis,
}

/// Whether the deliveries of a repository's webhook arrive.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HookState {
    /// None has arrived since the webhook was registered.
    Untested,
    Working,
    /// A poll has found a push, and no delivery has arrived since.
    Silent,
}

/// The kinds of servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::EnumString, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ForgeKind {
    /// Gitea or Forgejo.
    Gitea,
    /// GitHub, or its Enterprise Server.
    Github,
    /// Any remote of git. It has no deliveries, pull requests or statuses.
    Git,
}

/// What we show a forge.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// Nothing.
    #[default]
    None,
    /// An access token.
    Token(SecretValue),
    /// That we are this GitHub App.
    App {
        /// Its id, or its client id.
        id: String,
        /// Its private key, in PEM.
        key: SecretValue,
    },
}

/// What only a coordinator with the key of the secrets can read.
#[derive(Serialize, Deserialize)]
pub(crate) struct Credentials {
    pub(crate) access: Access,
    /// The forge signs its deliveries with it.
    pub(crate) webhook_secret: SecretValue,
}

/// The document of a repository.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredRepository {
    pub(crate) repository: Repository,
    sealed: Sealed,
}

/// What the default branch of a repository has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Overview {
    /// Its name; empty while the repository has none.
    pub default_branch: String,
    /// Whether the forge hides the repository from strangers.
    pub is_private: bool,
    /// The commit that `pipelines` are those of.
    pub commit: Option<String>,
    /// Its pipeline files.
    pub pipelines: Vec<PipelineInfo>,
}

/// A pipeline file of the default branch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PipelineInfo {
    /// Its name in `.longshore/`.
    pub file: String,
    /// Why nothing starts it.
    pub problem: Option<String>,
    /// Its parameters, if people may start it.
    pub manual: Option<Vec<Parameter>>,
    /// Its schedules.
    pub timers: Vec<Timer>,
}

/// A schedule, and when it is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Timer {
    /// As in the file.
    pub schedule: Schedule,
    /// In milliseconds since the Unix epoch; `None` for never.
    pub due_at_ms: Option<Millis>,
}

/// The `HOST` of `HOST/OWNER/NAME`, with the forge's path if it has one.
pub(crate) fn forge_of(name: &str) -> &str {
    name.rsplitn(3, '/').last().unwrap_or_default()
}

/// The id of the repository with this [label](Repository::label).
pub fn id_of(name: &str) -> String {
    blake3::hash(name.to_lowercase().as_bytes()).to_hex()[..16].to_owned()
}

/// For the tenant of a repository's forks, that of the repository.
pub(crate) fn tenant_of_repository(tenant: &str) -> Option<&str> {
    Some(tenant.strip_prefix(FORK_TENANTS)?.split_once('/')?.1)
}

impl Repository {
    /// What its runs and the rules of secrets know it by. INVARIANT: it never changes, and the id follows from it.
    pub fn label(&self) -> &str {
        self.label.as_deref().unwrap_or(&self.name)
    }

    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    /// Whether it has this name, or has had it.
    pub(crate) fn was_called(&self, name: &str) -> bool {
        self.is_called(name) || self.former_names.iter().any(|former| former.eq_ignore_ascii_case(name))
    }

    /// Changes its name and its address, and keeps its label.
    pub(crate) fn move_to(&mut self, name: String, url: String) {
        self.url = url;
        if !self.is_called(&name) {
            self.label = Some(self.label().to_owned()).filter(|label| *label != name);
            self.former_names.retain(|former| !former.eq_ignore_ascii_case(&name));
            self.former_names.push(std::mem::replace(&mut self.name, name));
        }
    }

    /// Our id for its forge, in the address of an App's webhook.
    pub(crate) fn forge_id(&self) -> String {
        id_of(forge_of(&self.name))
    }

    /// Whose the runs of pull requests from forks are.
    pub fn fork_tenant(&self) -> String {
        format!("{FORK_TENANTS}{}/{}", self.id, self.tenant)
    }

    /// What the ids of its other documents begin with.
    pub(crate) fn prefix(&self) -> String {
        format!("{}/", self.id)
    }
}

impl StoredRepository {
    pub(crate) fn new(repository: Repository, credentials: &Credentials, key: &SecretsKey) -> Self {
        Self { sealed: key.seal_own(&repository.id, credentials), repository }
    }

    /// The error is for the operator.
    pub(crate) fn credentials(&self, key: Option<&SecretsKey>) -> Result<Credentials, &'static str> {
        let opened = key.and_then(|key| key.open_own(&self.repository.id, &self.sealed));
        opened.ok_or("its token was stored under another --secrets-key than the coordinator has; add it again")
    }
}

impl HookState {
    pub(crate) fn document(self, repository: &str) -> DocumentChanges {
        [((Kind::HookState, repository.to_owned()), Some(Document::of(&self, None)))].into()
    }
}

impl Overview {
    pub(crate) fn save(&self, repository: &str, changes: &mut DocumentChanges) {
        changes.insert((Kind::Overview, repository.to_owned()), Some(Document::of(self, None)));
    }
}
