//! The OpenAPI 3.1 document, made from the [routes](crate::routes) and the types of their bodies.

use std::sync::LazyLock;

use longshore_documents::webhooks::Payload;
use longshore_wire::problem::Problem;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::route::{Content, Route, SchemaOf};
use crate::{routes, schemas};

const ABOUT: &str = "\
     Send a token as `Authorization: Bearer TOKEN`. A token sees only its own tenant's runs; other tenants' runs \
     appear not to exist. An admin reaches them with `tenant=NAME` or `tenant=*` in the query. Ignore fields that \
     you do not know. Times are milliseconds since the Unix epoch.";

/// The OpenAPI document, which is built on first use.
pub static DOCUMENT: LazyLock<Value> = LazyLock::new(document);

fn document() -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut schemas = settings.into_generator();
    let mut paths = json!({});
    let mut tags = Vec::new();
    for (topic, routes) in routes::by_topic() {
        tags.push(json!({ "name": topic }));
        for route in routes {
            paths[route.path][route.method.as_str().to_lowercase()] = operation(&route, topic, &mut schemas);
        }
    }
    let delivery = json!({
        "summary": "A run or a step has settled. Signed as the Standard Webhooks specification says",
        "requestBody": { "required": true, "content": content(Content::json::<Payload>(), &mut schemas) },
        "responses": { "2XX": { "description": "Delivered. Any other response causes a retry." } },
    });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Longshore", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        // The server URL is relative to this document, so that it works behind a proxy that adds a path prefix.
        "servers": [{ "url": "." }],
        "tags": tags,
        "paths": paths,
        "webhooks": { "settled": { "post": delivery } },
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "schemas": schemas::for_generators(schemas.take_definitions(true)),
        },
    })
}

fn operation(route: &Route, topic: &str, schemas: &mut SchemaGenerator) -> Value {
    let mut responses = json!({});
    for (status, description, body) in &route.answers {
        let response = &mut responses[status.to_string()];
        response["description"] = json!(description);
        for (media_type, schema) in body.map_or_default(|body| content(body, schemas)) {
            response["content"][media_type] = schema;
        }
    }
    responses["default"] =
        json!({ "description": "An error.", "content": content(Content::Raw(Problem::MEDIA_TYPE), schemas) });
    let mut operation = json!({
        "tags": [topic],
        "operationId": route.id,
        "summary": route.summary,
        "security": route.scopes.iter().map(|scope| json!({ "token": [scope] })).collect::<Vec<_>>(),
        "parameters": parameters(route, schemas),
        "responses": responses,
    });
    if let Some(body) = route.body {
        operation["requestBody"] = json!({ "required": true, "content": content(body, schemas) });
    }
    operation
}

fn content(content: Content, schemas: &mut SchemaGenerator) -> Map<String, Value> {
    let (media_type, described) = match content {
        Content::Json(schema) => ("application/json", json!({ "schema": schema(schemas) })),
        // Put the events' schema into `x-data`, because OpenAPI 3.1 cannot describe the items of a stream. Some tools
        // apply `schema` to each item, and others to the whole stream.
        Content::Events(schema) => ("text/event-stream", json!({ "schema": {}, "x-data": schema(schemas) })),
        Content::Bytes(media_type) => {
            let bytes = json!({ "schema": { "type": "string", "format": "binary" } });
            // Client generators drop responses with unknown media types, so a generic type is listed too.
            return [media_type, "application/octet-stream"]
                .map(|kind| (kind.to_owned(), bytes.clone()))
                .into_iter()
                .collect();
        }
        Content::Raw(Problem::MEDIA_TYPE) => {
            (Problem::MEDIA_TYPE, json!({ "schema": schemas.subschema_for::<Problem>() }))
        }
        Content::Raw("application/json") => ("application/json", json!({ "schema": { "type": "object" } })),
        Content::Raw(media_type) => (media_type, json!({ "schema": { "type": "string" } })),
    };
    [(media_type.to_owned(), described)].into_iter().collect()
}

fn parameters(route: &Route, schemas: &mut SchemaGenerator) -> Vec<Value> {
    let optional = |place, name: &str, description: &str| {
        let schema = json!({ "type": "string" });
        json!({ "name": name, "in": place, "description": description, "schema": schema })
    };
    let in_path = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut all: Vec<Value> = in_path.map(path_parameter).collect();
    all.extend(route.queries.iter().flat_map(|query| query_parameters(*query, schemas)));
    if route.path.starts_with("/v1/runs/") || route.path.starts_with("/v1/repositories") || route.id == "listRuns" {
        all.push(optional(
            "query",
            "tenant",
            "For an admin: a tenant other than the token's own, or `*` for all tenants.",
        ));
    }
    all.extend(route.headers.iter().map(|(name, description)| optional("header", name, description)));
    all
}

fn path_parameter(name: &str) -> Value {
    let schema = match name {
        "run" | "session" | "event" => json!({ "type": "string", "format": "uuid" }),
        "hash" => json!({ "type": "string", "pattern": "^[0-9a-f]{64}$", "description": "BLAKE3 of the content." }),
        _ => json!({ "type": "string", "minLength": 1 }),
    };
    json!({ "name": name, "in": "path", "required": true, "schema": schema })
}

fn query_parameters(query: SchemaOf, schemas: &mut SchemaGenerator) -> Vec<Value> {
    let object = query(schemas).to_value();
    let parameter = |(name, field): (&String, &Value)| {
        // Remove `null` from the schema of an optional parameter. A query string has no null, and omits the parameter
        // instead.
        let mut schema = field.get("anyOf").map_or(field, |choices| &choices[0]).clone();
        if let Some(first) = schema.get("type").and_then(|types| types.get(0)).cloned() {
            schema["type"] = first;
        }
        let required = object["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
        if let Some(keys) = schema.as_object_mut() {
            keys.retain(|key, value| key != "description" && (key != "default" || value.is_boolean()));
        }
        let description = field["description"].as_str().unwrap_or_default();
        json!({ "name": name, "in": "query", "required": required, "description": description, "schema": schema })
    };
    object["properties"].as_object().into_iter().flatten().map(parameter).collect()
}
