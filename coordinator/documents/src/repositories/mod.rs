//! The stored documents of connected repositories. The crates `repositories` and `ci` work with them.
//!
//! * [`record`]: a repository with its encrypted credentials; [`tip`]: the last known commit of each ref;
//! * [`trigger`]: one event, from its queue to the runs that it has started;
//! * [`secret_rule`]: which runs get a secret; [`scope`]: which runs have isolated caches;
//! * [`status`]: the outbox of commit statuses;
//! * [`note`]: problems that are shown to the operator;
//! * [`jobs`]: the jobs of its runners; [`job_caches`]: what those jobs leave to later ones.
//!
//! The id of every document that belongs to a repository starts with the repository's id.

mod job_caches;
mod jobs;
mod note;
mod record;
mod runs;
pub mod scope;
mod secret_rule;
mod status;
mod tip;
mod trigger;

use std::path::PathBuf;

pub use self::job_caches::{CacheEntries, CacheEntry, WarmGenerations};
pub use self::jobs::{RunnersViews, TakenJobs};
pub use self::note::{NoteKey, Notes, Refusals, note_changes};
pub use self::record::{
    Credentials, HookState, HookStates, Overviews, POLL_BESIDE_WEBHOOK_MS, POLL_MS, RemovedRepositories,
    StoredRepositories, StoredRepository,
};
pub use self::runs::{BranchVerdict, BranchVerdicts, RunNumbers};
pub use self::secret_rule::{SecretKey, SecretRules};
pub use self::status::{CommitState, DueStatus, DueStatuses, Status};
pub use self::tip::{Tip, TipKey, Tips};
pub use self::trigger::{DueTriggers, EventOrders, TriggerKey, TriggerLog, WaitingKey, WaitingTriggers, save_trigger};

/// How a coordinator serves repositories.
#[derive(Clone, Debug)]
pub struct RepositoryConfig {
    /// The absolute path of the directory for mirrors.
    pub dir: PathBuf,
    /// The coordinator's URL for Git hosts and browsers, without a trailing `/`. `None` if Git hosts cannot reach the
    /// coordinator.
    pub public_url: Option<String>,
    /// The size limit for a repository's Git mirror. The same limit applies to the total size of one commit's files.
    pub bytes_max: u64,
}
