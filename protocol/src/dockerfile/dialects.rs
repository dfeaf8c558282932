//! How the versions of `BuildKit` differ in what they read. A client does not know which of them will build.

/// The rules for splitting a Dockerfile into instructions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grammar {
    /// Engine 20.10, which has no here-documents.
    V0_8,
    /// A here-document's terminator must directly follow the `<<`.
    V0_13,
    Newest,
}

impl Grammar {
    pub(super) const ALL: [Self; 3] = [Self::V0_8, Self::V0_13, Self::Newest];

    /// Whether a comment with this key is a directive. Any other comment ends the directives.
    pub(super) fn has_directive(self, key: &str) -> bool {
        matches!(key, "syntax" | "escape") || key == "check" && self == Self::Newest
    }
}

/// The rules for variables, oldest first. An `ARG` whose default cannot be expanded is empty in older versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Expansion {
    /// Has the modifiers `:-`, `:+`, `:?` and `?`. An `ARG` without a default empties its variable.
    ColonModifiers,
    /// Adds `-` and `+`.
    PlainModifiers,
    /// Adds `#`, `%` and `/`.
    Patterns,
    /// An `ARG` without a default leaves its variable as it is.
    Newest,
}

impl Expansion {
    pub(super) const ALL: [Self; 4] = [Self::ColonModifiers, Self::PlainModifiers, Self::Patterns, Self::Newest];
}
