//! The flags of `backup` and `restore`.

use std::path::PathBuf;

use clap::Args;

use super::daemons::PlaceArgs;

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// A new directory, or the directory of an earlier backup to bring up to date
    pub(crate) dir: PathBuf,

    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// The directory of a backup
    pub(crate) dir: PathBuf,

    #[command(flatten)]
    pub(crate) place: PlaceArgs,

    /// Replace the existing database even if it has runs or cannot be read
    #[arg(long)]
    pub(crate) replace: bool,

    /// Restore the backup's tokens, secrets, webhooks, repositories and sign-in settings, even if they have since been
    /// revoked or changed
    #[arg(long)]
    pub(crate) old_credentials: bool,
}
