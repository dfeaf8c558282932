//! Saves what a worker learned about a Docker Engine from a test container, such as whether IPv6 works. The worker of
//! the next local run need not repeat the test.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use longshore_protocol::process::blocking;
use longshore_protocol::version;
use serde::{Deserialize, Serialize};

use crate::api::BOOT_ID;

/// The saved results of testing an Engine. Results are saved only if supervisors work on the Engine. A failure is not
/// saved, because the user could fix its cause at any time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Findings {
    pub(super) subject: Subject,
    pub(super) has_ipv6: bool,
    pub(super) lowers_oom_score: bool,
}

/// Identifies the Engine, the boot and the Longshore version for which saved test results are valid. If the results
/// become wrong for another reason, the worker's first container fails and the test is repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subject {
    /// The Engine's id and version.
    engine: String,
    /// The kernel's id of this boot.
    boot: String,
    longshore: String,
}

impl Subject {
    pub(super) fn now(engine: &str) -> Self {
        Self { engine: engine.to_owned(), boot: BOOT_ID.clone(), longshore: version::full() }
    }
}

impl Findings {
    /// Reads the saved findings. Returns `None` if the file is missing or damaged, or if it is for another Engine, boot
    /// or Longshore version (another [`Subject`]).
    pub(super) async fn read(file: &Path, subject: &Subject) -> Option<Self> {
        let json = tokio::fs::read(file).await.ok()?;
        serde_json::from_slice(&json).ok().filter(|findings: &Self| findings.subject == *subject)
    }

    /// Saves the results of testing the Engine, replacing the file atomically. If that fails, the next worker repeats
    /// the test.
    pub(super) async fn write(self, file: PathBuf) {
        let write = move || {
            let mut draft = tempfile::Builder::new().prefix(".engine-").tempfile_in(file.parent().unwrap_or(&file))?;
            draft.write_all(&serde_json::to_vec(&self)?)?;
            draft.persist(&file).map(drop).map_err(std::io::Error::from)
        };
        if let Err(error) = blocking(write).await {
            tracing::debug!(%error, "cannot save the results of probing the Engine");
        }
    }
}
