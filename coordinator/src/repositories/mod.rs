//! What the store keeps of connected repositories, and the API shows. [`triggers`](crate::triggers) works on it.
//!
//! * [`record`]: a repository with its sealed credentials, and what its default branch has; [`tip`]: the last commit of a ref;
//! * [`trigger`]: one event, from its queue to the runs that it has started;
//! * [`labels`]: what a run says about its event; [`secret_rule`]: which runs get a secret; [`scope`]: which share no caches;
//! * [`status`]: what a commit is to show, in the outbox;
//! * [`note`]: what went wrong.
//!
//! The ids of all documents of a repository begin with its own.

pub mod labels;
mod note;
mod record;
pub(crate) mod scope;
mod secret_rule;
mod status;
mod tip;
mod trigger;

use std::path::PathBuf;

pub(crate) use self::note::Refusals;
pub use self::note::{Note, Topic};
pub use self::record::{Access, ForgeKind, Identity, Overview, PipelineInfo, Repository, Timer, id_of};
pub(crate) use self::record::{
    Credentials, HookState, POLL_BESIDE_WEBHOOK_MS, POLL_MS, StoredRepository, forge_of, tenant_of_repository,
};
pub use self::secret_rule::SecretRule;
pub(crate) use self::status::DueStatus;
pub use self::status::{State, Status};
pub(crate) use self::tip::Tip;
pub(crate) use self::trigger::is_dependabots_branch;
pub use self::trigger::{Pull, Started, Trigger, TriggerState};
use crate::store::documents::{DocumentRange, Kind};

/// The directory of pipeline files in a commit.
pub const PIPELINES_DIR: &str = ".longshore";

/// How a coordinator serves repositories.
#[derive(Clone, Debug)]
pub struct RepositoryConfig {
    /// Where it keeps their mirrors. Absolute.
    pub dir: PathBuf,
    /// Its address for forges and browsers, without a `/` at the end. `None`: forges do not reach it.
    pub public_url: Option<String>,
    /// The most that a mirror may take, and that the files of a commit may have.
    pub bytes_max: u64,
}

/// The first documents of one repository.
pub(crate) fn range(kind: Kind, prefix: &str, limit: u32) -> DocumentRange<'_> {
    DocumentRange { prefix, ..DocumentRange::first(kind, limit) }
}
