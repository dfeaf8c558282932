//! HTTP requests that may take any time as long as they make progress. Errors name only the server: a URL's query may
//! hold a signature, and a response body may quote the request.

use std::pin::pin;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use longshore_protocol::process::{wall_ms, watch};
use reqwest::header::{CONTENT_LENGTH, HeaderName, RETRY_AFTER};
use reqwest::{Body, RequestBuilder, Response, Url};
use tokio::time::{sleep, timeout};

use super::{Content, Download, RemoteError, Upload};

/// The connect timeout. A connection within a site takes milliseconds.
pub(super) const CONNECT_MAX: Duration = Duration::from_secs(10);

/// A server that neither reads nor sends for this long is considered dead.
pub(super) const SILENCE_MAX: Duration = Duration::from_mins(1);

/// The slowest speed at which a server is assumed to store an upload after receiving its last byte. The response
/// timeout is extended accordingly.
const STORED_BYTES_PER_SECOND: u64 = 10_000_000;

/// Sends a request and returns the response, whatever its status.
pub(super) async fn send(request: RequestBuilder, content: Option<&Content>) -> Result<Response, RemoteError> {
    match content {
        Some(content) => upload(request.header(CONTENT_LENGTH, content.len()), content.chunks()).await,
        None => execute(request, &watch::Sender::new(0)).await,
    }
}

/// Sends a request with a streamed body, whose length need not be known in advance.
pub(super) async fn upload(request: RequestBuilder, bytes: Upload) -> Result<Response, RemoteError> {
    let sent = watch::Sender::new(0);
    let counter = sent.clone();
    let bytes = bytes.inspect_ok(move |piece| counter.send_modify(|sent| *sent += piece.len() as u64));
    execute(request.body(Body::wrap_stream(bytes)), &sent).await
}

/// Sends a request, and fails if it makes no progress for too long. `sent` counts the bytes of the body that have been
/// sent.
async fn execute(request: RequestBuilder, sent: &watch::Sender<u64>) -> Result<Response, RemoteError> {
    let mut sent = sent.subscribe();
    let (client, request) = request.build_split();
    let request = request.map_err(|error| RemoteError::Refused(with_causes(error)))?;
    let url = request.url().clone();
    let mut answer = pin!(client.execute(request));
    loop {
        let limit = SILENCE_MAX + Duration::from_secs(*sent.borrow() / STORED_BYTES_PER_SECOND);
        tokio::select! {
            biased;
            answer = &mut answer => return answer.map_err(|error| broken(&url, error)),
            _ = sent.changed() => {}
            () = sleep(limit) => return Err(silent(&url, limit)),
        }
    }
}

/// Turns every status but a success into an error.
pub(super) fn check(answer: Response) -> Result<Response, RemoteError> {
    if answer.status().is_success() { Ok(answer) } else { Err(failure(&answer)) }
}

/// The error for a response that is no success.
pub(super) fn failure(answer: &Response) -> RemoteError {
    let status = answer.status();
    let reason = format!("{} answers with {status}", server(answer.url()));
    match status.as_u16() {
        404 => RemoteError::Missing(reason),
        // 401 is retried too, because a token might have expired during the request.
        401 | 408 | 429 | 500 | 502..=504 => {
            let wait = header(answer, &RETRY_AFTER).and_then(|text| retry_after(text, wall_ms()));
            RemoteError::Transient { reason, wait: wait.unwrap_or_default() }
        }
        _ => RemoteError::Refused(reason),
    }
}

/// Whether the response to a HEAD request says that the blob exists.
pub(super) fn exists(answer: Response) -> Result<bool, RemoteError> {
    match check(answer) {
        Err(RemoteError::Missing(_)) => Ok(false),
        answer => answer.map(|_| true),
    }
}

/// The body of a successful response.
pub(super) fn download(answer: Response) -> Result<Download, RemoteError> {
    check(answer).map(body)
}

/// The body of a response, whatever its status.
pub(super) fn body(answer: Response) -> Download {
    let next = |mut answer: Response| async move {
        let piece = timeout(SILENCE_MAX, answer.chunk()).await.map_err(|_| silent(answer.url(), SILENCE_MAX))?;
        Ok(piece.map_err(|error| broken(answer.url(), error))?.map(|piece| (piece, answer)))
    };
    stream::try_unfold(answer, next).boxed()
}

pub(super) fn header<'a>(answer: &'a Response, name: &HeaderName) -> Option<&'a str> {
    answer.headers().get(name)?.to_str().ok()
}

/// Parses a `Retry-After` header, which holds either seconds or a date.
fn retry_after(text: &str, now_ms: u64) -> Option<Duration> {
    text.parse().ok().map(Duration::from_secs).or_else(|| {
        let at = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        Some(Duration::from_millis(u64::try_from(at.as_millisecond()).ok()?.saturating_sub(now_ms)))
    })
}

fn server(url: &Url) -> String {
    url.origin().ascii_serialization()
}

fn silent(url: &Url, limit: Duration) -> RemoteError {
    RemoteError::transient(format!("{} was silent for {} s", server(url), limit.as_secs()))
}

fn broken(url: &Url, error: reqwest::Error) -> RemoteError {
    RemoteError::transient(format!("the connection to {} failed: {}", server(url), with_causes(error)))
}

/// Joins an error with its causes: the client's own text does not say what happened.
fn with_causes(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        assert_eq!(retry_after("7", 0), Some(Duration::from_secs(7)));
        assert_eq!(retry_after("Thu, 01 Jan 1970 00:00:09 GMT", 2_000), Some(Duration::from_secs(7)));
        assert_eq!(retry_after("soon", 0), None);
    }
}
