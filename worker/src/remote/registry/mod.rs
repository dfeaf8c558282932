//! A client for one repository of an OCI registry: the few calls of the distribution API that transfers need.

mod address;
mod auth;
mod errors;

use std::net::SocketAddr;

use bytes::Bytes;
use longshore_engine::layers::{Digest, Login, RegistryAccess};
use longshore_protocol::process::blocking;
use parking_lot::Mutex;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, LOCATION, WWW_AUTHENTICATE};
use reqwest::{Client, Method, Proxy, Response, StatusCode, Url};

pub(crate) use self::address::Address;
pub use self::address::check_registry;
use super::{Content, Download, RemoteError, http};

pub(crate) const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const BLOB_TYPE: &str = "application/octet-stream";

/// A client for one repository.
pub(crate) struct Registry {
    pub(crate) address: Address,
    client: Client,
    login: Option<Login>,
    /// The `Authorization` header from the last challenge, and whether it was requested for a push.
    authorization: Mutex<Option<(HeaderValue, bool)>>,
}

impl Registry {
    /// Creates the client without sending a request.
    pub(crate) async fn new(address: Address, access: RegistryAccess) -> Result<Self, RemoteError> {
        Self::behind(None, address, access).await
    }

    /// Like [`new`](Self::new). All requests go through `proxy`, also those for tokens and after redirects.
    pub(crate) async fn behind(
        proxy: Option<SocketAddr>,
        address: Address,
        access: RegistryAccess,
    ) -> Result<Self, RemoteError> {
        let RegistryAccess { login, authorities } = access;
        let unusable = |error: &dyn std::error::Error| RemoteError::Refused(format!("TLS for {address}: {error}"));
        // Set up TLS even for a registry that uses plain HTTP, because it may redirect to a storage server that uses
        // TLS.
        let client = match blocking(move || longshore_protocol::http::with_tls(&authorities)).await {
            Ok(client) => client,
            Err(_) if address.origin.scheme() == "http" => longshore_protocol::http::plain(),
            Err(error) => return Err(unusable(&error)),
        };
        let client = match proxy {
            Some(proxy) => client.proxy(Proxy::all(format!("http://{proxy}")).map_err(|error| unusable(&error))?),
            None if address::is_loopback(&address.origin) => client.no_proxy(),
            None => client,
        };
        let client = client.user_agent(concat!("longshore/", env!("CARGO_PKG_VERSION"))).referer(false);
        let client = client.connect_timeout(http::CONNECT_MAX).build().map_err(|error| unusable(&error))?;
        Ok(Self { address, client, login, authorization: Mutex::default() })
    }

    pub(crate) async fn has_blob(&self, digest: &Digest) -> Result<bool, RemoteError> {
        let answer = self.call(Method::HEAD, self.address.url(&format!("blobs/{digest}")), None).await?;
        // The answer to a `HEAD` has no body that could explain a refusal. The answer to the upload will have one.
        if matches!(answer.status(), StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return Ok(false);
        }
        http::exists(answer)
    }

    pub(crate) async fn get_blob(&self, digest: &Digest) -> Result<Download, RemoteError> {
        self.expect_success(Method::GET, self.address.url(&format!("blobs/{digest}")), None).await.map(http::body)
    }

    pub(crate) async fn put_blob(&self, digest: &Digest, content: &Content) -> Result<(), RemoteError> {
        let url = self.address.url("blobs/uploads/");
        let nothing = Content::Memory(Bytes::new());
        let begun = self.expect_success(Method::POST, url, Some((BLOB_TYPE, &nothing))).await?;
        let url = http::header(&begun, &LOCATION).and_then(|location| begun.url().join(location).ok());
        let mut url =
            url.ok_or_else(|| RemoteError::Refused(format!("{} names no URL for an upload", self.address)))?;
        url.query_pairs_mut().append_pair("digest", &digest.to_string());
        self.expect_success(Method::PUT, url, Some((BLOB_TYPE, content))).await.map(drop)
    }

    pub(crate) async fn get_manifest(&self, digest: &Digest) -> Result<Download, RemoteError> {
        self.expect_success(Method::GET, self.address.url(&format!("manifests/{digest}")), None).await.map(http::body)
    }

    pub(crate) async fn put_manifest(&self, tag: &str, content: &Content) -> Result<(), RemoteError> {
        let url = self.address.url(&format!("manifests/{tag}"));
        self.expect_success(Method::PUT, url, Some((MANIFEST_TYPE, content))).await.map(drop)
    }

    /// Deletes a manifest. Its blobs remain until the registry's garbage collection runs.
    pub(crate) async fn delete_manifest(&self, digest: &Digest) -> Result<(), RemoteError> {
        let url = self.address.url(&format!("manifests/{digest}"));
        http::exists(self.call(Method::DELETE, url, None).await?).map(drop)
    }

    /// Like [`call`](Self::call), but a refusal is an error with the registry's explanation.
    async fn expect_success(
        &self,
        method: Method,
        url: Url,
        body: Option<(&str, &Content)>,
    ) -> Result<Response, RemoteError> {
        let answer = self.call(method, url, body).await?;
        let authorization = self.authorization.lock().clone().map(|(value, _)| value);
        errors::check(answer, self.login.as_ref(), authorization).await
    }

    /// Sends a request, and repeats it once if the registry challenges it. Other servers get no credentials, and their
    /// challenges are not answered.
    async fn call(&self, method: Method, url: Url, body: Option<(&str, &Content)>) -> Result<Response, RemoteError> {
        let is_registry = |url: &Url| url.origin() == self.address.origin.origin();
        let send = |authorization: Option<HeaderValue>| {
            let mut request = self.client.request(method.clone(), url.clone());
            request = request.header(ACCEPT, MANIFEST_TYPE).header(ACCEPT, "*/*");
            if let Some(authorization) = authorization.filter(|_| is_registry(&url)) {
                request = request.header(AUTHORIZATION, authorization);
            }
            if let Some((media_type, _)) = body {
                request = request.header(CONTENT_TYPE, media_type);
            }
            http::send(request, body.map(|(_, content)| content))
        };
        // Count `HEAD` as part of a push, since only a push uses it. Otherwise the token would get only the `pull`
        // scope, which is all that Quay's challenge for `HEAD` names. Quay would then refuse the upload without sending
        // a new challenge.
        let is_push = matches!(method, Method::HEAD | Method::POST | Method::PUT);
        let known =
            self.authorization.lock().clone().filter(|(_, may_push)| *may_push || !is_push).map(|(known, _)| known);
        let answer = send(known).await?;
        if answer.status() != StatusCode::UNAUTHORIZED || !is_registry(answer.url()) {
            return Ok(answer);
        }
        let challenge = http::header(&answer, &WWW_AUTHENTICATE).unwrap_or_default();
        let scope = is_push.then(|| format!("repository:{}:pull,push", self.address.repository));
        let new = auth::answer(&self.client, &self.address.origin, challenge, scope.as_deref(), self.login.as_ref());
        let Some(new) = new.await? else {
            return Ok(answer);
        };
        *self.authorization.lock() = Some((new.clone(), is_push));
        send(Some(new)).await
    }
}
