//! Plain data types: the core's inputs, the journal entries that it writes, and the effects that the driver performs.

mod attempt;
mod cache;
mod effect;
mod entry;
mod evaluation;
mod image_pins;
mod input;
mod kept_steps;
mod outcome;
mod row_counts;
mod row_fields;
mod rows;
mod time;

pub use attempt::{CacheLook, End, JournaledBase, LogGap, RetryCause};
pub use cache::{CacheChange, CacheKey, CacheRecord, Comparison, ImageName, Origin, ResolvedImage, SharedResult};
pub use effect::{Effect, JobQueue, SecretsWanted};
pub use entry::Entry;
pub(crate) use evaluation::input_bytes;
pub use evaluation::{Evaluation, PlannedInstance, Rendered, Runs};
pub use image_pins::{ImagePin, PinChange};
pub use input::Input;
pub use kept_steps::{KeptSteps, RetriedRow, snapshots_left};
pub use outcome::{NotPassed, RunOutcome};
pub use row_counts::{Counted, RateRange, RowCounts, Verdict};
pub use row_fields::short_fields;
pub use rows::{
    BeforeRestart, Checkpoint, Earlier, LARGE_ROW_FILE, OpenedRow, RowCursor, RowStep, RowsAnswer, RowsAsker,
    RowsQuestion, RowsWanted, StoredRow,
};
pub use time::Millis;
