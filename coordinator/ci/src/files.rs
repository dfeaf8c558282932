//! The pipeline files of a commit.

use longshore_pipeline::{Event, Patterns, Triggers, triggers_of};
use longshore_protocol::process::blocking;
use longshore_wire::repositories::PIPELINES_DIR;

use crate::upstream::{Upstream, UpstreamError};

/// The maximum number of pipeline files in a commit. Each file can cause a run and a status on every push.
const FILES_MAX: usize = 50;

pub(crate) struct File {
    /// The file's name within the pipelines directory.
    pub(crate) name: String,
    pub(crate) text: String,
    /// The parsed `on` section, or `None` if the file has none. The error has one line per problem, for the author.
    pub(crate) triggers: Result<Option<Triggers>, String>,
}

impl File {
    /// The file's path relative to the repository's root.
    pub(crate) fn path(&self) -> String {
        format!("{PIPELINES_DIR}/{}", self.name)
    }

    /// Returns the `paths` filter in the file's `on` section if none of the event's changed files match it. Otherwise
    /// returns `None`.
    pub(crate) fn untouched_paths(&self, event: &Event) -> Option<&Patterns> {
        self.triggers.as_ref().ok()?.as_ref()?.untouched_paths(event)
    }

    /// Reads a commit's pipeline files, sorted by name. If there are too many, the first file beyond the limit gets an
    /// error and the rest are ignored.
    pub(crate) async fn all(upstream: &dyn Upstream, commit: &str) -> Result<Vec<Self>, UpstreamError> {
        let mut files: Vec<Self> = Vec::new();
        let listed = upstream.files_in(commit, PIPELINES_DIR).await?.into_iter();
        for (name, id) in listed.filter(|(name, _)| stem(name).is_some()).take(FILES_MAX + 1) {
            let text = match id {
                _ if files.len() == FILES_MAX => Err(format!("a commit can have at most {FILES_MAX} pipeline files")),
                // Reject a name that differs from another only in its extension. Both files would report under the same
                // status name, and overwrite each other's result.
                _ if files.iter().any(|other| stem(&other.name) == stem(&name)) => {
                    Err("another file has the same name with a different extension".to_owned())
                }
                Some(id) => upstream.text(&id).await?,
                None => Err("it is a link; a pipeline must be a file".to_owned()),
            };
            files.push(blocking(move || Self::read(name, text)).await);
        }
        Ok(files)
    }

    pub(crate) fn read(name: String, text: Result<String, String>) -> Self {
        let file = Self { name, text: String::new(), triggers: Ok(None) };
        match text {
            Ok(text) => {
                let triggers = triggers_of(&file.path(), &text).map_err(|errors| format!("{errors:#}"));
                Self { text, triggers, ..file }
            }
            Err(reason) => Self { triggers: Err(format!("{}: {reason}", file.path())), ..file },
        }
    }
}

/// The name of a pipeline file without its extension. `None` for other files, such as a README or a script.
fn stem(name: &str) -> Option<&str> {
    let (stem, ending) = name.rsplit_once('.')?;
    ["yaml", "yml", "json"].iter().any(|known| ending.eq_ignore_ascii_case(known)).then_some(stem)
}
