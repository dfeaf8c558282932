//! `docker network`, as far as a compose project with one service needs it.

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bollard::models::NetworkCreateRequest;
use serde_json::{Map, Value, json};

use super::lists::{has_label, pattern};
use super::request::{Options, Shared};
use crate::body::{self, only, refusal};
use crate::error::{Error, Result};
use crate::networks::Network;
use crate::table::Table;

pub(super) async fn create(State(table): Shared, body: Bytes) -> Result<impl IntoResponse> {
    // Since version 1.44 of the API, duplicates are always refused.
    let wanted: NetworkCreateRequest = body::read(&body, "CheckDuplicate")?;
    let fields = json!(wanted);
    only(&fields, "Attachable ConfigFrom Driver EnableIPv4 IPAM Internal Labels Name Scope")?;
    only(&fields["ConfigFrom"], "").map_err(|_| refusal("ConfigFrom", ""))?;
    only(&fields["IPAM"], "Driver").map_err(|_| refusal("IPAM", ""))?;
    for (name, value, default) in [
        ("Driver", &fields["Driver"], json!("bridge")),
        ("Scope", &fields["Scope"], json!("local")),
        ("EnableIPv4", &fields["EnableIPv4"], json!(true)),
        ("IPAM", &fields["IPAM"]["Driver"], json!("default")),
    ] {
        if ![Value::Null, json!(""), default].contains(value) {
            return Err(refusal(name, &format!(" with the value {value}")));
        }
    }
    if wanted.name.trim().is_empty() {
        return Err(Error::invalid("a network needs a name"));
    }
    let mut network = Network::new(&wanted.name);
    network.labels = wanted.labels.unwrap_or_default();
    network.is_internal = wanted.internal == Some(true);
    network.is_attachable = wanted.attachable == Some(true);
    let created = json!({ "Id": network.id, "Warning": "" });
    table.networks.add(network).map(|()| (StatusCode::CREATED, Json(created)))
}

pub(super) async fn remove(State(table): Shared, Path(name): Path<String>) -> Result<StatusCode> {
    table.networks.remove(&name).map(|()| StatusCode::NO_CONTENT)
}

pub(super) async fn inspect(State(table): Shared, Path(name): Path<String>, options: Options) -> Result<Json<Value>> {
    if options.get("scope").is_some_and(|scope| scope != "local") {
        return Err(refusal("scope", ""));
    }
    Ok(Json(described(&table, &*table.networks.find(&name)?)))
}

pub(super) async fn list(State(table): Shared, options: Options) -> Result<Json<Vec<Value>>> {
    let mut all = table.networks.all();
    for (filter, values) in options.filters(&["driver", "id", "label", "name", "type"])? {
        let names = pattern(&if filter == "name" { values.join("|") } else { String::new() })?;
        all.retain(|network| {
            let mut values = values.iter();
            match filter.as_str() {
                "driver" => values.any(|it| it == network.driver),
                "id" => values.any(|it| network.id.starts_with(it)),
                "label" => values.all(|it| has_label(&network.labels, it)),
                "name" => names.is_match(network.name.as_str()),
                _ => values.any(|it| it == if network.is_built_in() { "builtin" } else { "custom" }),
            }
        });
    }
    Ok(Json(all.iter().map(|network| described(&table, network)).collect()))
}

fn described(table: &Table, network: &Network) -> Value {
    let mut members = table.all();
    members.retain(|it| it.program().is_ok() && it.endpoints.iter().any(|own| own.network.id == network.id));
    let members = members.iter().map(|it| (it.id.clone(), json!({ "Name": *it.name.lock(), "IPv4Address": "" })));
    json!({
        "Id": network.id,
        "Name": network.name,
        "Created": network.created,
        "Scope": "local",
        "Driver": network.driver,
        "EnableIPv6": false,
        "IPAM": { "Driver": "default", "Config": [] },
        "Internal": network.is_internal,
        "Attachable": network.is_attachable,
        "Options": {},
        "Labels": network.labels,
        "Containers": members.collect::<Map<_, _>>(),
    })
}
