//! The requests for repositories.

use longshore_wire::repositories::requests::{
    Approval, RemovedRepository, RepositoryList, RepositoryRequest, RepositoryView, SignInRequest, SignInSet,
    StartRequest, TriggerList,
};
use longshore_wire::repositories::runners::ClearedCaches;
use longshore_wire::repositories::trigger::Trigger;
use reqwest::Method;

use crate::api::Client;
use crate::error::ClientError;
use crate::transport::Request;

impl Client {
    /// Connects a repository.
    pub async fn add_repository(&self, request: &RepositoryRequest) -> Result<RepositoryView, ClientError> {
        let added = self.fetch(Request::post("/v1/repositories").json(request)).await;
        added.map_err(|error| error.or_too_old("repositories"))
    }

    /// Lists the connected repositories. An admin gets the repositories of all tenants.
    pub async fn repositories(&self) -> Result<Vec<RepositoryView>, ClientError> {
        let listed = match self.get("/v1/repositories?tenant=*".to_owned()).await {
            Err(error) if error.is_users_fault() => self.get("/v1/repositories".to_owned()).await,
            listed => listed,
        };
        listed.map(|RepositoryList { repositories }| repositories).map_err(|error| error.or_too_old("repositories"))
    }

    /// Disconnects a repository.
    pub async fn remove_repository(&self, of: &RepositoryView) -> Result<RemovedRepository, ClientError> {
        self.fetch(Request::new(Method::DELETE, path(of, ""))).await
    }

    /// Empties the warm directories and the `actions/cache` entries of a repository's jobs.
    pub async fn clear_caches(&self, of: &RepositoryView) -> Result<ClearedCaches, ClientError> {
        let cleared = self.fetch(Request::new(Method::DELETE, path(of, "/caches"))).await;
        cleared.map_err(|error| error.or_too_old("`repo clear-caches`"))
    }

    /// Sets the OAuth application with which users sign in through the repository's Git host.
    pub async fn set_sign_in(&self, of: &RepositoryView, app: &SignInRequest) -> Result<SignInSet, ClientError> {
        self.fetch(Request::new(Method::PUT, path(of, "/sign-in")).json(app)).await
    }

    /// Lists a repository's latest events, newest first.
    pub async fn last_events(&self, of: &RepositoryView, limit: u32) -> Result<Vec<Trigger>, ClientError> {
        self.get(format!("{}&limit={limit}", path(of, "/events"))).await.map(|TriggerList { events, .. }| events)
    }

    /// Fetches the current state of a repository's event.
    pub async fn event(&self, of: &RepositoryView, event: &Trigger) -> Result<Trigger, ClientError> {
        self.get(path(of, &format!("/events/{}", event.id))).await
    }

    /// Starts one of a repository's pipelines manually.
    pub async fn start_event(&self, of: &RepositoryView, request: &StartRequest) -> Result<Trigger, ClientError> {
        self.fetch(Request::post(path(of, "/events")).json(request)).await
    }

    /// Approves a pull request's commit, and returns the events that were waiting for the approval.
    pub async fn approve(&self, of: &RepositoryView, commit: String) -> Result<Vec<Trigger>, ClientError> {
        let approved = self.fetch(Request::post(path(of, "/approvals")).json(&Approval { commit })).await;
        approved.map(|TriggerList { events, .. }| events)
    }
}

/// The API path of a repository. It names the tenant, so that an admin can reach any tenant's repositories.
fn path(RepositoryView { repository, .. }: &RepositoryView, rest: &str) -> String {
    let tenant = longshore_protocol::http::percent_encoded(&repository.tenant);
    format!("/v1/repositories/{}{rest}?tenant={tenant}", repository.id)
}
