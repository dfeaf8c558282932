//! Lists the repositories of an organisation.

use longshore_wire::repositories::{Access, ForgeKind};

use super::budget::Budgets;
use super::connection::Connection;
use super::error::ForgeError;
use super::hosts::detect_kind;
use super::location::Expected;
use crate::git::Address;

/// The clone URLs of the repositories at `https://HOST/ORGANISATION` that are not archived. The error is a message for
/// the operator.
pub async fn repositories_of(url: &str, kind: Option<ForgeKind>, access: Access) -> Result<Vec<String>, String> {
    let url = url.trim_end_matches('/');
    let address = Address::parse(&format!("{url}/any"))?;
    let kind = match kind {
        Some(kind) => kind,
        None => detect_kind(&address, &access).await.map_err(|error| error.to_string())?,
    };
    let forge = Connection::new(address, kind, access, Expected::Any, &Budgets::default())?.forge;
    let forge = forge.ok_or("it needs a token, and an address like https://HOST/ORGANISATION")?;
    match forge.host.repositories_of(&forge, url.rsplit('/').next().unwrap_or_default()).await {
        Ok(all) => Ok(all.iter().filter(|it| !it.archived).map(|it| format!("{url}/{}.git", it.name)).collect()),
        Err(ForgeError::NotFound) => {
            Err("the Git host has no such organisation, or hides it from the token".to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}
