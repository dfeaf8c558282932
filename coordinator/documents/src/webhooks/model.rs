//! Webhooks and their deliveries, as they are stored and shown.

use std::collections::BTreeMap;
use std::fmt;

use longshore_core::journal::Millis;
use longshore_core::view::{RunSummary, StepView};
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind, StringKeyed};
use longshore_wire::webhooks::{Delivery, DeliveryState, DeliveryTry, Webhook, WebhookEvent};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most webhooks that a fleet may have. Each webhook gets its own copy of an event, which is written in the
/// transaction that settles the step.
pub const WEBHOOKS_MAX: u32 = 20;

/// The backoff after each failed attempt, in seconds. The total is long enough for a receiver that is down overnight.
const BACKOFF_SECS: [u64; 8] = [1, 10, 60, 300, 1_800, 7_200, 21_600, 43_200];

/// The log of deliveries covers a week.
const KEEP_MS: Millis = 7 * 24 * 60 * 60 * 1000;

/// The outgoing webhooks, by id.
pub struct Webhooks;

impl StringKeyed for Webhooks {
    const KIND: Kind = Kind::Webhook;
    type Value = StoredWebhook;
}

/// The delivery log of each webhook, newest first. Ids start with [`Webhook::prefix`].
pub struct Deliveries;

impl Collection for Deliveries {
    const KIND: Kind = Kind::Delivery;
    type Value = Delivery;
    type Key<'a> = DeliveryKey<'a>;

    fn id(key: DeliveryKey<'_>) -> String {
        format!("{}{}", key.webhook.prefix(), key.delivery)
    }
}

/// Identifies a delivery in a webhook's log.
#[derive(Clone, Copy)]
pub struct DeliveryKey<'a> {
    webhook: &'a Webhook,
    delivery: &'a str,
}

/// The queue of each webhook, sorted by due time. Ids start with [`Webhook::prefix`].
pub struct DueDeliveries;

impl Collection for DueDeliveries {
    const KIND: Kind = Kind::DueDelivery;
    type Value = DueDelivery;
    type Key<'a> = DueDeliveryKey<'a>;

    fn id(key: DueDeliveryKey<'_>) -> String {
        format!("{}{:016x}{}", key.webhook.prefix(), key.due_at_ms, key.delivery)
    }
}

/// Identifies a delivery in a webhook's queue.
#[derive(Clone, Copy)]
pub struct DueDeliveryKey<'a> {
    webhook: &'a Webhook,
    due_at_ms: Millis,
    delivery: &'a str,
}

/// A webhook, as it is stored in the database.
#[derive(Clone, Serialize, Deserialize)]
pub struct StoredWebhook {
    /// The settings that the API shows.
    pub webhook: Webhook,
    /// The HMAC key that signs the webhook's requests.
    pub key: [u8; 32],
}

impl fmt::Debug for StoredWebhook {
    /// Shows only the id, because many webhook URLs contain a secret too.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.webhook.id)
    }
}

/// The body of a webhook's request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Payload {
    /// What happened.
    #[serde(rename = "type")]
    pub event: WebhookEvent,
    /// When the event happened, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// The state of the run when the event happened. Every event has either this field or `file`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunSummary>,
    /// The step that settled. Only `step.settled` events have this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<StepView>,
    /// For `branch.failed` and `branch.fixed`: the pipeline file, if its commit started no run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<PipelineFile>,
}

/// A pipeline file that cannot run because of an error, or that no longer has that error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PipelineFile {
    /// The file's name in `.longshore/`.
    pub name: String,
    /// The file's errors, one on each line. A repaired file has none.
    pub errors: Option<String>,
    /// The labels that a run of the file would have, such as its repository, branch and commit.
    pub labels: BTreeMap<String, String>,
}

/// A stored delivery that is waiting in a webhook's queue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DueDelivery {
    /// The delivery's entry in the log.
    pub delivery: Delivery,
    /// The [`Payload`], as it is signed and sent.
    pub body: String,
}

