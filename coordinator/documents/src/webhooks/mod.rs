//! Webhooks: a signed request to a receiver for each run or step that settles.
//!
//! ```text
//! writer: `settled` entry ─▶ a delivery in the webhook's queue, in the same transaction
//! sender: oldest due delivery ─▶ POST ─▶ 2xx: delivered │ else: due again later, or failed for good
//! ```
//!
//! Each event is therefore sent at least once, even after a crash. The order of events is not guaranteed.
//!
//! `model` defines the stored webhooks and deliveries, `slack` words an event for people, and `request` makes one
//! signed delivery attempt. The writer and the sender are in the crate `driver`.

mod model;
mod request;
pub mod slack;

pub use self::model::{
    Deliveries, DeliveryKey, DueDeliveries, DueDelivery, DueDeliveryKey, Payload, PipelineFile, StoredWebhook,
    WEBHOOKS_MAX, Webhooks,
};
pub use self::request::{Receiver, check_url};
