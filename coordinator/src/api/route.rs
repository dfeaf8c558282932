//! One route: its handler, who may call it, and what it takes and answers.

use std::sync::Arc;

use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodRouter, on};
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::state::ApiState;
use super::types::BODY_BYTES_MAX;
use crate::accounts::Scope;

/// Makes a schema. Only the OpenAPI document calls these, so a router costs none.
pub(super) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    /// The caller needs one of them. None: the route is open to everybody.
    pub(super) scopes: &'static [Scope],
    pub(super) handler: MethodRouter<Arc<ApiState>>,
    /// The name that generated clients give it.
    pub(super) id: &'static str,
    pub(super) summary: &'static str,
    /// Objects whose fields are the parameters of its query.
    pub(super) queries: Vec<SchemaOf>,
    /// Optional headers: name and description.
    pub(super) headers: Vec<(&'static str, &'static str)>,
    pub(super) body: Option<Content>,
    /// Of a body that is read into memory. `None`: there is none, or the handler streams it and has its own limit.
    pub(super) body_bytes_max: Option<usize>,
    /// A status may come several times, with several media types.
    pub(super) answers: Vec<(u16, &'static str, Option<Content>)>,
}

/// A body.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Json(SchemaOf),
    /// Server-sent events, each with this JSON as its data.
    Events(SchemaOf),
    /// Bytes of this media type.
    Bytes(&'static str),
    /// Text of this media type.
    Raw(&'static str),
}

impl Content {
    pub(super) fn json<T: JsonSchema>() -> Self {
        Self::Json(SchemaGenerator::subschema_for::<T>)
    }

    pub(super) fn events<T: JsonSchema>() -> Self {
        Self::Events(SchemaGenerator::subschema_for::<T>)
    }
}

impl Route {
    pub(super) fn new<T: 'static>(
        method: Method,
        path: &'static str,
        scopes: &'static [Scope],
        handler: impl Handler<T, Arc<ApiState>>,
    ) -> Self {
        let handler = on(method.clone().try_into().expect("a usual method"), handler);
        let (queries, headers, answers) = (Vec::new(), Vec::new(), Vec::new());
        Self {
            method,
            path,
            scopes,
            handler,
            id: "",
            summary: "",
            queries,
            headers,
            body: None,
            body_bytes_max: None,
            answers,
        }
    }

    pub(super) fn named(self, id: &'static str, summary: &'static str) -> Self {
        Self { id, summary, ..self }
    }

    pub(super) fn query<T: JsonSchema>(mut self) -> Self {
        self.queries.push(T::json_schema);
        self
    }

    pub(super) fn header(mut self, name: &'static str, description: &'static str) -> Self {
        self.headers.push((name, description));
        self
    }

    pub(super) fn takes(self, body: Content) -> Self {
        Self { body: Some(body), body_bytes_max: matches!(body, Content::Json(_)).then_some(BODY_BYTES_MAX), ..self }
    }

    pub(super) fn takes_at_most(self, body: Content, bytes: usize) -> Self {
        Self { body: Some(body), body_bytes_max: Some(bytes), ..self }
    }

    pub(super) fn answers(mut self, status: u16, description: &'static str, body: impl Into<Option<Content>>) -> Self {
        self.answers.push((status, description, body.into()));
        self
    }

    pub(super) fn json<T: JsonSchema>(self, status: u16, description: &'static str) -> Self {
        self.answers(status, description, Content::json::<T>())
    }
}
