//! The operator's policy.

use longshore_protocol::policy::Policy;
use longshore_storage::store::documents::{Collection, Kind};

/// The policy, which is a single document.
pub struct CurrentPolicy;

impl Collection for CurrentPolicy {
    const KIND: Kind = Kind::Policy;
    type Value = Policy;
    type Key<'a> = ();

    fn id((): ()) -> String {
        "current".to_owned()
    }
}
