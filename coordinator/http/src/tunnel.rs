//! Proxies a request without buffering. Both bodies are streamed, and connection upgrades are supported.

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::HeaderValue;
use axum::response::{IntoResponse as _, Response};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use longshore_protocol::process::spawn;
use longshore_service::ServiceError;
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional};

use crate::error::ApiError;
use crate::forwarder::{FORWARDED, Forwarder};

impl Forwarder {
    /// Proxies a request from a standby to the leader. Unlike ordinary forwarding, this has no timeout and keeps all
    /// headers.
    pub async fn tunnel(&self, leader: &str, mut request: Request) -> Response {
        let near = hyper::upgrade::on(&mut request);
        let (mut parts, body) = request.into_parts();
        let url =
            format!("{}{}", leader.trim_end_matches('/'), parts.uri.path_and_query().map_or("/", |it| it.as_str()));
        parts.headers.insert(FORWARDED, HeaderValue::from_static("1"));
        let mut sent = self.client.request(parts.method, url).headers(parts.headers);
        if !hyper::body::Body::is_end_stream(&body) {
            sent = sent.body(reqwest::Body::wrap_stream(body.into_data_stream()));
        }
        let answer = match sent.send().await {
            Ok(answer) => answer,
            Err(error) => {
                tracing::warn!(leader, %error, "cannot pass a request on to the leader");
                return ApiError::from(ServiceError::NotLeading).into_response();
            }
        };
        let status = answer.status();
        let headers = answer.headers().clone();
        let mut response = if status == StatusCode::SWITCHING_PROTOCOLS {
            join(near, async { answer.upgrade().await.ok() });
            Response::default()
        } else {
            Response::new(Body::from_stream(answer.bytes_stream()))
        };
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        response
    }
}

/// Waits until the client's connection and the upstream connection are upgraded, and then copies bytes between them
/// until either one closes.
pub fn join<T: AsyncRead + AsyncWrite + Send + Unpin>(
    near: OnUpgrade,
    far: impl Future<Output = Option<T>> + Send + 'static,
) {
    spawn(async move {
        if let (Ok(near), Some(mut far)) = tokio::join!(near, far) {
            drop(copy_bidirectional(&mut TokioIo::new(near), &mut far).await);
        }
    });
}
