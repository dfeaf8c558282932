//! The requests about outgoing webhooks.

use longshore_wire::webhooks::{Delivery, DeliveryList, NewWebhook, Webhook, WebhookList, WebhookRequest};
use reqwest::Method;

use crate::api::{Client, path_segment};
use crate::error::ClientError;
use crate::transport::Request;

impl Client {
    /// Adds a webhook.
    pub async fn add_webhook(&self, webhook: &WebhookRequest) -> Result<NewWebhook, ClientError> {
        self.fetch(Request::post("/v1/webhooks").json(webhook)).await
    }

    /// Lists the webhooks.
    pub async fn webhooks(&self) -> Result<Vec<Webhook>, ClientError> {
        self.get("/v1/webhooks".to_owned()).await.map(|WebhookList { webhooks }| webhooks)
    }

    /// A webhook's newest delivery.
    pub async fn last_delivery(&self, id: &str) -> Result<Option<Delivery>, ClientError> {
        let mut list: DeliveryList = self.get(format!("/v1/webhooks/{}/deliveries?limit=1", path_segment(id)?)).await?;
        Ok(list.deliveries.pop())
    }

    /// Removes a webhook.
    pub async fn remove_webhook(&self, id: &str) -> Result<(), ClientError> {
        self.send(Request::new(Method::DELETE, format!("/v1/webhooks/{}", path_segment(id)?))).await.map(drop)
    }
}
