//! Builds a worker's requests to the coordinator's API.

use longshore_protocol::pass::PASS_HEADER;
use longshore_protocol::secret::SecretValue;
use reqwest::{Client, Method, RequestBuilder};

use super::pass::Pass;
use crate::config::Relay;

/// The coordinator's API, with the worker's credentials.
#[derive(Clone)]
pub(super) struct Api {
    pub(super) client: Client,
    pub(super) coordinator: Relay,
    pub(super) pass: Pass,
}

impl Api {
    /// A request for `/v1/PATH`, with the worker's token and pass.
    pub(super) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let Relay { url, token } = &self.coordinator;
        let mut request = self.client.request(method, format!("{}/v1/{path}", url.trim_end_matches('/')));
        if let Some(SecretValue(pass)) = self.pass.text() {
            request = request.header(PASS_HEADER, pass);
        }
        match token {
            Some(SecretValue(token)) => request.bearer_auth(token),
            None => request,
        }
    }
}
