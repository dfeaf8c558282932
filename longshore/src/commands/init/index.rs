//! Lets the steps reach the same package index as the user's shell.

use std::collections::BTreeSet;

use super::languages::Recipe;
use crate::render::screen;

/// Inside a container, an address with one of these parts does not lead to the user's machine.
const LOCAL_ADDRESSES: [&str; 4] = ["localhost", "127.0.0.1", "[::1]", "file:"];

/// What the steps need in order to download packages.
#[derive(Default)]
pub(super) struct IndexAccess {
    /// Whether the user has chosen an index. `network: internet` would refuse an index with a private address.
    pub(super) may_be_private: bool,
    /// The variables that are copied from the user's shell, with their values.
    pub(super) env: Vec<(&'static str, String)>,
    /// The variables whose values may contain a login, which must not end up in a file that is committed.
    pub(super) secrets: Vec<&'static str>,
}

impl IndexAccess {
    /// Reads the process's environment, and warns about each variable that a step cannot use.
    pub(super) fn of(recipes: &[Recipe]) -> Self {
        let mut access = Self::default();
        let names: BTreeSet<&str> = recipes.iter().flat_map(|recipe| recipe.index_variables).copied().collect();
        for name in names {
            let value = std::env::var(name).unwrap_or_default();
            if value.starts_with('/') || LOCAL_ADDRESSES.iter().any(|address| value.contains(address)) {
                screen::note(&format!(
                    "longshore: {name} is left out, because a container cannot reach this machine's loopback or files"
                ));
            } else if value.contains(['@', '?']) {
                access.secrets.push(name);
            } else if !value.is_empty() {
                access.env.push((name, value));
            }
        }
        let names_index = recipes.iter().any(|recipe| recipe.names_index);
        access.may_be_private = names_index || !access.env.is_empty() || !access.secrets.is_empty();
        access
    }
}
