//! What a token allows.

use longshore_wire::tokens::Grant;

/// Who has shown a token.
#[derive(Clone, Debug)]
pub struct Holder {
    pub grant: Grant,
    /// For people.
    pub name: String,
    /// The token's id, if it is a stored one.
    pub stored: Option<String>,
}