impl DueDelivery {
    /// The delivery of an event. `seq` tells the events of one millisecond apart.
    pub fn new(payload: &Payload, seq: u64) -> Self {
        // The entry that settles a run can cause three events.
        let suffix = match payload.event {
            WebhookEvent::RunSettled | WebhookEvent::StepSettled => "",
            WebhookEvent::BranchFailed | WebhookEvent::BranchFixed => "a",
            WebhookEvent::BatchSettled => "b",
        };
        let delivery = Delivery {
            // The bits are inverted, so that the newest delivery sorts first in the log.
            id: format!("{:016x}{:016x}{suffix}", !payload.at_ms, !seq),
            event: payload.event,
            at_ms: payload.at_ms,
            run: payload.run.as_ref().map(|run| run.run),
            step: payload.step.as_ref().map(|step| step.step.clone()),
            state: DeliveryState::Pending,
            due_at_ms: Some(payload.at_ms),
            tries: Vec::new(),
        };
        Self { delivery, body: serde_json::to_string(payload).expect("a payload has no failing serializer") }
    }

    /// Writes the delivery to a webhook's log, and also to its queue if the delivery is still pending.
    pub fn save(&self, webhook: &Webhook, changes: &mut DocumentChanges) {
        let expires = Some(self.delivery.at_ms + KEEP_MS);
        let in_log = DeliveryKey { webhook, delivery: &self.delivery.id };
        changes.extend(Deliveries::put(in_log, &self.delivery, expires));
        if let Some(in_queue) = self.in_queue(webhook) {
            changes.extend(DueDeliveries::put(in_queue, self, expires));
        }
    }

    /// Records an attempt. The delivery is then rescheduled, or leaves the queue if it succeeded or has no retries
    /// left.
    pub fn tried(mut self, tried: DeliveryTry, webhook: &Webhook, changes: &mut DocumentChanges) {
        changes.extend(self.in_queue(webhook).into_iter().flat_map(DueDeliveries::delete));
        let delivery = &mut self.delivery;
        let is_delivered = tried.status.is_some_and(|status| (200..300).contains(&status));
        (delivery.state, delivery.due_at_ms) = match BACKOFF_SECS.get(delivery.tries.len()) {
            _ if is_delivered => (DeliveryState::Delivered, None),
            Some(secs) => (DeliveryState::Pending, Some(tried.at_ms + tried.took_ms + secs * 1000)),
            None => (DeliveryState::Failed, None),
        };
        delivery.tries.push(tried);
        self.save(webhook, changes);
    }

    fn in_queue<'a>(&'a self, webhook: &'a Webhook) -> Option<DueDeliveryKey<'a>> {
        Some(DueDeliveryKey { webhook, due_at_ms: self.delivery.due_at_ms?, delivery: &self.delivery.id })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use longshore_protocol::RunId;

    #[test]
    fn a_delivery_that_always_fails_waits_longer_each_time_and_then_leaves_the_queue() {
        let webhook = Webhook {
            id: "h".into(),
            url: String::new(),
            events: [].into(),
            tenant: None,
            format: None,
            created_at_ms: 0,
        };
        let run = serde_json::from_value(serde_json::json!({
            "run": RunId::new(), "name": "p", "tenant": "t", "submitted_at_ms": 0, "cancelling": false,
            "steps_total": 1, "steps_settled": 1,
        }));
        let payload = Payload { event: WebhookEvent::RunSettled, at_ms: 0, run: run.unwrap(), step: None, file: None };
        let mut stored = DocumentChanges::new();
        let mut due_at = Vec::new();
        DueDelivery::new(&payload, 1).save(&webhook, &mut stored);
        let all = |stored: &DocumentChanges, wanted| -> Vec<String> {
            let of_kind = stored.iter().filter(|((kind, _), _)| *kind == wanted);
            of_kind.filter_map(|(_, document)| Some(document.as_ref()?.json.clone())).collect()
        };
        while let [json] = &all(&stored, Kind::DueDelivery)[..] {
            let due: DueDelivery = serde_json::from_str(json).unwrap();
            let at_ms = due.delivery.due_at_ms.unwrap();
            due_at.push(at_ms / 1000);
            due.tried(DeliveryTry { at_ms, took_ms: 0, status: Some(302), error: None }, &webhook, &mut stored);
        }
        assert_eq!(due_at, [0, 1, 11, 71, 371, 2_171, 9_371, 30_971, 74_171]);
        let logged: Delivery = serde_json::from_str(&all(&stored, Kind::Delivery)[0]).unwrap();
        assert_eq!((logged.state, logged.tries.len()), (DeliveryState::Failed, 9));
    }
}
