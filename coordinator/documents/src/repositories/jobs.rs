//! What people see of a repository's runners. The crate `runners` writes these documents.

use longshore_protocol::RunId;
use longshore_storage::store::documents::{Collection, Kind, StringKeyed};
use longshore_wire::repositories::runners::{RunnersView, TakenJob};

/// The state of each repository's runners, by the repository's id.
pub struct RunnersViews;

impl StringKeyed for RunnersViews {
    const KIND: Kind = Kind::RunnersView;
    type Value = RunnersView;
}

/// The jobs of runners, by their runs.
pub struct TakenJobs;

impl Collection for TakenJobs {
    const KIND: Kind = Kind::TakenJob;
    type Value = TakenJob;
    type Key<'a> = RunId;

    fn id(run: Self::Key<'_>) -> String {
        run.0.simple().to_string()
    }
}
