//! `longshore backup DIR` and `longshore restore DIR`: back up and restore a coordinator's state, on its own host.

use std::fmt::Write as _;

use longshore_storage::backup::{self, BackupError, Credential, RestoreOptions, Restored};

use super::coordinator::place;
use crate::cli::{BackupArgs, Output, RestoreArgs};
use crate::failure::{EXIT_INFRA, Failure};
use crate::render::format::{bytes, counted, local_time};
use crate::render::{json, screen};

pub(super) async fn backup(args: &BackupArgs, output: Output) -> Result<u8, Failure> {
    let copied = backup::backup(&place(&args.place)?, &args.dir).await.map_err(failure)?;
    let text = match output {
        Output::Json => json::line("backup", &copied),
        Output::Text => format!(
            "{} has the database and {} ({}, {} new). The key of the secrets is not in it\n",
            args.dir.display(),
            counted(copied.files, "file"),
            bytes(copied.bytes),
            bytes(copied.new_bytes)
        ),
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

pub(super) async fn restore(args: &RestoreArgs, output: Output) -> Result<u8, Failure> {
    let options = RestoreOptions { replace: args.replace, old_credentials: args.old_credentials };
    let restored = backup::restore(&args.dir, &place(&args.place)?, options).await.map_err(failure)?;
    let text = match output {
        Output::Json => json::line("restored", &restored),
        Output::Text => report(&restored),
    };
    screen::print(text.as_bytes())?;
    Ok(if restored.lost_files > 0 { EXIT_INFRA } else { 0 })
}

fn report(restored: &Restored) -> String {
    let Restored {
        backup_at_ms,
        runs,
        open_runs,
        copied,
        lost_files,
        kept_credentials,
        revived,
        not_revived,
        replaced,
    } = restored;
    let runs = counted(*runs, "run");
    let files = counted(copied.files, "file");
    let mut text =
        format!("restored {runs} and {files} ({}), as of {}\n", bytes(copied.bytes), local_time(*backup_at_ms));
    if *lost_files > 0 {
        let _ = writeln!(text, "{} of the backup could not be restored: damaged or gone", counted(*lost_files, "file"));
    }
    if let Some(file) = replaced {
        let _ = writeln!(text, "the replaced database is now {}", file.display());
    }
    if *kept_credentials {
        text.push_str("tokens, secrets, webhooks and repositories are as they were before the restore\n");
    }
    let mut list = |title: &str, lines: Vec<String>| {
        if !lines.is_empty() {
            let _ = writeln!(text, "\n{title}\n  {}", lines.join("\n  "));
        }
    };
    list(
        "These stay revoked or changed; --old-credentials would bring them back:",
        not_revived.iter().map(line).collect(),
    );
    list(
        "These credentials are valid again. Revoke or set again each one that was revoked or changed since:",
        revived.iter().map(line).collect(),
    );
    list(
        "These runs were open. Steps that have ended since will run again, exclusive ones too; cancel any that must \
         not run twice:",
        open_runs.iter().map(|run| format!("{}  {}", run.run, run.name)).collect(),
    );
    text + "\nStart the coordinators, then the workers.\n"
}

fn line(Credential { kind, id, name, tenant }: &Credential) -> String {
    let name = name.as_ref().map_or_default(|name| format!(" ({})", name.escape_debug()));
    let tenant = tenant.as_ref().map_or_default(|tenant| format!(" of tenant {tenant}"));
    format!("{kind} {id}{name}{tenant}")
}

fn failure(error: BackupError) -> Failure {
    match error {
        BackupError::Refused { reason, hint } => Failure::input(reason).hint(hint),
        error => Failure::infra(error.to_string()),
    }
}
