//! The version of Longshore that this process is running.
//!
//! Only the binary's crate is compiled with the commit id, so that a new commit rebuilds no other crate. The binary
//! passes the id to this module when it starts.

use std::sync::OnceLock;

use crate::metric::{MetricDoc, describe_and_touch, gauge};

/// The release, such as `0.3.0`.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The metric that reports Longshore's version. Every process exports it.
pub const BUILD_INFO: MetricDoc = gauge(
    "longshore_build_info",
    "Always 1. The labels name the release and the commit that the program was built from.",
    &[("version", &[]), ("commit", &[])],
);

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Records the commit that this program was built from. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The release with the commit as its build metadata, `0.3.0+1a2b3c4`; only the release if the commit is not known.
pub fn full() -> String {
    COMMIT.get().map_or_else(|| RELEASE.to_owned(), |commit| format!("{RELEASE}+{commit}"))
}

/// Exports [`BUILD_INFO`].
pub fn export() {
    describe_and_touch(&[BUILD_INFO]);
    let commit = COMMIT.get().copied().unwrap_or("unknown");
    metrics::gauge!(BUILD_INFO.name, "version" => RELEASE, "commit" => commit).set(1.0);
}
