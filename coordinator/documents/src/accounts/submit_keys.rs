//! The idempotency keys of submitted runs.

use longshore_protocol::RunId;
use longshore_storage::store::documents::{Collection, Kind};

/// The run that was submitted with each idempotency key. The id is a hash of the tenant and the client's key.
pub struct SubmitKeys;

impl Collection for SubmitKeys {
    const KIND: Kind = Kind::SubmitKey;
    type Value = RunId;
    type Key<'a> = &'a str;

    fn id(id: &str) -> String {
        id.to_owned()
    }
}
