//! Webhook deliveries from Git hosts.

use longshore_core::journal::Millis;
use longshore_documents::repositories::note_changes;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_wire::repositories::note::Topic;

use crate::Repositories;

/// For so long a replay is named. A later one finds nothing new either.
const SEEN_MS: Millis = 7 * 24 * 60 * 60 * 1000;

/// The id by which a replay of a delivery is known, and what saves that id. The id in its headers is not signed.
pub fn seen(repository: &str, body: &[u8]) -> (String, DocumentChanges) {
    let id = format!("{repository}/{}", blake3::hash(body));
    (id.clone(), [((Kind::SeenDelivery, id), Some(Document::of(&(), Some(wall_ms() + SEEN_MS))))].into())
}

impl Repositories {
    pub async fn note(&self, repository: &str, topic: Topic, message: &str) {
        if !self.refusals.is_news(repository, topic) {
            return;
        }
        if let Err(error) = self.service.save(note_changes(topic, repository, Some(message))).await {
            tracing::debug!(%error, "cannot note a delivery that was refused");
        }
    }
}
