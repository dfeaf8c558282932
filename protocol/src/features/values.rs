//! The files through which a command reports its output values and its Markdown summary.

/// The maximum size of a step's output values. They are sent in the `finished` event, and stay in the coordinator's
/// memory with their run.
pub const VALUES_BYTES_MAX: usize = 128 * 1024;

/// The variable with the path of the file to which a command appends its values.
pub const VALUES_VARIABLE: &str = "LONGSHORE_OUTPUT";

/// The maximum size of a step's summary, which is a few dozen screens of text.
pub const SUMMARY_BYTES_MAX: usize = 256 * 1024;

/// The variable with the path of the file to which a command appends its summary.
pub const SUMMARY_VARIABLE: &str = "LONGSHORE_SUMMARY";
