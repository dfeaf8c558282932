//! The stored rules that limit secrets to some branches and tags.

use longshore_storage::store::documents::{Collection, Kind};
use longshore_wire::repositories::secret_rule::SecretRule;

/// Identifies a secret.
#[derive(Clone, Copy)]
pub struct SecretKey<'a> {
    /// The tenant that owns the secret.
    pub tenant: &'a str,
    /// The secret's name.
    pub name: &'a str,
}

/// The rule of each secret that is limited to some branches or tags. Other secrets have no document here.
pub struct SecretRules;

impl Collection for SecretRules {
    const KIND: Kind = Kind::SecretRule;
    type Value = SecretRule;
    type Key<'a> = SecretKey<'a>;

    fn id(key: SecretKey<'_>) -> String {
        blake3::keyed_hash(blake3::hash(key.tenant.as_bytes()).as_bytes(), key.name.as_bytes()).to_string()
    }
}
