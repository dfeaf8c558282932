//! Keeps the last result of every chaos test in `target/chaos/report.json`, so that the documentation page stays
//! complete when only some tests are rerun.

use std::collections::BTreeMap;
use std::path::PathBuf;

use longshore_tests::services;
use serde::{Deserialize, Serialize};

use crate::rows::{ROWS, Row};
use crate::table::{Counts, Entry};

/// The results by test name. Failed tests have no entry.
#[derive(Debug)]
pub(crate) struct Report(BTreeMap<String, LastResult>);

#[derive(Debug, Serialize, Deserialize)]
struct LastResult {
    #[serde(rename = "told")]
    counts: Counts,
    /// How many tests ran in the same run, this one included.
    together: usize,
}

/// The results of all rows, in the table's order.
#[derive(Debug)]
pub(crate) struct CompleteReport {
    pub(crate) entries: Vec<Entry>,
    /// The tests that were rerun after the last full run.
    pub(crate) repeated: Vec<&'static str>,
}

impl Report {
    pub(crate) fn read() -> Self {
        let text = std::fs::read_to_string(file()).unwrap_or_else(|_| "{}".to_owned());
        // A report that cannot be read counts as empty.
        Self(serde_json::from_str(&text).unwrap_or_default())
    }

    /// Adds the results of a run and writes the file.
    pub(crate) fn add(&mut self, entries: &[Entry]) {
        for entry in entries {
            match entry.failure {
                None => {
                    let last = LastResult { counts: entry.counts.clone(), together: entries.len() };
                    self.0.insert(entry.row.name.to_owned(), last)
                }
                Some(_) => self.0.remove(entry.row.name),
            };
        }
        let text = serde_json::to_string_pretty(&self.0).expect("counts and texts are JSON");
        std::fs::create_dir_all(file().parent().expect("it lies in a directory")).expect("a directory");
        std::fs::write(file(), text + "\n").expect("the report can be written");
    }

    /// Returns the results of all tests, or `None` if any test has not passed yet.
    pub(crate) fn complete(&self) -> Option<CompleteReport> {
        let entry = |row: &'static Row| {
            let counts = self.0.get(row.name)?.counts.clone();
            Some(Entry { row, counts, failure: None })
        };
        let entries = ROWS.iter().map(entry).collect::<Option<Vec<_>>>()?;
        let repeated = ROWS.iter().map(|row| row.name).filter(|name| self.0[*name].together < ROWS.len()).collect();
        Some(CompleteReport { entries, repeated })
    }
}

fn file() -> PathBuf {
    services::target_dir().join("chaos/report.json")
}
