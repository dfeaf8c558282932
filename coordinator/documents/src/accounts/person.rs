//! Somebody who has signed in with their forge. They have no tenant, only rights in repositories.

use std::collections::BTreeMap;

use longshore_wire::tokens::Scope;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Person {
    pub login: String,
    /// The id of our application at their forge.
    pub forge: String,
    /// By the ids of repositories, as the forge has said when they signed in.
    pub rights: BTreeMap<String, Right>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Right {
    Read,
    Write,
}

impl Right {
    /// For the routes of its repository, and of that one's runs.
    pub fn scopes(self) -> &'static [Scope] {
        match self {
            Self::Read => &[Scope::Read],
            Self::Write => &[Scope::Read, Scope::Submit, Scope::Cancel],
        }
    }
}
