//! The arguments of `longshore webhook`.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use longshore_wire::webhooks::WebhookEvent;

use super::Remote;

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
        #[arg(long, value_name = "EVENT,...", value_delimiter = ',', value_parser = events())]
        #[arg(default_value = "branch.failed,branch.fixed,batch.settled")]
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
