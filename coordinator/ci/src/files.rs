//! The pipeline files of a commit.

use longshore_pipeline::{Event, Patterns, Triggers, triggers_of};
use longshore_protocol::process::blocking;
use longshore_wire::repositories::PIPELINES_DIR;

use crate::upstream::{Upstream, UpstreamError};

/// Each may be a run and a status for every push.
const FILES_MAX: usize = 50;

pub(crate) struct File {
    /// In its directory.
    pub(crate) name: String,
    pub(crate) text: String,
    /// `None` without `on`. The error is for its author, a line for each.
    pub(crate) triggers: Result<Option<Triggers>, String>,
}

impl File {
    /// From the repository's root.
    pub(crate) fn path(&self) -> String {
        format!("{PIPELINES_DIR}/{}", self.name)
    }

    /// The `paths` of the file's `on`, if the event changes none of them.
    pub(crate) fn untouched_paths(&self, event: &Event) -> Option<&Patterns> {
        self.triggers.as_ref().ok()?.as_ref()?.untouched_paths(event)
    }

    /// By name. The first one beyond the limit stands for the rest.
    pub(crate) async fn all(upstream: &dyn Upstream, commit: &str) -> Result<Vec<Self>, UpstreamError> {
        let mut files: Vec<Self> = Vec::new();
        let listed = upstream.files_in(commit, PIPELINES_DIR).await?.into_iter();
        for (name, id) in listed.filter(|(name, _)| stem(name).is_some()).take(FILES_MAX + 1) {
            let text = match id {
                _ if files.len() == FILES_MAX => Err(format!("a commit has at most {FILES_MAX} pipeline files")),
                // One would hide the other's status.
                _ if files.iter().any(|other| stem(&other.name) == stem(&name)) => {
                    Err("another file has this name with another ending".to_owned())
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

/// `None` for a README, a script and their like.
fn stem(name: &str) -> Option<&str> {
    let (stem, ending) = name.rsplit_once('.')?;
    ["yaml", "yml", "json"].iter().any(|known| ending.eq_ignore_ascii_case(known)).then_some(stem)
}
