//! Describes one route: its handler, its scopes, its request and its responses.

use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodRouter, on};
use longshore_wire::tokens::Scope;
use longshore_wire::transport::BODY_BYTES_MAX;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use crate::state::ApiState;

/// Builds a schema on demand, so that building the router does not have to generate any schemas.
pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    /// The caller needs one of these scopes. If the list is empty, the route is open to everybody.
    pub(crate) scopes: &'static [Scope],
    pub(crate) handler: MethodRouter<ApiState>,
    /// The OpenAPI operation id, which generated clients use as the method name.
    pub(crate) id: &'static str,
    pub(crate) summary: &'static str,
    /// The schemas whose fields are the route's query parameters.
    pub(crate) queries: Vec<SchemaOf>,
    /// Optional headers: name and description.
    pub(crate) headers: Vec<(&'static str, &'static str)>,
    pub(crate) body: Option<Content>,
    /// The size limit for a buffered body. It is `None` if there is no body, or if the handler streams the body and
    /// enforces its own limit.
    pub(crate) body_bytes_max: Option<usize>,
    /// The status, description and body of each response. A status is listed once for each of its media types.
    pub(crate) answers: Vec<(u16, &'static str, Option<Content>)>,
}

/// The type of a request or response body.
#[derive(Clone, Copy)]
pub(crate) enum Content {
    Json(SchemaOf),
    /// Server-sent events, each with this JSON as its data.
    Events(SchemaOf),
    /// Bytes of this media type.
    Bytes(&'static str),
    /// Text of this media type.
    Raw(&'static str),
}

impl Content {
    pub(crate) fn json<T: JsonSchema>() -> Self {
        Self::Json(SchemaGenerator::subschema_for::<T>)
    }

    pub(crate) fn events<T: JsonSchema>() -> Self {
        Self::Events(SchemaGenerator::subschema_for::<T>)
    }
}

impl Route {
    pub(crate) fn new<T: 'static>(
        method: Method,
        path: &'static str,
        scopes: &'static [Scope],
        handler: impl Handler<T, ApiState>,
    ) -> Self {
        let handler = on(method.clone().try_into().expect("a usual method"), handler);
        Self {
            method,
            path,
            scopes,
            handler,
            id: "",
            summary: "",
            queries: Vec::new(),
            headers: Vec::new(),
            body: None,
            body_bytes_max: None,
            answers: Vec::new(),
        }
    }

    pub(crate) fn named(self, id: &'static str, summary: &'static str) -> Self {
        Self { id, summary, ..self }
    }

    pub(crate) fn query<T: JsonSchema>(mut self) -> Self {
        self.queries.push(T::json_schema);
        self
    }

    pub(crate) fn header(mut self, name: &'static str, description: &'static str) -> Self {
        self.headers.push((name, description));
        self
    }

    pub(crate) fn takes(self, body: Content) -> Self {
        Self { body: Some(body), body_bytes_max: matches!(body, Content::Json(_)).then_some(BODY_BYTES_MAX), ..self }
    }

    pub(crate) fn takes_at_most(self, body: Content, bytes: usize) -> Self {
        Self { body: Some(body), body_bytes_max: Some(bytes), ..self }
    }

    pub(crate) fn answers(mut self, status: u16, description: &'static str, body: impl Into<Option<Content>>) -> Self {
        self.answers.push((status, description, body.into()));
        self
    }

    pub(crate) fn json<T: JsonSchema>(self, status: u16, description: &'static str) -> Self {
        self.answers(status, description, Content::json::<T>())
    }
}
