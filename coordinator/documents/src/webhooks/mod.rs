//! Webhooks: a signed request to a receiver for each run or step that settles.
//!
//! ```text
//! writer: `settled` entry ─▶ a delivery in the webhook's queue, in the same transaction
//! sender: oldest due delivery ─▶ POST ─▶ 2xx: delivered │ else: due again later, or failed for good
//! ```
//!
//! So an event is sent at least once, whatever crashes, and in no certain order.
//!
//! * [`model`]: webhooks and deliveries, as they are stored and shown;
//! * [`request`]: one try, signed as the Standard Webhooks specification says.
//!
//! The [driver](longshore_driver) has the writer and the sender.

mod model;
mod request;

pub use self::model::{DueDelivery, Payload, StoredWebhook, WEBHOOKS_MAX};
pub use self::request::{Receiver, check_url};
