//! The requests for repositories.

use longshore_wire::repositories::requests::{
    Approval, RemovedRepository, RepositoryList, RepositoryRequest, RepositoryView, SignInRequest, SignInSet,
    StartRequest, TriggerList,
};
use longshore_wire::repositories::trigger::Trigger;
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::api::{Client, read};
use super::error::ClientError;
use super::transport::{Payload, Request};

impl Client {
    pub(crate) async fn add_repository(&self, request: &RepositoryRequest) -> Result<RepositoryView, ClientError> {
        let added = self.exchange(Method::POST, "/v1/repositories".to_owned(), request).await;
        added.map_err(|error| error.or_too_old("repositories"))
    }

    /// For an admin, those of all tenants.
    pub(crate) async fn repositories(&self) -> Result<Vec<RepositoryView>, ClientError> {
        let listed = match self.get("/v1/repositories?tenant=*".to_owned()).await {
            Err(error) if error.is_users_fault() => self.get("/v1/repositories".to_owned()).await,
            listed => listed,
        };
        listed.map(|RepositoryList { repositories }| repositories).map_err(|error| error.or_too_old("repositories"))
    }

    pub(crate) async fn remove_repository(&self, of: &RepositoryView) -> Result<RemovedRepository, ClientError> {
        read(self.send(Request::new(Method::DELETE, path(of, ""))).await?).await
    }

    pub(crate) async fn set_sign_in(&self, of: &RepositoryView, app: &SignInRequest) -> Result<SignInSet, ClientError> {
        self.exchange(Method::PUT, path(of, "/sign-in"), app).await
    }

    /// The newest first.
    pub(crate) async fn last_events(&self, of: &RepositoryView, limit: u32) -> Result<Vec<Trigger>, ClientError> {
        self.get(format!("{}&limit={limit}", path(of, "/events"))).await.map(|TriggerList { events, .. }| events)
    }

    /// The event as it is now.
    pub(crate) async fn event(&self, of: &RepositoryView, event: &Trigger) -> Result<Trigger, ClientError> {
        self.get(path(of, &format!("/events/{}", event.id))).await
    }

    pub(crate) async fn start_event(
        &self,
        of: &RepositoryView,
        request: &StartRequest,
    ) -> Result<Trigger, ClientError> {
        self.exchange(Method::POST, path(of, "/events"), request).await
    }

    pub(crate) async fn approve(&self, of: &RepositoryView, commit: String) -> Result<Vec<Trigger>, ClientError> {
        let approved = self.exchange(Method::POST, path(of, "/approvals"), &Approval { commit }).await;
        approved.map(|TriggerList { events, .. }| events)
    }

    async fn exchange<T: DeserializeOwned>(
        &self,
        method: Method,
        path: String,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        let body = serde_json::to_vec(body).expect("texts have no failing serializers");
        read(self.send(Request::new(method, path).payload(Payload::Json(body))).await?).await
    }
}

/// It names the tenant, so that an admin reaches the repositories of all.
fn path(RepositoryView { repository, .. }: &RepositoryView, rest: &str) -> String {
    let tenant = longshore_protocol::http::percent_encoded(&repository.tenant);
    format!("/v1/repositories/{}{rest}?tenant={tenant}", repository.id)
}
