//! `longshore audit`: who did what on a fleet.

use longshore_wire::audit::AuditEntry;

use crate::cli::{AuditArgs, Output};
use crate::failure::Failure;
use crate::render::format::local_time;
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs;

/// The longest subject that the table shows in full. The JSON output always has the whole subject.
const SUBJECT_CHARS_MAX: usize = 80;

pub(super) async fn run(args: &AuditArgs, output: Output) -> Result<u8, Failure> {
    let client = runs::fleet(&args.remote)?;
    let mut entries = Vec::new();
    let mut cursor = Some(String::new());
    while let Some(after) = cursor.filter(|_| entries.len() < args.limit) {
        let page = client.audit(&after, args.limit - entries.len()).await?;
        entries.extend(page.entries);
        cursor = page.next_cursor;
    }
    let text = match output {
        Output::Json => json::lines("audit", &entries),
        Output::Text if entries.is_empty() => "no entries yet; only a coordinator with tokens has any\n".to_owned(),
        Output::Text => table(entries),
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn table(entries: Vec<AuditEntry>) -> String {
    let mut table = Table::new(["time", "who", "tenant", "action", "subject"]);
    for AuditEntry { at_ms, who, tenant, action, run, mut subject, .. } in entries {
        if let Some((end, _)) = subject.char_indices().nth(SUBJECT_CHARS_MAX) {
            subject.replace_range(end.., "…");
        }
        let subject = run.map_or_default(|run| format!("{run} ")) + &subject;
        table.row([local_time(at_ms), who, tenant, <&str>::from(action).to_owned(), subject]);
    }
    table.render()
}
