//! `longshore replay [RUN]`: replays the journal and compares the result with what `ls` and `show` print.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_protocol::RunId;
use longshore_storage::backup::SQLITE_FILE;
use longshore_storage::history::History;
use longshore_storage::replay::{Replay, Replayed, Verdict};
use longshore_storage::store::runs::RunFilter;
use longshore_storage::store::sqlite::SqliteStore;
use longshore_storage::store::{Store, StoreError};

use crate::cli::{Output, ReplayArgs};
use crate::failure::Failure;
use crate::render::style::{Colour, Style};
use crate::render::{json, screen};
use crate::runs::{pick, search_for};
use crate::state_dir::{StateDir, unusable};

/// The exit code if the stored state differs from the journal.
const EXIT_DIFFERS: u8 = 1;

/// The marker files that show that a coordinator keeps its journal in Postgres. The first path is relative to a
/// coordinator's directory, and the second to the enclosing state directory.
/// `coordinator/src/shared_dir.rs` writes them.
const POSTGRES_MARKERS: [&str; 2] = ["blobs/shared-by", "coordinator/blobs/shared-by"];

pub(super) async fn run(args: &ReplayArgs, output: Output) -> Result<u8, Failure> {
    let dir = match &args.state {
        Some(dir) => dir.clone(),
        None => StateDir::path()?,
    };
    let mut report = Report { output, style: Style::detect(), differing: 0 };
    for file in stores(&dir, args.run.as_deref())? {
        let store = SqliteStore::open_to_read(&file)
            .map_err(|error| Failure::input(format!("{} cannot be read: {error}", file.display())))?;
        let store: Arc<dyn Store> = Arc::new(store);
        let replayed = replay_store(&store, args.run.as_deref(), &mut report).await;
        store.close().await;
        replayed?;
    }
    report.finish()?;
    Ok(if report.differing == 0 { 0 } else { EXIT_DIFFERS })
}

/// Finds the database files in a state directory. A coordinator has one database for all its runs, whereas each run of
/// `longshore run` has its own. If `run` is given, returns only the databases that may contain that run.
fn stores(dir: &Path, run: Option<&str>) -> Result<Vec<PathBuf>, Failure> {
    let history = History::new(dir);
    let coordinators = [dir.join(SQLITE_FILE), dir.join("coordinator").join(SQLITE_FILE), history.up_store()];
    let mut found: Vec<PathBuf> = coordinators.into_iter().filter(|store| store.is_file()).collect();
    let runs = history.runs_with_store().map_err(|error| unusable(dir, &error))?;
    let is_empty = found.is_empty() && runs.is_empty();
    if let Some(marker) = POSTGRES_MARKERS.iter().map(|marker| dir.join(marker)).find(|marker| marker.is_file()) {
        let coordinator = marker.ancestors().nth(2).unwrap_or(dir).display();
        let reason = format!("the journal of {coordinator} is in Postgres, which cannot be replayed yet");
        if is_empty {
            return Err(Failure::input(reason));
        }
        screen::note(&format!("longshore: {reason}"));
    }
    if is_empty {
        return Err(Failure::input(format!("there is no journal in {}", dir.display()))
            .hint("name the directory of a coordinator, or a state directory, with --state"));
    }
    let store_of = |run: &RunId| history.run_store(*run);
    let Some(name) = run else {
        found.extend(runs.iter().map(store_of));
        return Ok(found);
    };
    match pick(name, runs.iter().copied()) {
        Ok(run) => Ok(vec![store_of(&run)]),
        // No local run has this name, so return the coordinators' databases, which may contain the run.
        Err(_) if !found.is_empty() => Ok(found),
        Err(failure) => Err(failure),
    }
}

async fn replay_store(store: &Arc<dyn Store>, run: Option<&str>, report: &mut Report) -> Result<(), Failure> {
    let failed = |error: StoreError| Failure::infra(error.to_string());
    let replay = Replay::of(Arc::clone(store));
    if let Some(name) = run {
        let (filter, limit) = search_for(name);
        // A sandbox has a journal too, so here `last` may be one.
        let filter = RunFilter { sandboxes: None, ..filter };
        let run = pick(name, store.list_runs(&filter, limit).await.map_err(failed)?.iter())?;
        let replayed = replay.run(run).await.map_err(failed)?;
        return replayed.map_or(Ok(()), |replayed| report.print(&replayed));
    }
    report.print(&replay.workers().await.map_err(failed)?)?;
    for run in replay.runs().await.map_err(failed)? {
        if let Some(replayed) = replay.run(run).await.map_err(failed)? {
            report.print(&replayed)?;
        }
    }
    Ok(())
}

struct Report {
    output: Output,
    style: Style,
    /// The number of runs whose stored state differs from the result of replaying their journal.
    differing: u64,
}

impl Report {
    fn print(&mut self, replayed: &Replayed) -> Result<(), Failure> {
        let is_same = replayed.verdict == Verdict::Same;
        self.differing += u64::from(!is_same);
        let text = match self.output {
            Output::Json => json::line("replayed", replayed),
            // Print a line about the workers' state only if it differs from the journal.
            Output::Text if replayed.run.is_none() && is_same => return Ok(()),
            Output::Text => verdict(replayed, self.style),
        };
        Ok(screen::print(text.as_bytes())?)
    }

    fn finish(&self) -> Result<(), Failure> {
        if self.output == Output::Text && self.differing > 0 {
            let verb = if self.differing == 1 { "differs" } else { "differ" };
            let text = format!("{} {verb} from the journal\n", self.differing);
            screen::print(self.style.paint(Colour::Red, &text).as_bytes())?;
        }
        Ok(())
    }
}

fn verdict(replayed: &Replayed, style: Style) -> String {
    let subject = replayed
        .run
        .map_or_else(|| "the workers".to_owned(), |run| format!("{}  {}", style.run_id(run), replayed.name));
    match &replayed.verdict {
        Verdict::Same => {
            let entries = format!("{} {}", replayed.entries, if replayed.entries == 1 { "entry" } else { "entries" });
            format!("{subject}  {}  {}\n", style.paint(Colour::Green, "same"), style.paint(Colour::Dim, &entries))
        }
        Verdict::Illegal { seq, why } => {
            format!("{subject}  {}\n    entry {seq}: {why}\n", style.paint(Colour::Red, "illegal"))
        }
        Verdict::Differs { differences } => {
            let mut text = format!("{subject}  {}\n", style.paint(Colour::Red, "differs"));
            for difference in differences {
                let _ = writeln!(text, "    {}", difference.what);
                let _ = writeln!(text, "        journal  {}", difference.journal);
                let _ = writeln!(text, "        shown    {}", difference.table);
            }
            text
        }
    }
}
