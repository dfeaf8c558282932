//! A summary of a database's contents. A restore reads it from the backup and from the database that the backup
//! replaces.

use longshore_core::view::RunSummary;

/// A summary of a whole database.
#[derive(Clone, Debug)]
pub struct Contents {
    /// The database's id, which its backups share.
    pub id: String,
    /// The epoch number of the database's most recent leader.
    pub epoch: u64,
    /// How many runs the database has.
    pub runs: u64,
    /// The runs that are not settled.
    pub open: Vec<RunSummary>,
    /// The database's tokens, secrets and other credentials.
    pub credentials: Credentials,
}

/// The database rows that hold credentials, exactly as they are stored.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The documents for tokens, sessions, webhooks, repositories and secret access rules. Each tuple holds the kind,
    /// id, expiry time and content.
    pub documents: Vec<(String, String, Option<i64>, String)>,
    /// For each secret: its tenant, its name, when it was set, and its encrypted value.
    pub secrets: Vec<(String, String, i64, String)>,
}

/// What changes in a backup as it is restored.
#[derive(Clone, Debug)]
pub struct Adjustment {
    /// The epoch of the restored database.
    pub epoch: u64,
    /// The credentials of the restored database.
    pub credentials: Credentials,
}
