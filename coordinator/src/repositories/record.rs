//! A repository, and what we know of it.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_pipeline::{Parameter, Schedule};
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::secret::{Sealed, SecretValue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::secrets::SecretsKey;
use crate::store::documents::{Document, DocumentChanges, Kind};

/// A repository whose events start runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Repository {
    /// Its id, which follows from its name.
    pub id: String,
    /// `HOST/OWNER/NAME`.
    pub name: String,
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

/// The object at which a ref was when we last made an event of it. Pull requests have one too.
#[derive(Serialize, Deserialize)]
pub(crate) struct Tip {
    pub(crate) name: String,
    pub(crate) object: String,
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

/// The id of the repository with this name.
pub(crate) fn id_of(name: &str) -> String {
    blake3::hash(name.to_lowercase().as_bytes()).to_hex()[..16].to_owned()
}

/// For the tenant of a repository's forks, that of the repository.
pub(crate) fn tenant_of_repository(tenant: &str) -> Option<&str> {
    Some(tenant.strip_prefix(FORK_TENANTS)?.split_once('/')?.1)
}

impl Repository {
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

impl Tip {
    /// The ref of a pull request.
    pub(crate) fn of_pull(number: u64) -> String {
        format!("refs/pull/{number}/head")
    }

    pub(crate) fn pull_of(name: &str) -> Option<u64> {
        name.strip_prefix("refs/pull/")?.strip_suffix("/head")?.parse().ok()
    }

    /// Sets or removes one.
    pub(crate) fn save(repository: &str, name: &str, object: Option<&str>, changes: &mut DocumentChanges) {
        let id = format!("{repository}/{}", &blake3::hash(name.as_bytes()).to_hex()[..32]);
        let tip = object.map(|object| Self { name: name.to_owned(), object: object.to_owned() });
        changes.insert((Kind::Tip, id), tip.map(|tip| Document::of(&tip, None)));
    }

    pub(crate) fn by_name(tips: Vec<Self>) -> BTreeMap<String, String> {
        tips.into_iter().map(|tip| (tip.name, tip.object)).collect()
    }
}

impl Overview {
    pub(crate) fn save(&self, repository: &str, changes: &mut DocumentChanges) {
        changes.insert((Kind::Overview, repository.to_owned()), Some(Document::of(self, None)));
    }
}
