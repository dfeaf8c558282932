//! Makes the leader count a client as a follower of its logs, whichever coordinator serves the client (P15).

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use longshore_driver::feed::Feed;
use longshore_driver::followers::Follower;
use longshore_http::followers::announce;
use longshore_http::forwarder::Forwarder;
use longshore_protocol::process::spawn;
use longshore_service::runs::wake::Wake;
use longshore_storage::store::log_rows::Selection;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// A keep-alive is sent after a stream has been idle for this long.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Lasts as long as a client follows some logs.
pub(super) struct Presence {
    _follower: Follower,
    _announcing: Option<AbortOnDropHandle<()>>,
}

impl Presence {
    /// With a `forwarder`, the client's `request` is repeated to the leader whenever that is another coordinator.
    pub(super) fn new(feed: &Feed, logs: &Selection, forwarder: Option<Forwarder>, request: Parts) -> Self {
        let announcing = forwarder.map(|forwarder| AbortOnDropHandle::new(spawn(announce(forwarder, request))));
        Self { _follower: feed.followers.add(logs), _announcing: announcing }
    }
}

/// Responds to a standby that announces a follower. The response has only line breaks, which show when the standby is
/// gone, and it ends when this process does.
pub(super) fn to_standby(follower: Follower, wake: Wake) -> Response {
    let line_breaks = stream::unfold((follower, wake), async |(follower, mut wake)| {
        let has_ended = timeout(KEEP_ALIVE, async { while wake.wait().await {} }).await.is_ok();
        (!has_ended).then_some((Ok::<_, Infallible>("\n"), (follower, wake)))
    });
    Body::from_stream(line_breaks).into_response()
}
