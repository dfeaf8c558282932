//! The Connect RPC protocol with JSON: one request, and one response or a stream of responses
//! (<https://connectrpc.com/docs/protocol>).

use std::convert::Infallible;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use futures_util::{Stream, StreamExt as _, stream};
use longshore_http::body_limit;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::error::Refusal;
use crate::inside::header;

const STREAM_TYPE: &str = "application/connect+json";

/// The maximum size of a request, which fits 4 MiB of input in base64 and the other fields.
const BODY_BYTES_MAX: usize = 6 << 20;

/// The interval between keep-alive messages. Proxies close connections after a minute of silence.
const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// The flag of a stream's last frame.
const END: u8 = 2;

pub(crate) struct Rpc {
    message: Bytes,
    /// How long the client waits for the response.
    pub(crate) timeout_ms: Option<u64>,
}

pub(crate) async fn read(request: Request) -> Result<Rpc, Refusal> {
    let (parts, body) = request.into_parts();
    let timeout_ms = header(&parts.headers, "connect-timeout-ms").and_then(|ms| ms.parse().ok()).filter(|ms| *ms > 0);
    let body = body_limit::whole(body, BODY_BYTES_MAX).await?;
    match header(&parts.headers, CONTENT_TYPE.as_str()).and_then(|it| it.split(';').next()) {
        Some("application/json") => Ok(Rpc { message: body, timeout_ms }),
        Some(STREAM_TYPE) if body.len() >= 5 && body[0] == 0 => Ok(Rpc { message: body.slice(5..), timeout_ms }),
        _ => Err(Refusal::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "Longshore takes calls only as JSON, without compression",
        )),
    }
}

impl Rpc {
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        crate::parse(&self.message)
    }
}

pub(crate) fn answer(message: Value) -> Response {
    Json(message).into_response()
}

/// Ends a stream when the client's timeout expires. Older SDKs rely on the server to do so.
pub(crate) fn within(
    timeout_ms: Option<u64>,
    messages: impl Stream<Item = Result<Value, Refusal>> + Send + 'static,
) -> impl Stream<Item = Result<Value, Refusal>> + Send {
    let deadline = Box::pin(sleep(timeout_ms.map_or(Duration::MAX, Duration::from_millis)));
    stream::unfold((messages.boxed(), deadline), async |(mut messages, mut deadline)| {
        let next = tokio::select! {
            biased;
            () = &mut deadline => Err(Refusal::new(StatusCode::GATEWAY_TIMEOUT, "the request has timed out")),
            next = messages.next() => next?,
        };
        Some((next, (messages, deadline)))
    })
}

/// Streams messages until they end or one fails, and sends `keep_alive` while idle. Clients look for an error only in
/// the last frame, so an error goes there even if the stream never started.
pub(crate) fn stream<S>(messages: Result<S, Refusal>, keep_alive: Value) -> Response
where
    S: Stream<Item = Result<Value, Refusal>> + Send + 'static,
{
    let messages = messages.map_or_else(|refusal| stream::iter([Err(refusal)]).boxed(), stream::StreamExt::boxed);
    let frames = stream::unfold(Some((messages, keep_alive)), async |state| {
        let (mut messages, keep_alive) = state?;
        let next = match timeout(KEEP_ALIVE, messages.next()).await {
            Err(_) => frame(0, &keep_alive),
            Ok(Some(Ok(message))) => frame(0, &message),
            Ok(Some(Err(refusal))) => return Some((frame(END, &json!({ "error": refusal.rpc() })), None)),
            Ok(None) => return Some((frame(END, &json!({})), None)),
        };
        Some((next, Some((messages, keep_alive))))
    });
    ([(CONTENT_TYPE, STREAM_TYPE)], Body::from_stream(frames.map(Ok::<_, Infallible>))).into_response()
}

fn frame(flag: u8, message: &Value) -> Bytes {
    let mut frame = vec![flag, 0, 0, 0, 0];
    serde_json::to_writer(&mut frame, message).expect("plain data");
    let length = u32::try_from(frame.len() - 5).unwrap_or(u32::MAX);
    frame[1..5].copy_from_slice(&length.to_be_bytes());
    frame.into()
}
