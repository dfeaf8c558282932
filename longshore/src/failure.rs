//! The errors of CLI commands, each with a message, an optional hint and an exit code.

use std::io::{self, Write};

use longshore_client::ClientError;
use longshore_inputs::sources::SourceError;
use longshore_pipeline::PipelineErrors;
use serde_json::json;

use crate::render::sanitize::sanitize;
use crate::render::screen;

/// The exit code for bad input. Nothing was started.
pub(crate) const EXIT_INPUT: u8 = 2;
/// The exit code for a failure of the fleet, the broker or Docker.
pub(crate) const EXIT_INFRA: u8 = 3;
/// The exit code after a cancellation. Shells report the same code for a program that Ctrl-C has ended.
pub(crate) const EXIT_CANCELLED: u8 = 130;

/// Why a command fails.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Errors in a pipeline file, shown with its lines.
    Pipeline(Box<PipelineErrors>),
    /// Any other bad input.
    Input(Message),
    /// An infrastructure failure, which is not the user's fault.
    Infra(Message),
    /// The reader of stdout is gone.
    ClosedPipe,
}

/// A one-sentence error message, with an optional hint on how to fix the error.
#[derive(Debug)]
pub(crate) struct Message {
    text: String,
    hint: Option<String>,
}

impl Failure {
    pub(crate) fn input(text: impl Into<String>) -> Self {
        Self::Input(Message { text: text.into(), hint: None })
    }

    pub(crate) fn infra(text: impl Into<String>) -> Self {
        Self::Infra(Message { text: text.into(), hint: None })
    }

    /// Adds a hint on how to fix the error. Write it as an imperative sentence without a full stop.
    #[must_use]
    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        self.maybe_hint(Some(hint.into()))
    }

    #[must_use]
    pub(crate) fn maybe_hint(mut self, hint: Option<String>) -> Self {
        if let Self::Input(message) | Self::Infra(message) = &mut self {
            message.hint = hint;
        }
        self
    }

    /// The message and its hint, for a command with its own layout, such as `longshore doctor`.
    pub(crate) fn into_text_and_hint(self) -> (String, Option<String>) {
        match self {
            Self::Pipeline(errors) => (errors.to_string(), None),
            Self::Input(message) | Self::Infra(message) => (message.text, message.hint),
            Self::ClosedPipe => ("nobody reads the output".to_owned(), None),
        }
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Pipeline(_) | Self::Input(_) => EXIT_INPUT,
            Self::Infra(_) => EXIT_INFRA,
            Self::ClosedPipe => 0,
        }
    }

    /// Prints the failure on stderr. If `json` is set, also prints it as a JSON object on stdout.
    pub(crate) fn print(self, json: bool) {
        if let Some(object) = self.to_json().filter(|_| json) {
            // Ignore write errors: if the reader of stdout is gone, nobody needs the message.
            let _ = writeln!(io::stdout(), "{object}");
        }
        match self {
            Self::Pipeline(errors) => screen::note(&format!("{:?}", miette::Report::new(*errors))),
            Self::Input(Message { text, hint }) | Self::Infra(Message { text, hint }) => {
                let hint = hint.map_or_default(|hint| format!("; {hint}"));
                // Sanitize the message, because it may quote a data file.
                for line in format!("longshore: {text}{hint}").lines() {
                    screen::note(&sanitize(line.as_bytes(), false));
                }
            }
            Self::ClosedPipe => {}
        }
    }

    fn to_json(&self) -> Option<serde_json::Value> {
        let exit_code = self.exit_code();
        // The hint goes into the JSON field `mend`. That name is kept for compatibility with the first release.
        let object = |kind: &str, message: &Message| {
            let Message { text, hint } = message;
            json!({ "type": "error", "kind": kind, "message": text, "mend": hint, "exit_code": exit_code })
        };
        match self {
            Self::Pipeline(errors) => Some(json!({
                "type": "error", "kind": "pipeline", "message": errors.to_string(), "exit_code": exit_code,
            })),
            Self::Input(message) => Some(object("input", message)),
            Self::Infra(message) => Some(object("infra", message)),
            Self::ClosedPipe => None,
        }
    }
}

impl From<SourceError> for Failure {
    fn from(error: SourceError) -> Self {
        Self::input(format!("{error}; nothing was submitted")).maybe_hint(error.hint())
    }
}

impl From<PipelineErrors> for Failure {
    fn from(errors: PipelineErrors) -> Self {
        Self::Pipeline(Box::new(errors))
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let text = error.to_string();
        let failure = if error.is_users_fault() { Self::input(text) } else { Self::infra(text) };
        failure.maybe_hint(error.hint())
    }
}

/// Use this conversion only for errors from writing to stdout.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Self::ClosedPipe
        } else {
            Self::infra(format!("the output cannot be written: {error}"))
        }
    }
}
