//! A standby serves logs by itself, but the leader must know that somebody follows them, or their workers would gather
//! their output (P15). So the standby repeats each follower's request to the leader, and keeps it open.

use std::time::Duration;

use axum::body::Bytes;
use axum::http::request::Parts;

use crate::forward::until_replaced;
use crate::forwarder::Forwarder;

/// How long a standby waits before it looks for the leader again.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Keeps a follower's request open at whichever other coordinator leads, until the future is dropped. The response is
/// discarded. It has no lines, unless the leader is older than 0.5.0.
pub async fn announce(forwarder: Forwarder, request: Parts) {
    loop {
        if let Some(leader) = forwarder.service.other_leader().await
            && let Ok(mut answer) = forwarder.send(&leader, &request, Bytes::new()).await
        {
            tokio::select! {
                biased;
                () = async { while let Ok(Some(_)) = answer.chunk().await {} } => {}
                () = until_replaced(&forwarder.service, &leader) => {}
            }
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}
