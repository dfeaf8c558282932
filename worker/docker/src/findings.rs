//! What a worker found out about an Engine by starting a container. The next worker of one run need not do that again.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use longshore_protocol::process::blocking;
use longshore_protocol::version;
use serde::{Deserialize, Serialize};

use crate::notes::BOOT_ID;

/// Only written where supervisors work: elsewhere the user may fix the cause at any time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Findings {
    pub(super) subject: Subject,
    pub(super) has_ipv6: bool,
    pub(super) lowers_oom_score: bool,
}

/// What findings depend on. After a change that this misses, the first container fails, and they are made again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subject {
    /// Its id and version.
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
    /// `None` if the file is missing or damaged, or about something else.
    pub(super) async fn read(file: &Path, subject: &Subject) -> Option<Self> {
        let json = tokio::fs::read(file).await.ok()?;
        serde_json::from_slice(&json).ok().filter(|findings: &Self| findings.subject == *subject)
    }

    /// Readers see the old file or the new one. After an error the next worker finds out again.
    pub(super) async fn write(self, file: PathBuf) {
        let write = move || {
            let mut draft = tempfile::Builder::new().prefix(".engine-").tempfile_in(file.parent().unwrap_or(&file))?;
            draft.write_all(&serde_json::to_vec(&self)?)?;
            draft.persist(&file).map(drop).map_err(std::io::Error::from)
        };
        if let Err(error) = blocking(write).await {
            tracing::debug!(%error, "cannot save what was found out about the Engine");
        }
    }
}
