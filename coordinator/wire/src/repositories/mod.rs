//! Connected repositories.

pub mod labels;
pub mod note;
pub mod requests;
pub mod secret_rule;
pub mod trigger;

use longshore_core::journal::Millis;
use longshore_pipeline::{Parameter, Schedule};
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::secret::SecretValue;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
pub fn forge_of(name: &str) -> &str {
    name.rsplitn(3, '/').last().unwrap_or_default()
}

/// The id of the repository with this [label](Repository::label).
pub fn id_of(name: &str) -> String {
    blake3::hash(name.to_lowercase().as_bytes()).to_hex()[..16].to_owned()
}

/// For the tenant of a repository's forks, that of the repository.
pub fn tenant_of_repository(tenant: &str) -> Option<&str> {
    Some(tenant.strip_prefix(FORK_TENANTS)?.split_once('/')?.1)
}

impl Repository {
    /// What its runs and the rules of secrets know it by. INVARIANT: it never changes, and the id follows from it.
    pub fn label(&self) -> &str {
        self.label.as_deref().unwrap_or(&self.name)
    }

    pub fn is_called(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    /// Whether it has this name, or has had it.
    pub fn was_called(&self, name: &str) -> bool {
        self.is_called(name) || self.former_names.iter().any(|former| former.eq_ignore_ascii_case(name))
    }

    /// Changes its name and its address, and keeps its label.
    pub fn move_to(&mut self, name: String, url: String) {
        self.url = url;
        if !self.is_called(&name) {
            self.label = Some(self.label().to_owned()).filter(|label| *label != name);
            self.former_names.retain(|former| !former.eq_ignore_ascii_case(&name));
            self.former_names.push(std::mem::replace(&mut self.name, name));
        }
    }

    /// Our id for its forge, in the address of an App's webhook.
    pub fn forge_id(&self) -> String {
        id_of(forge_of(&self.name))
    }

    /// Whose the runs of pull requests from forks are.
    pub fn fork_tenant(&self) -> String {
        format!("{FORK_TENANTS}{}/{}", self.id, self.tenant)
    }

    /// What the ids of its other documents begin with.
    pub fn prefix(&self) -> String {
        format!("{}/", self.id)
    }
}

/// The directory of pipeline files in a commit.
pub const PIPELINES_DIR: &str = ".longshore";
