//! A step with `for_each`: where its rows come from, and how they are named.
//!
//! Such a step is called a *head*. The head and the steps that continue with its files are its *members*. Each member
//! has one instance for each row and repeat.

use longshore_protocol::Blob;
use longshore_protocol::StepName;
use longshore_protocol::job::Resources;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum number of rows of a step, including their repeats.
pub const ROWS_MAX: u64 = 10_000_000;

/// The maximum number of repeats of a row.
pub const REPEAT_MAX: u32 = 1000;

/// The longest key of a row. The key is stored in each result, and passed in an environment variable.
pub const ROW_KEY_BYTES_MAX: usize = 256;

/// The name of the only field in a row that is generated from a [range](RowSource::Range).
pub const RANGE_FIELD: &str = "n";

/// A step's `for_each` settings, which make it run once for each row of a data set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ForEach {
    /// Where the rows come from.
    pub source: RowSource,
    /// The field that identifies a row. If `None`, the row's number identifies it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// What the pipeline says about the file's layout.
    #[serde(default, skip_serializing_if = "FileLayout::is_default")]
    pub layout: FileLayout,
    /// How many times each row runs, 1 to [`REPEAT_MAX`].
    pub repeat: u32,
    /// How many rows may be in progress at once. `None`: as many as the pool can take.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parallel: Option<u32>,
    /// The percentage of rows that must pass, 0 to 100, counting only rows that passed or failed. It applies to each
    /// step that runs for these rows.
    pub min_passed_percent: f64,
    /// The fields that every row must have, because templates use them. A nested field is written as `meta.id`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    /// The row fields that the step's `image` template uses. A row can omit a field if the template gives it a default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_fields: Vec<String>,
    /// Only the rows with these keys run. If the list is empty, all rows run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub only_keys: Vec<String>,
    /// If set, only the first `limit` of the selected rows run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// The stored rows, if they come from a [file](RowSource::File) and the submitter has read it. Rows from a range or
    /// from a step's output are prepared by the coordinator instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<RowData>,
}

/// Facts about a data file that cannot always be detected from its content. By default, the file reader decides all of
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FileLayout {
    /// Whether rows with the same key are samples of one task.
    pub samples: bool,
    /// The names of a table's columns. If the list is empty, the names come from the table's header.
    pub columns: Vec<String>,
    /// How to interpret the entries, if the file is a single JSON object.
    pub entries: Option<Entries>,
}

impl FileLayout {
    /// Whether the pipeline says nothing about the layout.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// How to interpret the entries of a data file that is a single JSON object.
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

    /// Checks the number of rows against the limit. `count` does not include repeats.
    pub fn check_count(&self, count: u64) -> Result<(), String> {
        match (count.saturating_mul(self.repeat.into()), self.repeat) {
            (0, _) => Err("there are no rows".to_owned()),
            (..=ROWS_MAX, _) => Ok(()),
            (_, 1) => Err(format!("there are {count} rows, the limit is {ROWS_MAX}")),
            (all, repeat) => Err(format!("{count} rows with `repeat: {repeat}` are {all}, the limit is {ROWS_MAX}")),
        }
    }
}

/// Checks a row's key. The error is the rest of a message that begins with the key.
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
    /// A file on the submitter's machine.
    File {
        /// The file's path, relative to the pipeline file.
        path: String,
    },
    /// The rows `{"n": first}` to `{"n": last}`.
    Range {
        /// The first number.
        first: i64,
        /// The last number, which is included.
        last: i64,
    },
    /// A file among the outputs of an earlier step. The `for_each` step waits for that step.
    Output {
        /// The step that writes the file.
        step: StepName,
        /// The file among the writing step's outputs, without a leading `/`.
        path: String,
    },
}

/// Rows that were read and checked: one [`RowLine`] on each line of a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RowData {
    /// The number of rows, not counting repeats.
    pub count: u64,
    /// The blob with the rows, ordered by row number.
    pub lines: Blob,
    /// The same rows, reordered so that rows with equal [image fields](ForEach::image_fields) are adjacent. `None` if
    /// `lines` already has that order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_image: Option<Blob>,
    /// Set if the data set has several rows (samples) for each task. A row's key then has the form `TASK#N`, where `N`
    /// numbers the samples of one task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub samples: Option<SampleCounts>,
    /// Whether any row is too large for a job message, or contains `NaN` or `Infinity`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_extended_rows: bool,
    /// Whether the data file itself gives each row a name. The rows then have keys even without `for_each.key`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_named_rows: bool,
    /// Notes for the file's author on what was assumed while reading the file, such as which line is the header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assumptions: Vec<String>,
}

/// Statistics for a data set that has several rows (samples) for each task. Repeats are not counted.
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
    /// The maximum number of [`assumptions`](Self::assumptions). It is small because every API response about the step
    /// includes them.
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

    /// The blob that lists the rows in the order in which they run.
    pub fn in_running_order(&self) -> &Blob {
        self.by_image.as_ref().unwrap_or(&self.lines)
    }

    /// The blobs that hold the rows.
    pub fn blobs(&self) -> impl Iterator<Item = &Blob> {
        std::iter::once(&self.lines).chain(&self.by_image)
    }
}

/// One line of [`RowData`].
#[derive(Debug, Serialize, Deserialize)]
pub struct RowLine {
    /// The row's position in its source, counted from 1, at most [`ROWS_MAX`].
    pub number: u64,
    /// The row's key.
    pub key: String,
    /// How many earlier rows of the source have exactly the same data. Counted only for rows without keys of their own.
    /// Added in format 13.
    #[serde(default)]
    pub equal_before: u32,
    /// The row's data, as a JSON object.
    pub row: Box<serde_json::value::RawValue>,
}

/// Identifies one repeat of one data set row. Results are sorted by this id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct RowId {
    /// The row's position in its source, counted from 1.
    pub number: u64,
    /// The number of the row's repeat, counted from 1.
    pub repeat: u32,
}

impl RowId {
    /// The name of a step's instance for this row: `solve#17`, and `solve#17.2` for the second repeat. The row's key is
    /// not used in the name, because a key can be any string.
    pub fn name(self, step: &StepName) -> StepName {
        match self {
            Self { number, repeat: 1 } => format!("{step}#{number}").into(),
            Self { number, repeat } => format!("{step}#{number}.{repeat}").into(),
        }
    }

    /// The reverse of [`name`](Self::name). `None` if `name` is not the name of a row.
    pub fn of_name(name: &str) -> Option<(StepName, Self)> {
        let (step, id) = name.rsplit_once('#')?;
        let (number, repeat) = id.split_once('.').unwrap_or((id, "1"));
        Some((step.into(), Self { number: number.parse().ok()?, repeat: repeat.parse().ok()? }))
    }
}

/// The limits of a step after a row's values have been filled in.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct RowLimits {
    /// Replaces the step's resource limits.
    pub resources: Resources,
    /// Replaces the step's number of GPUs.
    pub gpus: u32,
    /// Replaces the step's timeout.
    pub timeout_ms: u64,
}
