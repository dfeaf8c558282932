//! One attempt to deliver an event, signed according to the Standard Webhooks specification.

use std::error::Error;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit as _, Mac as _};
use longshore_protocol::http;
use longshore_protocol::process::wall_ms;
use longshore_wire::webhooks::DeliveryTry;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Url};
use sha2::Sha256;

use super::model::{DueDelivery, StoredWebhook};

/// The timeout for a webhook request. It is short because a receiver is expected to store the event, respond at once,
/// and process the event later.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// The maximum length of a webhook's URL. Web servers commonly reject longer URLs.
const URL_BYTES_MAX: usize = 2_048;

/// Checks the URL of a new webhook.
pub fn check_url(text: &str) -> Result<(), String> {
    let url = Url::parse(text).map_err(|error| format!("`url` is not a URL: {error}"))?;
    if !matches!(url.scheme(), "http" | "https") || text.len() > URL_BYTES_MAX {
        return Err(format!("`url` must begin with http:// or https://, and have at most {URL_BYTES_MAX} bytes"));
    }
    Ok(())
}

impl StoredWebhook {
    /// The signing key in the format that Standard Webhooks libraries expect.
    pub fn secret(&self) -> String {
        format!("whsec_{}", BASE64.encode(self.key))
    }
}

/// The connection to one webhook's receiver.
pub struct Receiver<'a> {
    hook: &'a StoredWebhook,
    /// The HTTP client. If the client cannot be built, every attempt fails with that error, so that the delivery log
    /// shows it.
    client: Result<Client, String>,
}

impl<'a> Receiver<'a> {
    /// Prepares an HTTP client for the webhook's URL.
    pub fn new(hook: &'a StoredWebhook) -> Self {
        Self { hook, client: client(&hook.webhook.url).map_err(|error| http::first_cause(&*error)) }
    }

    /// Sends a delivery once, and returns the outcome.
    pub async fn post(&self, due: &DueDelivery) -> DeliveryTry {
        let at_ms = wall_ms();
        let answer = self.status(due, at_ms / 1000).await;
        let took_ms = wall_ms().saturating_sub(at_ms);
        DeliveryTry { at_ms, took_ms, status: answer.as_ref().ok().copied(), error: answer.err() }
    }

    async fn status(&self, due: &DueDelivery, secs: u64) -> Result<u16, String> {
        let id = &due.delivery.id;
        let request = self
            .client
            .clone()?
            .post(&self.hook.webhook.url)
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", secs)
            .header("webhook-signature", signature(&self.hook.key, id, secs, &due.body));
        let answer =
            request.body(due.body.clone()).send().await.map_err(|error| http::first_cause(&error.without_url()))?;
        Ok(answer.status().as_u16())
    }
}

fn client(url: &str) -> Result<Client, Box<dyn Error>> {
    Ok(http::outgoing(&Url::parse(url)?, ANSWER_MAX)?)
}

fn signature(key: &[u8], id: &str, secs: u64, body: &str) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(format!("{id}.{secs}.{body}").as_bytes());
    format!("v1,{}", BASE64.encode(mac.finalize().into_bytes()))
}
