//! Replays the journals of runs, and checks each entry against the core's rules. Then compares the result with the read
//! tables, which hold the state that the API shows.
//!
//! A replay only reads, and is safe while a leader is writing. The leader updates the journal and the read tables in
//! one transaction, and the replay reads each run in one transaction. Runs that are done can be replayed too, because
//! their journal stays.

use std::path::Path;
use std::sync::Arc;

use crate::store::sqlite::SqliteStore;
use longshore_core::view::RunView;
use longshore_core::{Core, CoreConfig};
use longshore_protocol::RunId;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::store::recover::JournalRow;
use crate::store::runs::{Cursor, RunFilter};
use crate::store::{Store, StoreError};

/// How many runs are read from the store at a time.
const PAGE: u32 = 1_000;

/// The result of replaying the journal of one run, or of the workers.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Replayed {
    /// The run; `None` for the workers.
    pub run: Option<RunId>,
    /// The pipeline's name.
    pub name: String,
    /// How many entries were replayed.
    pub entries: usize,
    /// Whether the replayed journal agrees with the tables that the API reads.
    #[serde(flatten)]
    pub verdict: Verdict,
}

/// Whether a replayed journal agrees with the tables that the API reads.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub enum Verdict {
    /// The journal and the read tables agree.
    Same,
    /// The core rejects a journal entry, because the entry is not valid after the preceding entries.
    Illegal {
        /// The entry's number in the journal.
        seq: u64,
        /// The rule that the entry breaks.
        why: String,
    },
    /// The journal and the read tables disagree.
    Differs {
        /// The first differences.
        differences: Vec<Difference>,
    },
}

/// A field that the journal and the read table disagree on.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Difference {
    /// Names the field that differs and its owner, which is either `run` or the name of a step.
    pub what: String,
    /// The value that follows from the journal.
    pub journal: Value,
    /// The value in the read table.
    pub table: Value,
}

/// The maximum number of differences that are reported for each run.
const DIFFERENCES_MAX: usize = 10;

/// Replays a store.
#[derive(Debug)]
pub struct Replay {
    store: Arc<dyn Store>,
}

impl Replay {
    /// Opens a SQLite file to read.
    pub fn open(store_file: &Path) -> Result<Self, StoreError> {
        Ok(Self::of(Arc::new(SqliteStore::open_to_read(store_file)?)))
    }

    /// Replays any store.
    pub fn of(store: Arc<dyn Store>) -> Self {
        Self { store }
    }

    /// All runs, newest first.
    pub async fn runs(&self) -> Result<Vec<RunId>, StoreError> {
        let mut runs = Vec::new();
        let mut filter = RunFilter::default();
        loop {
            let page = self.store.list_runs(&filter, PAGE).await?;
            filter.before = page.last().map(Cursor::at);
            let last = page.len() < PAGE as usize;
            runs.extend(page.into_iter().map(|summary| summary.run));
            if last {
                return Ok(runs);
            }
        }
    }

    /// Replays the entries about workers, which belong to no run.
    pub async fn workers(&self) -> Result<Replayed, StoreError> {
        let rows = self.store.journal_of_workers().await?;
        let mut core = Core::new(CoreConfig::default());
        let verdict = replay(&mut core, &rows).err().unwrap_or(Verdict::Same);
        Ok(Replayed { run: None, name: "workers".to_owned(), entries: rows.len(), verdict })
    }

    /// Replays one run; `None` if it does not exist.
    pub async fn run(&self, run: RunId) -> Result<Option<Replayed>, StoreError> {
        let Some((rows, shown)) = self.store.journal_and_view(run).await? else { return Ok(None) };
        let entries = rows.iter().filter(|row| row.entry.run().is_some()).count();
        let name = shown.view.summary.name.clone();
        let mut core = Core::new(CoreConfig::default());
        let verdict = match replay(&mut core, &rows) {
            Err(illegal) => illegal,
            Ok(()) => compare(&core, run, &shown.view, shown.done),
        };
        Ok(Some(Replayed { run: Some(run), name, entries, verdict }))
    }

    /// Closes the store.
    pub async fn close(self) {
        self.store.close().await;
    }
}

fn replay(core: &mut Core, rows: &[JournalRow]) -> Result<(), Verdict> {
    for JournalRow { seq, at_ms, entry } in rows {
        if let Err(illegal) = core.replay(entry, *at_ms) {
            return Err(Verdict::Illegal { seq: *seq, why: illegal.to_string() });
        }
    }
    Ok(())
}

fn compare(core: &Core, run: RunId, shown: &RunView, done: bool) -> Verdict {
    let Some(replayed) = core.run_view(run) else {
        let table = Value::String(shown.summary.name.clone());
        let difference = Difference { what: "run".to_owned(), journal: Value::Null, table };
        return Verdict::Differs { differences: vec![difference] };
    };
    let mut differences = Vec::new();
    add_differences("run", &json_of(&replayed.summary), &json_of(&shown.summary), &mut differences);
    // Compare the fields that the summary lacks.
    let whole = |done: bool, view: &RunView| json!({ "done": done, "steps": view.steps.len() });
    add_differences("run", &whole(core.is_done(run), &replayed), &whole(done, shown), &mut differences);
    for (replayed, shown) in replayed.steps.iter().zip(&shown.steps) {
        if replayed != shown {
            add_differences(replayed.step.as_str(), &json_of(replayed), &json_of(shown), &mut differences);
        }
    }
    differences.truncate(DIFFERENCES_MAX);
    if differences.is_empty() { Verdict::Same } else { Verdict::Differs { differences } }
}

fn json_of(view: &impl Serialize) -> Value {
    serde_json::to_value(view).expect("views have string keys and no failing serializers")
}

/// Adds the fields in which two objects differ.
fn add_differences(of: &str, journal: &Value, table: &Value, differences: &mut Vec<Difference>) {
    let (Value::Object(journal), Value::Object(table)) = (journal, table) else { return };
    let missing = table.keys().filter(|name| !journal.contains_key(*name));
    for name in journal.keys().chain(missing) {
        let value = |object: &Map<String, Value>| object.get(name).cloned().unwrap_or_default();
        let journal = value(journal);
        let table = value(table);
        if journal != table {
            let what = format!("{of}: {name}");
            differences.push(Difference { what, journal, table });
        }
    }
}
