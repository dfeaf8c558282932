//! What the store keeps of connected repositories, and the API shows. [`triggers`](longshore_ci) works on it.
//!
//! * [`record`]: a repository with its sealed credentials, and what its default branch has; [`tip`]: the last commit of a ref;
//! * [`trigger`]: one event, from its queue to the runs that it has started;
//! * [`labels`]: what a run says about its event; [`secret_rule`]: which runs get a secret; [`scope`]: which share no caches;
//! * [`status`]: what a commit is to show, in the outbox;
//! * [`note`]: what went wrong.
//!
//! The ids of all documents of a repository begin with its own.

mod note;
mod record;
pub mod scope;
mod status;
mod tip;
mod trigger;

use std::path::PathBuf;

use longshore_storage::store::documents::{DocumentRange, Kind};

pub use self::note::{Refusals, note_changes};
pub use self::record::{Credentials, HookState, POLL_BESIDE_WEBHOOK_MS, POLL_MS, StoredRepository, save_overview};
pub use self::status::{DueStatus, State, Status};
pub use self::tip::Tip;
pub use self::trigger::save_trigger;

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
pub fn range(kind: Kind, prefix: &str, limit: u32) -> DocumentRange<'_> {
    DocumentRange { prefix, ..DocumentRange::first(kind, limit) }
}
