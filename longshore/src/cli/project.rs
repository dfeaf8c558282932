//! The commands that set up a project, its messages and a shell.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand, ValueEnum};
use longshore_wire::webhooks::WebhookEvent;

use super::Remote;

#[derive(Args, Debug)]
pub(crate) struct InitArgs {
    /// Write steps only for this language [default: each one that the directory has]
    #[arg(long, value_enum)]
    pub(crate) language: Option<Language>,

    /// Image with the language's tools [default: the official one, in the project's version]
    #[arg(long)]
    pub(crate) image: Option<String>,

    /// Replace an existing .longshore/ci.yaml
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Language {
    Python,
    Node,
    Rust,
    Go,
}

#[derive(Args, Debug)]
pub(crate) struct CompletionArgs {
    /// The shell that reads the script
    pub(crate) shell: clap_complete::Shell,
}

#[derive(Args, Debug)]
pub(crate) struct WebhookArgs {
    #[command(subcommand)]
    pub(crate) command: WebhookCommand,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Subcommand, Debug)]
pub(crate) enum WebhookCommand {
    /// Post events to a URL
    Add {
        /// Where to post
        url: String,

        /// Post messages for people, in the format of Slack's incoming webhooks [default: signed JSON]
        #[arg(long)]
        slack: bool,

        /// The events to post
        #[arg(long, value_name = "EVENT,...", value_delimiter = ',', value_parser = events(), default_value = "branch.failed,branch.fixed,batch.settled")]
        events: Vec<WebhookEvent>,

        /// Only for this tenant's runs [default: all tenants]
        #[arg(long)]
        tenant: Option<String>,
    },
    /// List the webhooks, each with its last delivery
    List,
    /// Remove a webhook
    Remove {
        /// Its id, as `list` shows it
        id: String,
    },
}

fn events() -> impl TypedValueParser<Value = WebhookEvent> {
    let words =
        PossibleValuesParser::new(["branch.failed", "branch.fixed", "batch.settled", "run.settled", "step.settled"]);
    words.try_map(|word| serde_json::from_value(word.into()))
}
