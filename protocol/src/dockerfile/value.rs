//! The limit on the value of a word or a variable, and the reasons for having no value.

/// The maximum size of a value, which is longer than any image name. Without a limit, each line of a Dockerfile could
/// double a value.
pub(super) const VALUE_BYTES_MAX: usize = 512;

/// Why a word has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    /// `BuildKit` reports an error.
    Rejected,
    /// `BuildKit` may have a value: the word has a form that this module does not know, or it exceeds a limit.
    Unknown,
}
