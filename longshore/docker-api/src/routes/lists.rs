//! Selects containers by filters.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use bollard::models::ContainerSummary;
use futures_util::future::join_all;
use longshore_supervisor::calls::{FileAction, Reply};
use regex_automata::meta::Regex;
use regex_automata::util::syntax;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::archives::on;
use super::describe::{status, summary};
use super::request::{Options, Shared};
use crate::container::Container;
use crate::error::{Error, Result};
use crate::health;
use crate::table::Table;

/// A container whose memory the fleet has taken must start again to be measured. A prune must not wait for room.
const MEASURE_MAX: Duration = Duration::from_secs(10);

const FILTERS: [&str; 8] = ["ancestor", "exited", "health", "id", "label", "name", "network", "status"];

pub(super) async fn list(State(table): Shared, options: Options) -> Result<Json<Vec<ContainerSummary>>> {
    let limit = options.number::<isize>("limit")?.filter(|limit| *limit > 0).map(isize::unsigned_abs);
    let wants_all = options.flag("all") || limit.is_some() || options.filters(&FILTERS)?.contains_key("status");
    let found = select(&table, &options)?.into_iter().filter(|container| wants_all || container.program().is_ok());
    Ok(Json(found.take(limit.unwrap_or(usize::MAX)).map(|container| summary(&container)).collect()))
}

pub(super) async fn prune(State(table): Shared, options: Options) -> Result<Json<Value>> {
    let mut stopped = select(&table, &options)?;
    stopped.retain(|container| container.program().is_err());
    let sizes = join_all(stopped.iter().map(|container| reclaim(&table, container))).await;
    let deleted: Vec<_> = stopped.iter().zip(&sizes).filter(|(_, size)| size.is_some()).map(|(it, _)| &it.id).collect();
    Ok(Json(json!({ "ContainersDeleted": deleted, "SpaceReclaimed": sizes.iter().flatten().sum::<u64>() })))
}

/// Removes a container unless it has started meanwhile, and returns the size of its changed files. That is 0 if they
/// cannot be measured in time, or the worker is older than 0.5.0.
async fn reclaim(table: &Table, container: &Container) -> Option<u64> {
    let _turn = container.turn.lock().await;
    container.program().err()?;
    let measure = async { container.sandbox.wake().await?.call(&on("", FileAction::Measure)).await };
    let measured = timeout(MEASURE_MAX, measure).await;
    table.remove(container).await;
    Some(if let Ok(Ok(Reply::Written(bytes))) = measured { bytes } else { 0 })
}

fn select(table: &Table, options: &Options) -> Result<Vec<Arc<Container>>> {
    let mut all = table.all();
    for (filter, values) in options.filters(&FILTERS)? {
        let names = pattern(&if filter == "name" { values.join("|") } else { String::new() })?;
        all.retain(|container| {
            let config = &container.spec.config;
            let state = container.state();
            let mut values = values.iter();
            match filter.as_str() {
                "ancestor" => {
                    values.any(|it| Some(table.reference(it)) == config.image.as_ref().map(|it| table.reference(it)))
                }
                "exited" => status(&state) == "exited" && values.any(|it| it.parse() == Ok(state.exit_code)),
                "health" => values.any(|it| *it == health::status(container).to_string()),
                "network" => values.any(|it| {
                    container.endpoints.iter().any(|own| own.network.name == *it || own.network.id.starts_with(it))
                }),
                "id" => values.any(|it| container.id.starts_with(it)),
                "label" => values.all(|it| config.labels.as_ref().is_some_and(|labels| has_label(labels, it))),
                "name" => ["", "/"].iter().any(|slash| names.is_match(&format!("{slash}{}", container.name.lock()))),
                _ => values.any(|it| it == status(&state)),
            }
        });
    }
    Ok(all)
}

/// `wanted` is `KEY` or `KEY=VALUE`.
pub(super) fn has_label(labels: &HashMap<String, String>, wanted: &str) -> bool {
    match wanted.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|it| it == value),
        None => labels.contains_key(wanted),
    }
}

pub(super) fn pattern(text: &str) -> Result<Regex> {
    Regex::builder().syntax(syntax::Config::new().unicode(false).utf8(false)).build(text).map_err(Error::invalid)
}
