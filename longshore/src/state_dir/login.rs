//! The fleet that `longshore login` has saved. The Python package reads the same file.

use std::io::{self, Write as _};
use std::path::PathBuf;

use longshore_protocol::encoding;
use longshore_protocol::files::unless_missing;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::{StateDir, create_private_dir, unusable};
use crate::failure::Failure;

const FILE: &str = "login.json";

/// A coordinator's address, and the token to send there.
#[derive(Deserialize, Serialize)]
pub(crate) struct Login {
    pub(crate) coordinator: String,
    #[serde(default)]
    pub(crate) token: Option<String>,
}

impl Login {
    /// `None` if the user has not logged in.
    pub(crate) fn load() -> Result<Option<Self>, Failure> {
        let Ok(path) = StateDir::path().map(|dir| dir.join(FILE)) else { return Ok(None) };
        let damaged = |reason: String| {
            Failure::input(format!("{} cannot be read: {reason}", path.display()))
                .hint("replace it with `longshore login URL`, or remove it with `longshore logout`")
        };
        let text = match encoding::read(&path) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            text => text.map_err(|error| damaged(error.to_string()))?,
        };
        // The parser's message could quote the token.
        serde_json::from_str(&text).map(Some).map_err(|error| damaged(format!("line {} is invalid", error.line())))
    }

    /// Replaces the saved login. Only this user can read the file, whose path is returned.
    pub(crate) fn save(&self) -> Result<PathBuf, Failure> {
        let dir = StateDir::path()?;
        let write = || -> io::Result<PathBuf> {
            create_private_dir(&dir)?;
            let mut file = NamedTempFile::new_in(&dir)?; // has mode 0600
            file.write_all(&serde_json::to_vec(self)?)?;
            file.as_file().sync_all()?;
            file.persist(dir.join(FILE))?;
            Ok(dir.join(FILE))
        };
        write().map_err(|error| unusable(&dir, &error))
    }

    /// Returns whether there was a login.
    pub(crate) fn remove() -> Result<bool, Failure> {
        let dir = StateDir::path()?;
        let removed = unless_missing(std::fs::remove_file(dir.join(FILE))).map_err(|error| unusable(&dir, &error))?;
        Ok(removed.is_some())
    }

    /// Whether this is the login for an address. The scheme, the port and the path must be the same too.
    pub(crate) fn is_for(&self, address: &str) -> bool {
        self.coordinator.trim_end_matches('/') == address.trim_end_matches('/')
    }
}
