//! A step with `for_each`: where its rows come from, and how they are named.
//!
//! Such a step is a *head*. With the steps that continue its files, its *members*, it stands for one instance of each per
//! row and repeat.

use longshore_protocol::Blob;
use longshore_protocol::StepName;
use longshore_protocol::job::Resources;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Most rows of a step, with their repeats.
pub const ROWS_MAX: u64 = 10_000_000;

/// Most repeats of a row.
pub const REPEAT_MAX: u32 = 1000;

/// The longest key of a row. It is in each result, and in a variable.
pub const ROW_KEY_BYTES_MAX: usize = 256;

/// The one field of the rows of a [range](RowSource::Range).
pub const RANGE_FIELD: &str = "n";

/// The rows of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ForEach {
    /// Where they come from.
    pub source: RowSource,
    /// The field that identifies a row. `None`: its number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// What the pipeline says about the file's layout.
    #[serde(default, skip_serializing_if = "FileLayout::is_default")]
    pub layout: FileLayout,
    /// How often each row runs, 1 to [`REPEAT_MAX`].
    pub repeat: u32,
    /// How many rows may be open at once. `None`: as many as the pool can take.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parallel: Option<u32>,
    /// The share of its scored rows that must pass, 0 to 100. It holds for each member.
    pub min_passed_percent: f64,
    /// The fields that every row must have, because templates use them. A nested one is `meta.id`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    /// The fields that decide a row's image. A row may lack those that have a default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_fields: Vec<String>,
    /// Only the rows with these keys run. Empty: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub only_keys: Vec<String>,
    /// Only the first so many of those run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// The rows of a [file](RowSource::File), once the submitter has read it. The coordinator reads the other sources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<RowData>,
}

/// What the content of a data file cannot always tell. The default leaves everything to the reader.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FileLayout {
    /// Whether rows with the same key are samples of one task.
    pub samples: bool,
    /// The names of a table's columns. Empty: its header has them.
    pub columns: Vec<String>,
    /// Set if the file is one JSON object.
    pub entries: Option<Entries>,
}

impl FileLayout {
    /// Whether the pipeline says nothing about the layout.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// What the entries are of a data file that is one JSON object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Entries {
    /// Each entry is a row, under the name of its task.
    Rows,
    /// Each entry is a column, as pandas writes by default.
    Columns,
}

impl ForEach {
    /// Whether a coordinator of 0.3.0 would misread these rows.
    pub fn is_beyond_third_release(&self) -> bool {
        !self.layout.is_default() || self.data.as_ref().is_some_and(|data| data.has_extended_rows)
    }

    /// Checks the number of its rows, which does not count their repeats.
    pub fn check_count(&self, count: u64) -> Result<(), String> {
        match (count.saturating_mul(self.repeat.into()), self.repeat) {
            (0, _) => Err("there are no rows".to_owned()),
            (..=ROWS_MAX, _) => Ok(()),
            (_, 1) => Err(format!("there are {count} rows, the limit is {ROWS_MAX}")),
            (all, repeat) => Err(format!("{count} rows with `repeat: {repeat}` are {all}, the limit is {ROWS_MAX}")),
        }
    }
}

/// Checks a row's key. The error is the rest of a sentence about it.
pub fn check_row_key(key: &str) -> Result<(), String> {
    match key.len() {
        _ if key.trim().is_empty() => Err("is empty".to_owned()),
        ..=ROW_KEY_BYTES_MAX if key.contains(char::is_control) => {
            Err("contains a line break, a tab or another control character".to_owned())
        }
        ..=ROW_KEY_BYTES_MAX => Ok(()),
        bytes => Err(format!("has {bytes} bytes, the limit is {ROW_KEY_BYTES_MAX}")),
    }
}

/// Where rows come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum RowSource {
    /// A file of the submitter.
    File {
        /// Relative to the pipeline file.
        path: String,
    },
    /// The rows `{"n": first}` to `{"n": last}`.
    Range {
        /// The first number.
        first: i64,
        /// The last number, which is included.
        last: i64,
    },
    /// A file among the outputs of an earlier step, for which the head waits.
    Output {
        /// That step.
        step: StepName,
        /// The file among its outputs, without a leading `/`.
        path: String,
    },
}

/// Rows that were read and checked: one [`RowLine`] on each line of a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RowData {
    /// How many, without their repeats.
    pub count: u64,
    /// In the order of their numbers.
    pub lines: Blob,
    /// The same lines, those with equal [image fields](ForEach::image_fields) together. `None` if that is their order
    /// anyway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_image: Option<Blob>,
    /// Set if the rows are samples of tasks. A row's key is then its task's key, `#`, and its number within the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub samples: Option<SampleCounts>,
    /// Whether a row is larger than a job can carry, or has `NaN` or `Infinity`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_extended_rows: bool,
    /// Whether the file names its rows, so that they have keys without a `key`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_named_rows: bool,
    /// For the file's author: what the reader has assumed about the file, such as which line is the header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assumptions: Vec<String>,
}

/// How the rows of a step are divided among tasks. Repeats are not counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SampleCounts {
    /// How many tasks there are.
    pub tasks: u64,
    /// The fewest samples that a task has.
    pub fewest: u32,
    /// The most samples that a task has.
    pub most: u32,
}

impl RowData {
    /// Most [`assumptions`](Self::assumptions). Each view of the step has them.
    pub const ASSUMPTIONS_MAX: usize = 4;

    /// Ordinary rows that run in the order of their numbers.
    pub fn new(count: u64, lines: Blob) -> Self {
        Self {
            count,
            lines,
            by_image: None,
            samples: None,
            has_extended_rows: false,
            has_named_rows: false,
            assumptions: Vec::new(),
        }
    }

    /// The lines in the order in which they run.
    pub fn in_running_order(&self) -> &Blob {
        self.by_image.as_ref().unwrap_or(&self.lines)
    }

    /// Its blobs.
    pub fn blobs(&self) -> impl Iterator<Item = &Blob> {
        std::iter::once(&self.lines).chain(&self.by_image)
    }
}

/// One line of [`RowData`].
#[derive(Debug, Serialize, Deserialize)]
pub struct RowLine {
    /// The row's place in its source, from 1, at most [`ROWS_MAX`].
    pub number: u64,
    /// Its key.
    pub key: String,
    /// A JSON object.
    pub row: Box<serde_json::value::RawValue>,
}

/// One repeat of one row. Results are listed in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct RowId {
    /// The row's place in its source, from 1.
    pub number: u64,
    /// From 1.
    pub repeat: u32,
}

impl RowId {
    /// The name of a step's instance for this row: `solve#17`, and `solve#17.2` for the second repeat. A key may be any
    /// text, so it is in no name.
    pub fn name(self, step: &StepName) -> StepName {
        match self {
            Self { number, repeat: 1 } => format!("{step}#{number}").into(),
            Self { number, repeat } => format!("{step}#{number}.{repeat}").into(),
        }
    }

    /// The reverse of [`name`](Self::name). `None` if it is not the name of a row.
    pub fn of_name(name: &str) -> Option<(StepName, Self)> {
        let (step, id) = name.rsplit_once('#')?;
        let (number, repeat) = id.split_once('.').unwrap_or((id, "1"));
        Some((step.into(), Self { number: number.parse().ok()?, repeat: repeat.parse().ok()? }))
    }
}

/// The limits of a step, with the values of a row in them.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct RowLimits {
    /// Replaces the step's.
    pub resources: Resources,
    /// Likewise.
    pub gpus: u32,
    /// Likewise.
    pub timeout_ms: u64,
}
