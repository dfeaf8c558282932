//! Reads documents as they will be once the current batch is saved.

use longshore_storage::store::documents::{Collection, DocumentChanges};
use longshore_storage::store::{Store, StoreError};

/// An unreadable document counts as missing, because an error would make this coordinator stop leading.
pub(super) async fn read<'a, C: Collection<Key<'a>: Copy>>(
    store: &dyn Store,
    unsaved: &DocumentChanges,
    key: C::Key<'a>,
) -> Result<Option<C::Value>, StoreError> {
    if let Some(in_batch) = unsaved.get(&(C::KIND, C::id(key))) {
        return Ok(in_batch.as_ref().and_then(|document| serde_json::from_str(&document.json).ok()));
    }
    match store.get_for_writer::<C>(key).await {
        Err(StoreError::Unreadable { .. }) => Ok(None),
        found => found,
    }
}
