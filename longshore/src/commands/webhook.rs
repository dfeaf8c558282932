//! `longshore webhook add URL`, `list`, `remove ID`: where a fleet posts its events.

use longshore_client::Client;
use longshore_wire::webhooks::{Delivery, NewWebhook, Webhook, WebhookFormat, WebhookRequest};
use reqwest::Url;
use serde_json::json;

use crate::cli::{Output, WebhookArgs, WebhookCommand};
use crate::failure::Failure;
use crate::render::format::local_time;
use crate::render::sanitize::printable;
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs;

pub(super) async fn run(args: WebhookArgs, output: Output) -> Result<u8, Failure> {
    let client = runs::fleet(&args.remote)?;
    let text = match args.command {
        WebhookCommand::Add { url, slack, events, tenant } => {
            let format = slack.then_some(WebhookFormat::Slack);
            let new = client
                .add_webhook(&WebhookRequest { url, events: events.into_iter().collect(), tenant, format })
                .await?;
            let NewWebhook { webhook, secret } = &new;
            let added = format!("webhook {} gets {}\n", webhook.id, events_of(webhook));
            match output {
                Output::Json => json::line("webhook", &new),
                Output::Text if slack => added,
                Output::Text => format!("{added}its signing secret is not shown again: {secret}\n"),
            }
        }
        WebhookCommand::List if output == Output::Json => json::lines("webhook", &client.webhooks().await?),
        WebhookCommand::List => table(&client).await?,
        WebhookCommand::Remove { id } => {
            client.remove_webhook(&id).await?;
            match output {
                Output::Json => json::line("webhook_removed", &json!({ "id": id })),
                Output::Text => format!("webhook {id} is removed\n"),
            }
        }
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

async fn table(client: &Client) -> Result<String, Failure> {
    let webhooks = client.webhooks().await?;
    if webhooks.is_empty() {
        return Ok("no webhooks yet; add one with `longshore webhook add URL --slack`\n".to_owned());
    }
    let mut table = Table::new(["id", "host", "events", "tenant", "last delivery"]);
    for webhook in webhooks {
        // The rest of a chat's URL is a secret.
        let host = Url::parse(&webhook.url).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default();
        let last = client.last_delivery(&webhook.id).await?.map_or_default(result);
        let events = events_of(&webhook);
        table.row(
            [webhook.id, host, events, webhook.tenant.unwrap_or_else(|| "all".to_owned()), last]
                .map(|cell| printable(&cell)),
        );
    }
    Ok(table.render())
}

fn events_of(webhook: &Webhook) -> String {
    webhook
        .events
        .iter()
        .map(|event| json!(event).as_str().unwrap_or_default().to_owned())
        .collect::<Vec<_>>()
        .join(", ")
}

fn result(mut delivery: Delivery) -> String {
    let answer =
        delivery.tries.pop().and_then(|last| last.status.map(|status| format!("status {status}")).or(last.error));
    format!("{}: {}", local_time(delivery.at_ms), answer.as_deref().unwrap_or("not sent yet"))
}
