//! The parts of a request, read as leniently as Docker reads them.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Query, State};
use axum::http::request::Parts;
use longshore_supervisor::calls::Size;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::container::Container;
use crate::error::{Error, Result};
use crate::table::Table;

pub(super) type Shared = State<Arc<Table>>;

/// The container that the path names.
pub(super) struct Named(pub(super) Arc<Container>);

/// The query string.
pub(super) struct Options(BTreeMap<String, String>);

impl FromRequestParts<Arc<Table>> for Named {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, table: &Arc<Table>) -> Result<Self> {
        let Path(name) = Path::<String>::from_request_parts(parts, table).await.map_err(Error::invalid)?;
        table.find(&name).map(Self)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Options {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self> {
        Ok(Self(Query::from_request_parts(parts, state).await.map_err(Error::invalid)?.0))
    }
}

impl Options {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|text| !text.is_empty())
    }

    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        !["", "0", "no", "false", "none"].contains(&&*self.text(name).to_lowercase())
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.text(name).parse().ok()
    }

    pub(super) fn size(&self) -> Size {
        Size { rows: self.number("h").unwrap_or(0), columns: self.number("w").unwrap_or(0) }
    }

    /// The values of each filter. Clients send them as a list, or as the keys of an object.
    pub(super) fn filters(&self, served: &[&str]) -> Result<BTreeMap<String, Vec<String>>> {
        let all: BTreeMap<String, Value> = parse(self.text("filters").as_bytes())?;
        let read = |(name, values): (String, Value)| match values {
            _ if !served.contains(&&*name) => {
                Err(Error::invalid(format!("Longshore does not serve the filter `{name}`")))
            }
            Value::Object(values) => Ok((name, values.keys().cloned().collect())),
            values => Ok((name, serde_json::from_value(values).map_err(Error::invalid)?)),
        };
        all.into_iter().map(read).collect()
    }
}

pub(super) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    serde_json::from_slice(if json.is_empty() { b"{}" } else { json }).map_err(Error::invalid)
}
