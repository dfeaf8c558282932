//! Manages the outgoing [webhooks](longshore_documents::webhooks). The driver sends their events.

use longshore_documents::random;
use longshore_documents::webhooks::{Deliveries, StoredWebhook, WEBHOOKS_MAX, Webhooks, check_url};
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::webhooks::{Delivery, DeliveryList, NewWebhook, Webhook, WebhookList, WebhookRequest};

use crate::error::ServiceError;
use crate::paging::page;
use crate::service::Service;

impl Service {
    /// Creates a webhook. Its signing secret is returned only here.
    pub async fn add_webhook(&self, request: WebhookRequest) -> Result<NewWebhook, ServiceError> {
        let WebhookRequest { url, events, tenant, format } = request;
        check_url(&url).map_err(ServiceError::BadRequest)?;
        if events.is_empty() {
            return Err(ServiceError::BadRequest("a webhook needs at least one event".to_owned()));
        }
        if self.list_webhooks().await?.webhooks.len() >= WEBHOOKS_MAX as usize {
            return Err(ServiceError::TooLarge(format!("a fleet can have at most {WEBHOOKS_MAX} webhooks")));
        }
        let webhook = Webhook { id: random::hex::<6>(), url, events, tenant, format, created_at_ms: wall_ms() };
        let stored = StoredWebhook { webhook, key: random::bytes() };
        self.save(Webhooks::put(&stored.webhook.id, &stored, None)).await?;
        Ok(NewWebhook { secret: stored.secret(), webhook: stored.webhook })
    }

    /// Lists all webhooks, without their secrets.
    pub async fn list_webhooks(&self) -> Result<WebhookList, ServiceError> {
        let stored = self.store.list::<Webhooks>("").await?;
        Ok(WebhookList { webhooks: stored.into_iter().map(|stored| stored.webhook).collect() })
    }

    /// Removes a webhook. The deliveries in its queue are no longer sent, and expire later.
    pub async fn remove_webhook(&self, id: &str) -> Result<(), ServiceError> {
        let webhook = self.webhook(id).await?;
        self.save(Webhooks::delete(&webhook.id)).await
    }

    /// Reads one page of a webhook's delivery log, newest first.
    pub async fn webhook_deliveries(
        &self,
        id: &str,
        limit: Option<u32>,
        cursor: Option<&str>,
    ) -> Result<DeliveryList, ServiceError> {
        let prefix = self.webhook(id).await?.prefix();
        let read = |limit| self.store.page::<Deliveries>(&prefix, cursor.unwrap_or_default(), limit);
        let (deliveries, next_cursor) = page(limit, read, |last: &Delivery| last.id.clone()).await?;
        Ok(DeliveryList { deliveries, next_cursor })
    }

    async fn webhook(&self, id: &str) -> Result<Webhook, ServiceError> {
        Ok(self.store.get::<Webhooks>(id).await?.ok_or(ServiceError::NotFound("webhook"))?.webhook)
    }
}
