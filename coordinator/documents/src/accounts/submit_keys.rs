//! The idempotency keys of submitted runs.

use longshore_protocol::RunId;
use longshore_storage::store::documents::{Kind, StringKeyed};

/// The run that was submitted with each idempotency key. The id is a hash of the tenant and the client's key.
pub struct SubmitKeys;

impl StringKeyed for SubmitKeys {
    const KIND: Kind = Kind::SubmitKey;
    type Value = RunId;
}
