//! Outgoing webhooks and their deliveries.

use std::collections::BTreeSet;

use longshore_core::journal::Millis;
use longshore_protocol::{RunId, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The events to which a webhook can subscribe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum WebhookEvent {
    /// A run has finished. The event is sent again when a retry of the run finishes.
    #[serde(rename = "run.settled")]
    RunSettled,
    /// A step has finished, or was skipped or cancelled.
    #[serde(rename = "step.settled")]
    StepSettled,
    /// A pipeline has failed on a repository's default branch, where it was not failing before.
    #[serde(rename = "branch.failed")]
    BranchFailed,
    /// A pipeline that was failing on a repository's default branch passes again.
    #[serde(rename = "branch.fixed")]
    BranchFixed,
    /// A run with rows has finished.
    #[serde(rename = "batch.settled")]
    BatchSettled,
}

/// What the body of a delivery looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WebhookFormat {
    /// A message for people, as Slack's incoming webhooks take it.
    Slack,
}

/// A receiver of events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Webhook {
    /// The webhook's id.
    pub id: String,
    /// Where the events are posted.
    pub url: String,
    /// The events to which the webhook subscribes.
    pub events: BTreeSet<WebhookEvent>,
    /// Limits the events to this tenant's runs. By default, the webhook gets the events of all tenants.
    pub tenant: Option<String>,
    /// By default, the body has the run as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<WebhookFormat>,
    /// When the webhook was added, in milliseconds since the Unix epoch.
    pub created_at_ms: Millis,
}

impl Webhook {
    /// Whether the webhook subscribes to this event for this tenant's runs.
    pub fn wants(&self, event: WebhookEvent, tenant: &str) -> bool {
        self.events.contains(&event) && self.tenant.as_ref().is_none_or(|own| own == tenant)
    }

    /// The id prefix of this webhook's deliveries, both in the delivery queue and in the delivery log.
    pub fn prefix(&self) -> String {
        format!("{}/", self.id)
    }
}

/// One event for one webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Delivery {
    /// The value of the `webhook-id` header, which is the same in every retry.
    pub id: String,
    /// What happened.
    pub event: WebhookEvent,
    /// When the event happened, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// The run. Only `branch.failed` and `branch.fixed` can lack one, if they are about a pipeline file's errors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
    /// For `step.settled`: the step.
    pub step: Option<StepName>,
    /// The delivery's state.
    pub state: DeliveryState,
    /// When the next attempt is due, if the delivery is pending.
    pub due_at_ms: Option<Millis>,
    /// The attempts to deliver the event, oldest first.
    pub tries: Vec<DeliveryTry>,
}

/// The delivery's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryState {
    /// The delivery is waiting for its next attempt.
    Pending,
    /// The receiver answered with 2xx.
    Delivered,
    /// The final attempt to deliver the event failed.
    Failed,
}

/// One request to a receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryTry {
    /// When the request began, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// How long the request took.
    pub took_ms: Millis,
    /// The status of the response, if there was one.
    pub status: Option<u16>,
    /// Why there was no response.
    pub error: Option<String>,
}

/// The body of `POST /v1/webhooks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WebhookRequest {
    /// Where the events are posted: `http://` or `https://`.
    pub url: String,
    /// The events to which the webhook subscribes. At least one is required.
    pub events: BTreeSet<WebhookEvent>,
    /// Limits the events to this tenant's runs. By default, the webhook gets the events of all tenants.
    pub tenant: Option<String>,
    /// By default, the body has the run as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<WebhookFormat>,
}

/// The response to `POST /v1/webhooks`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewWebhook {
    /// The webhook, as `GET /v1/webhooks` lists it.
    #[serde(flatten)]
    pub webhook: Webhook,
    /// The key that signs the deliveries: `whsec_` followed by base64. No other response contains it.
    pub secret: String,
}

/// The response to `GET /v1/webhooks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookList {
    /// The webhooks, sorted by id.
    pub webhooks: Vec<Webhook>,
}

/// The response to `GET /v1/webhooks/{webhook}/deliveries`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryList {
    /// The deliveries, newest first.
    pub deliveries: Vec<Delivery>,
    /// The `cursor` of the next page, if there are older deliveries.
    pub next_cursor: Option<String>,
}
