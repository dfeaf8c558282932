//! Makes sure that each row has a key of its own, and numbers the samples of each task.

use std::collections::HashMap;

use longshore_pipeline::{SampleCounts, check_row_key};

/// Separates a task's key from the sample number.
const SAMPLE_SIGN: char = '#';

/// A short hash of a key or an image. At the maximum number of rows, one file in 10^15 has a collision.
pub type Digest = [u8; 12];

/// Computes the [`Digest`] of a key or an image.
pub fn digest(text: &str) -> Digest {
    *blake3::hash(text.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Given the key of a sample, returns the key of the task that the sample belongs to.
pub fn task_of(sample: &str) -> &str {
    sample.rsplit_once(SAMPLE_SIGN).map_or(sample, |(task, _)| task)
}

/// Counts the rows that have the same data, so that each gets its own cached result.
#[derive(Default)]
pub(super) struct EqualRows(HashMap<Digest, u32>);

impl EqualRows {
    /// Registers a row, and returns how many equal rows came before it.
    pub(super) fn add(&mut self, row: &str) -> u32 {
        *self.0.entry(digest(row)).and_modify(|before| *before += 1).or_default()
    }
}

/// The row keys that have been seen so far.
pub(super) enum Keys {
    /// Maps each key's digest to the line or number of its row.
    Unique(HashMap<Digest, u32>),
    Samples(HashMap<Digest, TaskSamples>),
}

#[derive(Default)]
pub(super) struct TaskSamples {
    read: u32,
    selected: u32,
}

impl Keys {
    pub(super) fn new(has_samples: bool) -> Self {
        if has_samples { Self::Samples(HashMap::new()) } else { Self::Unique(HashMap::new()) }
    }

    /// Registers a key, and returns the row's unique key. If the key is a duplicate, the error names the earlier row as
    /// `place_name` followed by that row's position.
    pub(super) fn add(&mut self, key: String, place: u64, place_name: &str) -> Result<String, String> {
        let own = match self {
            Self::Unique(places) => {
                if let Some(first) = places.insert(digest(&key), place.try_into().unwrap_or(u32::MAX)) {
                    let hint = "if they are samples of one task, set `samples: true` (or --samples)";
                    return Err(format!("the key `{key}` is also that of {place_name} {first}; {hint}"));
                }
                key
            }
            Self::Samples(tasks) => {
                let task = tasks.entry(digest(&key)).or_default();
                task.read += 1;
                format!("{key}{SAMPLE_SIGN}{}", task.read)
            }
        };
        check_row_key(&own).map(|()| own).map_err(|why| format!("the row's key {why}"))
    }

    /// Records that the row with this unique key is selected to run.
    pub(super) fn select(&mut self, own: &str) {
        if let Self::Samples(tasks) = self {
            tasks.entry(digest(task_of(own))).or_default().selected += 1;
        }
    }

    /// The sample counts of the selected rows. `None` unless the rows are samples.
    pub(super) fn sample_counts(&self) -> Option<SampleCounts> {
        let Self::Samples(tasks) = self else { return None };
        let counts = || tasks.values().map(|task| task.selected).filter(|count| *count > 0);
        Some(SampleCounts { tasks: counts().count() as u64, fewest: counts().min()?, most: counts().max()? })
    }
}
