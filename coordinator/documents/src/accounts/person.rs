//! Users who sign in through their Git host.

use std::collections::BTreeMap;

use longshore_wire::tokens::Scope;
use serde::{Deserialize, Serialize};

/// A user of a Git host. Such users have no tenant, only rights in repositories.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Person {
    /// The user name at the Git host.
    pub login: String,
    /// The id of our OAuth application at the Git host.
    pub forge: String,
    /// The user's rights by repository id, as the Git host reported them at sign-in.
    pub rights: BTreeMap<String, Right>,
}

/// A user's access level in one repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Right {
    /// The user may view the repository and its runs.
    Read,
    /// The user may also start and cancel runs.
    Write,
}

impl Right {
    /// The scopes that this right grants on the routes of the repository and its runs.
    pub fn scopes(self) -> &'static [Scope] {
        match self {
            Self::Read => &[Scope::Read],
            Self::Write => &[Scope::Read, Scope::Submit, Scope::Cancel],
        }
    }
}
