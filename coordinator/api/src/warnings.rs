//! Warns about unknown query parameters and JSON fields. Rejecting them would break both newer and older clients.
//!
//! Each warning is sent as a `Warning` header, as in Kubernetes. The most commonly read responses also list the
//! warnings in a JSON field.

use std::sync::{Arc, OnceLock};

use axum::Json;
use axum::extract::{FromRequest, Query, Request, State};
use axum::http::header::{HeaderValue, WARNING};
use axum::middleware::Next;
use axum::response::Response;
use longshore_http::ApiError;
use longshore_service::warnings::Warnings;
use schemars::SchemaGenerator;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use crate::route::SchemaOf;

/// The maximum number and size of `Warning` headers. nginx rejects a response with more than 4 KiB of headers.
const HEADERS_MAX: usize = 5;
const HEADER_BYTES_MAX: usize = 400;

/// Unknown names are truncated to this length in warnings.
const NAME_BYTES_MAX: usize = 100;

/// The parameters that a route's query may have.
pub(crate) struct KnownParameters {
    queries: Vec<SchemaOf>,
    /// The parameter names, computed on the first request that has a query.
    names: OnceLock<Vec<String>>,
}

/// A JSON body whose unknown fields cause warnings instead of errors.
pub(crate) struct Lenient<T>(pub(crate) T);

/// A deserialized value, with a warning for each field that was ignored.
struct Skipping<T>(T, Warnings);

impl KnownParameters {
    pub(crate) fn of(queries: Vec<SchemaOf>) -> Arc<Self> {
        Arc::new(Self { queries, names: OnceLock::new() })
    }

    fn names(&self) -> &[String] {
        self.names.get_or_init(|| {
            let schemas = self.queries.iter().map(|query| query(&mut SchemaGenerator::default()).to_value());
            let own = schemas.filter_map(|schema| schema["properties"].as_object().cloned()).flatten();
            own.map(|(name, _)| name).chain(["tenant".to_owned()]).collect()
        })
    }
}

/// Middleware that attaches [`Warnings`] to a request, and adds them to the response as headers.
pub(crate) async fn collect(State(known): State<Arc<KnownParameters>>, mut request: Request, next: Next) -> Response {
    let warnings = Warnings::default();
    let pairs = Query::<Vec<(String, String)>>::try_from_uri(request.uri()).map_or_default(|query| query.0);
    for (name, _) in pairs.iter().filter(|(name, _)| !known.names().contains(name)) {
        let name = cut(name, NAME_BYTES_MAX);
        let known = known.names().join(", ");
        warnings.add(format!("the parameter `{name}` is unknown, and was ignored; this route knows {known}"));
    }
    request.extensions_mut().insert(warnings.clone());
    let mut response = next.run(request).await;
    for warning in warnings.all().iter().take(HEADERS_MAX) {
        let plain = warning.replace(|c: char| !(' '..='~').contains(&c) || matches!(c, '"' | '\\'), "?");
        let value = HeaderValue::try_from(format!("299 - \"{}\"", cut(&plain, HEADER_BYTES_MAX)));
        response.headers_mut().append(WARNING, value.expect("it is printable ASCII"));
    }
    response
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Lenient<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let warnings: Warnings = request.extensions().get().cloned().unwrap_or_default();
        let Json(Skipping(value, found)) = Json::from_request(request, state).await?;
        found.all().into_iter().for_each(|warning| warnings.add(warning));
        Ok(Self(value))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Skipping<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let found = Warnings::default();
        let value = serde_ignored::deserialize(deserializer, |path| {
            // Remove the `?` segments, which `serde_ignored` adds to the path for each `Option`.
            let path = path.to_string().replace(".?", "");
            found.add(format!("the field `{}` is unknown, and was ignored", cut(&path, NAME_BYTES_MAX)));
        })?;
        Ok(Self(value, found))
    }
}

fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
