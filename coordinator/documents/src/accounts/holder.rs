//! The identity behind a token.

use longshore_wire::tokens::Grant;

/// Somebody who has presented a valid token.
#[derive(Clone, Debug)]
pub struct Holder {
    /// The token's tenant and scopes.
    pub grant: Grant,
    /// The display name, for example in the audit log.
    pub name: String,
    /// The token's id, if the token was created through the API and not configured at startup.
    pub stored: Option<String>,
}
