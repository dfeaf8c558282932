//! Reads and changes the stored image pins of runs whose rows name their images (P24).

use std::time::Duration;

use longshore_core::journal::{ImageName, ImagePin, Input};
use longshore_protocol::{BlobHash, RunId};
use longshore_storage::store::StoreError;
use longshore_storage::store::documents::{Collection, Kind};
use tokio::time::Instant;

use super::changes::Changes;
use super::{Writer, documents};

/// How long one batch looks up pins. The rest is looked up in the next batch, because leadership expires if too much
/// time passes between transactions (P21).
const LOOKUPS_MAX: Duration = Duration::from_millis(200);

struct ImagePins;

impl Collection for ImagePins {
    const KIND: Kind = Kind::ImagePin;
    type Value = ImagePin;
    type Key<'a> = &'a (RunId, ImageName);

    fn id((run, name): Self::Key<'_>) -> String {
        let name = BlobHash::of(format!("{} {}", name.pool, name.reference).as_bytes());
        format!("{}/{name}", run.0.simple())
    }
}

impl Writer {
    /// Answers the core's requests for stored pins.
    pub(super) async fn look_up_pins(&mut self, changes: &mut Changes) -> Result<(), StoreError> {
        let began = Instant::now();
        while began.elapsed() < LOOKUPS_MAX {
            let Some(key) = self.core.pin_lookups().next().cloned() else { break };
            self.change_pins(changes).await?;
            let pin = documents::read::<ImagePins>(&*self.shared.store, &changes.batch.documents, &key).await?;
            self.apply(&Input::PinLookedUp { key, pin }, changes);
        }
        Ok(())
    }

    /// Adds the pins that the core has changed to the batch.
    pub(super) async fn change_pins(&self, changes: &mut Changes) -> Result<(), StoreError> {
        for (key, change) in std::mem::take(&mut changes.image_pins) {
            let before = documents::read::<ImagePins>(&*self.shared.store, &changes.batch.documents, &key).await?;
            let after = change.apply(before.clone());
            if after != before {
                let write = after.map_or_else(|| ImagePins::delete(&key), |pin| ImagePins::put(&key, &pin, None));
                changes.batch.documents.extend(write);
            }
        }
        Ok(())
    }
}
