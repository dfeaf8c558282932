//! The parts of a request, read as leniently as Docker reads them.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Query, Request, State};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use longshore_supervisor::calls::Size;
use serde_json::Value;

use super::system::discard;
use crate::body::refusal;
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

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let parsed =
            |text: &str| text.parse().map_err(|_| Error::invalid(format!("invalid value for `{name}`: {text}")));
        self.get(name).map(parsed).transpose()
    }

    pub(super) fn size(&self) -> Result<Size> {
        Ok(Size { rows: self.number("h")?.unwrap_or(0), columns: self.number("w")?.unwrap_or(0) })
    }

    /// The values of each filter. Clients send them as a list, or as the keys of an object.
    pub(super) fn filters(&self, served: &[&str]) -> Result<BTreeMap<String, Vec<String>>> {
        let all: BTreeMap<String, Value> =
            serde_json::from_str(self.get("filters").unwrap_or("{}")).map_err(Error::invalid)?;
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

/// Refuses a request with a query parameter that is set, unless `served` has its name.
pub(super) async fn check_query(
    State(served): State<&'static str>,
    options: Options,
    request: Request,
    next: Next,
) -> Result<Response> {
    let is_create = ["/containers/create", "/networks/create"].contains(&request.uri().path());
    // dockerode repeats the body of those requests in their query. No parameter of Docker's begins with a capital.
    let is_of_body = |name: &str| is_create && name.starts_with(char::is_uppercase);
    let is_served = |name: &str| served.split(' ').any(|it| it == name) || is_of_body(name);
    let Some(other) = options.0.keys().find(|name| options.flag(name) && !is_served(name)) else {
        return Ok(next.run(request).await);
    };
    discard(request.into_body()).await;
    Err(refusal(other, ""))
}
