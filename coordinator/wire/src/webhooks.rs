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
}

/// A receiver of events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Webhook {
    /// Its id.
    pub id: String,
    /// Where the events are posted.
    pub url: String,
    /// Which events it gets.
    pub events: BTreeSet<WebhookEvent>,
    /// Limits the events to this tenant's runs. By default, the webhook gets the events of all tenants.
    pub tenant: Option<String>,
    /// When it was added, in milliseconds since the Unix epoch.
    pub created_at_ms: Millis,
}

impl Webhook {
    /// Whether the webhook subscribes to this event for this tenant's runs.
    pub fn wants(&self, event: WebhookEvent, tenant: &str) -> bool {
        self.events.contains(&event) && self.tenant.as_ref().is_none_or(|own| own == tenant)
    }

    /// What the ids of its deliveries begin with, in its queue and in its log.
    pub fn prefix(&self) -> String {
        format!("{}/", self.id)
    }
}

/// One event for one webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Delivery {
    /// The header `webhook-id`, the same in every try.
    pub id: String,
    /// What happened.
    pub event: WebhookEvent,
    /// When, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// The run.
    pub run: RunId,
    /// For `step.settled`: the step.
    pub step: Option<StepName>,
    /// The delivery's state.
    pub state: DeliveryState,
    /// While it is pending: when it is tried next.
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
    /// Its last try failed.
    Failed,
}

/// One request to a receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryTry {
    /// When it began, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// How long it took.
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
    /// Which events it gets: at least one.
    pub events: BTreeSet<WebhookEvent>,
    /// Limits the events to this tenant's runs. By default, the webhook gets the events of all tenants.
    pub tenant: Option<String>,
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
    /// Sorted by id.
    pub webhooks: Vec<Webhook>,
}

/// The response to `GET /v1/webhooks/{webhook}/deliveries`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryList {
    /// Newest first.
    pub deliveries: Vec<Delivery>,
    /// If there are older ones: the `cursor` of the next page.
    pub next_cursor: Option<String>,
}
