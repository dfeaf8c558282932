//! Somebody who has signed in with their forge. They have no tenant, only rights in repositories.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::scope::Scope;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Person {
    pub(crate) login: String,
    /// The id of our application at their forge.
    pub(crate) forge: String,
    /// By the ids of repositories, as the forge has said when they signed in.
    pub(crate) rights: BTreeMap<String, Right>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Right {
    Read,
    Write,
}

impl Right {
    /// For the routes of its repository, and of that one's runs.
    pub(crate) fn scopes(self) -> &'static [Scope] {
        match self {
            Self::Read => &[Scope::Read],
            Self::Write => &[Scope::Read, Scope::Submit, Scope::Cancel],
        }
    }
}
