//! Lets `object_store` send its requests with our HTTP client.

use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http_body_util::BodyExt as _;

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};

/// The connect timeout, which matches that of `object_store`'s own client.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// The read timeout. A whole download has no limit, because a layer may have gigabytes.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The read timeout for uploads. It is longer because nothing is received while sending, and is enough to send an
/// upload's parts at 1 Mbit/s.
const UPLOAD_MAX: Duration = Duration::from_mins(6);

#[derive(Clone, Debug)]
pub(super) struct Connector {
    downloads: reqwest::Client,
    uploads: reqwest::Client,
}

impl Connector {
    pub(super) fn new(tls: bool) -> io::Result<Self> {
        let client = |silence| {
            let client = if tls { longshore_protocol::http::with_tls(&[])? } else { longshore_protocol::http::plain() };
            client.connect_timeout(CONNECT_MAX).read_timeout(silence).build().map_err(io::Error::other)
        };
        Ok(Self { downloads: client(SILENCE_MAX)?, uploads: client(UPLOAD_MAX)? })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpService for Connector {
    fn call<'a: 'call, 'call>(&'a self, request: HttpRequest) -> BoxFuture<'call, Result<HttpResponse, HttpError>> {
        Box::pin(async move {
            let client = if request.body().is_empty() { &self.downloads } else { &self.uploads };
            let request = request.map(reqwest::Body::wrap).try_into().map_err(classified)?;
            let response = http::Response::from(client.execute(request).await.map_err(classified)?);
            Ok(response.map(|body| HttpResponseBody::new(body.map_err(classified))))
        })
    }
}

/// Converts an error, and sets the kind by which `object_store` decides to retry. Omits the URL, which may contain a
/// token.
fn classified(error: reqwest::Error) -> HttpError {
    let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Interrupted };
    HttpError::new(kind, error.without_url())
}
