//! A client's two connections to RabbitMQ, one for publishing and one for consuming, and the tasks that use them.

use std::sync::Arc;

use lapin::uri::AMQPUri;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::declare::Declared;
use super::link::Link;
use super::publish::Publisher;

/// The connections and their background tasks. They are shared by all clones of an [`AmqpBroker`](super::AmqpBroker)
/// and by its consumers.
pub(super) struct Connections {
    /// The connection that is used only for publishing. During a memory alarm, RabbitMQ stops reading a connection that
    /// has published, and would not read its acks either (P2).
    publishing: Link,
    /// The connection for consuming and for every other request.
    pub(super) consuming: Link,
    pub(super) publisher: Publisher,
    pub(super) declared: Arc<Declared>,
    /// Stops the consumers. They stop before the links, so that they can cancel cleanly.
    pub(super) consumers_stop: CancellationToken,
    pub(super) consumers: TaskTracker,
    links_stop: CancellationToken,
    links: TaskTracker,
    /// These guards stop the background tasks if the broker client is dropped without a call to `close`.
    _guards: [DropGuard; 2],
}

impl Connections {
    /// Starts to connect in the background.
    pub(super) fn open(uri: &AMQPUri, name: &str) -> Self {
        let links_stop = CancellationToken::new();
        let consumers_stop = CancellationToken::new();
        let declared = Arc::new(Declared::default());
        let links = TaskTracker::new();
        let link = |purpose: &str| {
            let (link, keeper) = Link::new(uri.clone(), format!("{name} {purpose}"), Arc::clone(&declared));
            links.spawn(keeper.run(links_stop.clone()));
            link
        };
        let publishing = link("publishing");
        let consuming = link("consuming");
        Self {
            publisher: Publisher::new(publishing.clone()),
            publishing,
            consuming,
            declared,
            consumers: TaskTracker::new(),
            links,
            _guards: [consumers_stop.clone().drop_guard(), links_stop.clone().drop_guard()],
            consumers_stop,
            links_stop,
        }
    }

    pub(super) fn are_up(&self) -> bool {
        self.publishing.is_up() && self.consuming.is_up()
    }

    pub(super) async fn close(&self) {
        self.consumers_stop.cancel();
        self.consumers.close();
        self.consumers.wait().await;
        self.links_stop.cancel();
        self.links.close();
        self.links.wait().await;
    }
}
