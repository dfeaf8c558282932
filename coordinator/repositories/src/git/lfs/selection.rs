//! Reads `lfs.fetchinclude` and `lfs.fetchexclude` from `.lfsconfig`, which select the Git LFS files to download. No
//! other key is read, so a commit cannot choose where requests go.

use std::path::Path;

use ignore::gitignore::{Gitignore, GitignoreBuilder};

use crate::git::command::GitError;

/// The size limit for one list of patterns, because each pattern is compiled into an automaton.
const LIST_BYTES_MAX: usize = 16 * 1024;

pub(in crate::git) struct Selection {
    include: Gitignore,
    exclude: Gitignore,
}

impl Selection {
    pub(in crate::git) fn of(config: &[(String, String)]) -> Result<Self, GitError> {
        let read = |wanted: &str| {
            let list = config.iter().rfind(|(key, _)| key == wanted).map_or("", |(_, value)| value);
            patterns(list).map_err(|reason| GitError::Failed(format!("`{wanted}` of .lfsconfig is invalid: {reason}")))
        };
        Ok(Self { include: read("lfs.fetchinclude")?, exclude: read("lfs.fetchexclude")? })
    }

    pub(in crate::git) fn includes(&self, path: &Path) -> bool {
        let matches = |list: &Gitignore| list.matched_path_or_any_parents(path, false).is_ignore();
        (self.include.is_empty() || matches(&self.include)) && !matches(&self.exclude)
    }
}

fn patterns(list: &str) -> Result<Gitignore, String> {
    if list.len() > LIST_BYTES_MAX {
        return Err(format!("it has more than {LIST_BYTES_MAX} bytes"));
    }
    let mut builder = GitignoreBuilder::new(".");
    for pattern in list.split(',') {
        builder.add_line(None, pattern.trim().trim_end_matches('/')).map_err(|error| error.to_string())?;
    }
    builder.build().map_err(|error| error.to_string())
}
