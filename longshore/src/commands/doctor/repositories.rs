//! Checks the repositories that are connected to a fleet or to `longshore up`.

use super::check::{Check, CheckState};
use crate::cli::Remote;
use crate::render::format::local_time;
use crate::render::sanitize::printable;
use crate::runs;

const NAME: &str = "repositories";

/// Reports each problem or warning that the coordinator has recorded for a repository. Returns nothing if there are no
/// repositories. Also returns nothing if the coordinator is unreachable, because a separate check reports that.
pub(super) async fn check(remote: &Remote) -> Vec<Check> {
    let Ok(Some(client)) = runs::fleet_if_any(remote) else { return Vec::new() };
    let all = client.repositories().await.unwrap_or_default();
    let mut checks = Vec::new();
    for view in &all {
        let found = |message: &str| format!("{}: {}", view.repository.name, printable(message));
        for note in &view.notes {
            checks.push(if note.lasts {
                let hint = "the coordinator retries automatically; `longshore repo add` gives a repository a new token";
                Check::new(NAME, CheckState::Problem, found(&note.message)).hint(hint)
            } else {
                Check::new(NAME, CheckState::Warning, format!("{} ({})", found(&note.message), local_time(note.at_ms)))
            });
        }
        let problems =
            view.overview.pipelines.iter().filter_map(|it| Some((&it.file, it.problem.as_ref()?.lines().next()?)));
        for (file, problem) in problems {
            let message = if problem.contains(&**file) { problem.to_owned() } else { format!("{file}: {problem}") };
            checks.push(Check::new(NAME, CheckState::Warning, found(&message)));
        }
    }
    if checks.is_empty() && !all.is_empty() {
        checks.push(Check::new(NAME, CheckState::Ok, format!("{} connected, none with a problem", all.len())));
    }
    checks
}
