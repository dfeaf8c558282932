//! What a restore looks at in a database: in the backup, and in the one that it replaces.

use longshore_core::view::RunSummary;

/// A whole database in short.
#[derive(Clone, Debug)]
pub struct Contents {
    /// The same in a database and in its backups.
    pub id: String,
    /// The last epoch that was taken.
    pub epoch: u64,
    /// How many runs it has.
    pub runs: u64,
    /// Those that are not settled.
    pub open: Vec<RunSummary>,
    /// Who may do what, and with which secrets.
    pub credentials: Credentials,
}

/// Rows as they are stored.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// Tokens, sessions, webhooks, repositories and the limits of secrets: kind, id, expiry and content.
    pub documents: Vec<(String, String, Option<i64>, String)>,
    /// Tenant, name, when it was set, and the sealed value.
    pub secrets: Vec<(String, String, i64, String)>,
}

/// What changes in a backup as it is restored.
#[derive(Clone, Debug)]
pub struct Adjustment {
    /// Its new epoch.
    pub epoch: u64,
    /// Its new credentials.
    pub credentials: Credentials,
}
