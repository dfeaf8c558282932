//! A stream from the coordinator that resumes where it broke off.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt};
use longshore_protocol::backoff::Backoff;
use reqwest::header::{ACCEPT, HeaderName, HeaderValue};
use tokio::time::timeout;

use crate::error::{ClientError, expect_success};
use crate::transport::{Request, Response, Transport};

/// The wait before the first reconnect. It doubles with each failure.
const BACKOFF_FIRST: Duration = Duration::from_millis(100);
/// The longest wait between reconnects. It is short because a person is watching the screen.
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// How long a stream can be silent before it counts as dead, even if TCP reports no error. The server sends something
/// every 15 s.
const SILENCE_MAX: Duration = Duration::from_mins(1);

/// How the bytes of a stream become items.
pub trait Format: Debug + Send {
    /// What the bytes are decoded into.
    type Item: Debug + Send;

    /// The `Accept` header of the request.
    const ACCEPT: &'static str;

    /// Starts to decode a response of this content type.
    fn start(content_type: Option<&str>) -> Self;

    /// Decodes the next bytes of the stream, which may end in the middle of an item. Returns the items that are now
    /// complete, or the reason why the bytes cannot be decoded.
    fn push(&mut self, bytes: &[u8]) -> Result<Vec<Self::Item>, String>;

    /// The `Last-Event-ID` from which a stream resumes after this item.
    fn id(item: &Self::Item) -> Option<&str>;
}

/// The result of reading from a [`ResumingStream`].
#[derive(Debug)]
pub enum Next<T> {
    /// The next decoded item.
    Item(T),
    /// The server closed the stream. This also happens when a coordinator shuts down, so the next call reconnects and
    /// resumes.
    Closed,
}

/// A stream that reconnects indefinitely once its first connection has succeeded.
pub struct ResumingStream<F: Format> {
    transport: Transport,
    path: String,
    last_id: Option<String>,
    body: Option<BoxStream<'static, Result<Bytes, String>>>,
    format: F,
    decoded: VecDeque<F::Item>,
    was_connected: bool,
    backoff: Backoff,
}

impl<F: Format> ResumingStream<F> {
    pub(crate) fn new(transport: Transport, path: String) -> Self {
        Self {
            transport,
            path,
            last_id: None,
            body: None,
            format: F::start(None),
            decoded: VecDeque::new(),
            was_connected: false,
            backoff: Backoff::new(BACKOFF_FIRST, BACKOFF_MAX),
        }
    }

    /// Starts after the item with this id.
    #[must_use]
    pub(crate) fn after(mut self, id: Option<String>) -> Self {
        self.last_id = id;
        self
    }

    /// Returns the next item. Do not retry after an error: either the first connection failed, or the server refused
    /// the request.
    pub async fn next(&mut self) -> Result<Next<F::Item>, ClientError> {
        loop {
            if let Some(item) = self.decoded.pop_front() {
                self.last_id = F::id(&item).map(str::to_owned).or(self.last_id.take());
                self.backoff.reset();
                return Ok(Next::Item(item));
            }
            let Some(body) = &mut self.body else {
                self.connect().await?;
                continue;
            };
            let piece = timeout(SILENCE_MAX, body.next()).await;
            match piece.unwrap_or_else(|_| Some(Err("it was silent for too long".to_owned()))) {
                Some(Ok(piece)) => {
                    let items = self.format.push(&piece).map_err(|reason| ClientError::BadResponse { reason })?;
                    self.decoded.extend(items);
                }
                Some(Err(reason)) => {
                    tracing::debug!(reason, "a stream was interrupted");
                    self.body = None;
                }
                None => {
                    self.body = None;
                    return Ok(Next::Closed);
                }
            }
        }
    }

    /// Whether the next item has already arrived. If so, the caller can buffer its output instead of printing at once.
    pub fn has_next(&self) -> bool {
        !self.decoded.is_empty()
    }

    async fn connect(&mut self) -> Result<(), ClientError> {
        if self.was_connected {
            // Callers cancel `next`, which must not make the pause longer.
            tokio::time::sleep(self.backoff.pause()).await;
            self.backoff.advance();
        }
        match send(&self.transport, self.request()).await {
            Ok(response) => {
                // Reset the decoder, which discards any partly received item. The server sends that item again.
                self.format = F::start(response.content_type.as_deref());
                self.was_connected = true;
                self.body = Some(response.body);
                Ok(())
            }
            Err(error) if self.was_connected && error.is_transient() => {
                tracing::debug!(%error, "cannot resume a stream yet");
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    fn request(&self) -> Request {
        let mut request = Request::get(self.path.clone()).header(ACCEPT, HeaderValue::from_static(F::ACCEPT));
        if let Some(id) = self.last_id.as_deref().and_then(|id| HeaderValue::from_str(id).ok()) {
            request = request.header(HeaderName::from_static("last-event-id"), id);
        }
        request
    }
}

async fn send(transport: &Transport, request: Request) -> Result<Response, ClientError> {
    expect_success(transport.send(request).await?).await
}
