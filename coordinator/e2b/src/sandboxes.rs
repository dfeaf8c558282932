//! The routes that create, list, pause, resume, fork and kill sandboxes.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use jiff::Timestamp;
use longshore_documents::sandboxes::{OnTimeout, Phase, Record, SandboxState};
use longshore_protocol::features::Egress;
use longshore_protocol::process::wall_ms;
use longshore_sandboxes::{Finish as _, Patience, Sandbox, SandboxError, Sandboxes};
use longshore_service::caller::Caller;
use longshore_supervisor::calls::{Call, Reply, Sample};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::domain::Domain;
use crate::error::Refusal;
use crate::idempotency::RequestId;
use crate::inside::header;
use crate::network::Network;
use crate::settings::{Connect, New, millis};
use crate::{parse, timestamp};

/// The version of E2B's daemon `envd` that Longshore reports. Clients enable features based on this version.
const ENVD_VERSION: &str = "0.6.4";

/// The maximum number of items on one page of a list. It also limits how many copies of a sandbox one fork request
/// creates.
const COUNT_MAX: usize = 100;

/// The metadata entry that marks a sandbox whose last pause kept only its files.
const LOST_PROCESSES: (&str, &str) = ("longshore.processes", "lost");

pub(crate) type SandboxesState = State<Arc<Sandboxes>>;
pub(crate) type By = Extension<Caller>;

/// The request body for setting a sandbox's timeout, pausing a sandbox or forking a sandbox.
#[derive(Deserialize)]
struct Options {
    timeout: Option<u32>,
    memory: Option<bool>,
    count: Option<usize>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Filter {
    metadata: Option<String>,
    state: Option<String>,
    template: Option<String>,
    started_after: Option<Timestamp>,
    order: Option<String>,
}

/// The pagination parameters of a list.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Page {
    limit: Option<usize>,
    next_token: Option<String>,
}

/// The time range of requested metrics, in seconds since the Unix epoch.
#[derive(Deserialize)]
pub(crate) struct Period {
    start: Option<u64>,
    end: Option<u64>,
}

pub(crate) async fn create(
    domain: Domain,
    State(sandboxes): SandboxesState,
    Extension(by): By,
    request_id: Option<Extension<RequestId>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(StatusCode, Json<Value>), Refusal> {
    let mut new: New = parse(&body)?;
    let template = new.template.take().unwrap_or_else(|| "base".to_owned());
    let (patience, _waiting) = Patience::of_request();
    let is_sdk = header(&headers, "user-agent").is_some_and(is_retrying_sdk);
    let mut wanted = new.wanted(if is_sdk { patience.strict() } else { patience })?;
    wanted.request_id = request_id.map(|Extension(RequestId(id))| id);
    let term = sandboxes.term().await?;
    let sandbox = if let Some(inherited) = wanted.request_id.as_deref().and_then(|id| sandboxes.inherited(id)) {
        inherited
    } else {
        let creating = Arc::clone(&sandboxes);
        term.finish(async move { creating.create(&by, &template, wanted).await }).await?
    };
    Ok((StatusCode::CREATED, Json(described(&sandboxes, &domain, &sandbox.record()))))
}

/// An older SDK would fail at a 429, even if its user has given it the time for a long pull.
fn is_retrying_sdk(user_agent: &str) -> bool {
    [("e2b-python-sdk/", [2, 68]), ("e2b-js-sdk/", [2, 62])].into_iter().any(|(name, oldest)| {
        user_agent
            .strip_prefix(name)
            .is_some_and(|it| it.split('.').map_while(|part| part.parse::<u32>().ok()).ge(oldest))
    })
}

/// Lists sandboxes, newest first unless the query has `order=asc`.
pub(crate) async fn list<const ONLY_RUNNING: bool>(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    filter: Result<Query<Filter>, QueryRejection>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Response, Refusal> {
    let Query(filter) = filter?;
    let Query(page) = page?;
    let tenant = by.own_tenant()?;
    let now = wall_ms();
    let pairs: Vec<_> =
        filter.metadata.iter().flat_map(|all| all.split('&')).filter_map(|pair| pair.split_once('=')).collect();
    let states = if ONLY_RUNNING { "running" } else { filter.state.as_deref().unwrap_or("running,paused") };
    let fits = |record: &Arc<Record>| {
        // Try decoding both once and twice, because SDKs percent-encode metadata keys and values once or twice.
        let has = |(key, value): &(&str, &str)| {
            [1, 2].iter().any(|times| record.metadata.get(&decoded(key, *times)) == Some(&decoded(value, *times)))
        };
        record.tenant == tenant
            && !record.container.equipment.is_internal()
            && state_of(record, now).is_some_and(|state| states.contains(state))
            && pairs.iter().all(has)
            && filter.template.as_ref().is_none_or(|template| *template == record.template)
            && filter
                .started_after
                .is_none_or(|after| i128::from(record.created_at_ms) >= after.as_millisecond().into())
    };
    let records = sandboxes.all().await?.into_iter().map(|sandbox| sandbox.record()).filter(fits);
    let found = records.map(|record| (record.id.clone(), record)).collect();
    Ok(page.of(found, filter.order.as_deref() == Some("asc"), |record| listed(&sandboxes, record, now)))
}

impl Page {
    /// Responds with one page of `items`. The token for the next page is the key of this page's last item.
    pub(crate) fn of<T>(
        &self,
        mut items: Vec<(String, T)>,
        is_ascending: bool,
        show: impl Fn(&T) -> Value,
    ) -> Response {
        items.sort_by(|(a, _), (b, _)| if is_ascending { a.cmp(b) } else { b.cmp(a) });
        items.retain(|(key, _)| {
            self.next_token.as_ref().is_none_or(|last| if is_ascending { key > last } else { key < last })
        });
        let (shown, rest) = items.split_at(items.len().min(self.limit.unwrap_or(COUNT_MAX).clamp(1, COUNT_MAX)));
        let next = shown.last().filter(|_| !rest.is_empty()).map(|(key, _)| [("x-next-token", key.clone())]);
        (next, Json(shown.iter().map(|(_, item)| show(item)).collect::<Vec<_>>())).into_response()
    }
}

pub(crate) async fn show(
    domain: Domain,
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
) -> Result<Json<Value>, Refusal> {
    Ok(Json(described(&sandboxes, &domain, &existing(&sandboxes, &by, &id).await?.record())))
}

/// Kills a sandbox. An ended sandbox gets 404 even after an infrastructure failure, because clients' clean-up code
/// expects no other error.
pub(crate) async fn kill(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
) -> Result<StatusCode, Refusal> {
    let sandbox = sandboxes.find_of(&by.own_tenant()?, &id).await?;
    match sandbox.term().finish(async move { sandboxes.kill(&by, &sandbox).await }).await {
        Err(error @ SandboxError::Ended(..)) => Err(Refusal::new(StatusCode::NOT_FOUND, error.to_string())),
        killed => Ok(killed.map(|()| StatusCode::NO_CONTENT)?),
    }
}

pub(crate) async fn set_timeout(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let sandbox = existing(&sandboxes, &by, &id).await?;
    let timeout_ms = millis(parse::<Options>(&body)?.timeout);
    sandbox.term().finish(async move { sandboxes.set_timeout(&sandbox, timeout_ms).await }).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn pause(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let sandbox = existing(&sandboxes, &by, &id).await?;
    let keeps_processes = parse::<Options>(&body)?.memory != Some(false);
    let is_new = sandbox.term().finish(async move { sandboxes.pause(&sandbox, keeps_processes).await }).await?;
    if is_new {
        Ok(StatusCode::NO_CONTENT)
    } else {
        Err(Refusal::new(StatusCode::CONFLICT, format!("sandbox {id} is paused already")))
    }
}

/// Connects to a sandbox, or to one of its services. The status is 201 if the sandbox had to be resumed.
pub(crate) async fn connect(
    domain: Domain,
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<(StatusCode, Json<Value>), Refusal> {
    let sandbox = sandboxes.find_target(Some(&by.own_tenant()?), &id).await?.sandbox;
    sandbox.check_exists()?;
    let (patience, _waiting) = Patience::of_request();
    let resumption = parse::<Connect>(&body)?.resumption(patience)?;
    let resuming = Arc::clone(&sandboxes);
    let resumed = Arc::clone(&sandbox);
    let was_paused = sandbox.term().finish(async move { resuming.resume(&resumed, resumption).await }).await?;
    let mut answer = described(&sandboxes, &domain, &sandbox.record());
    answer["sandboxID"] = id.into();
    Ok((if was_paused { StatusCode::CREATED } else { StatusCode::OK }, Json(answer)))
}

pub(crate) async fn set_network(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let sandbox = existing(&sandboxes, &by, &id).await?;
    let egress = parse::<Network>(&body)?.egress(None)?;
    sandbox.term().finish(async move { sandboxes.set_egress(&sandbox, egress).await }).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn fork(
    domain: Domain,
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<(StatusCode, Json<Value>), Refusal> {
    let sandbox = existing(&sandboxes, &by, &id).await?;
    let Options { timeout, count, .. } = parse(&body)?;
    let count = Some(count.unwrap_or(1)).filter(|count| (1..=COUNT_MAX).contains(count));
    let count = count.ok_or_else(|| Refusal::invalid(format!("`count` is 1 to {COUNT_MAX}")))?;
    let timeout_ms = millis(timeout);
    let (patience, _waiting) = Patience::of_request();
    let forking = Arc::clone(&sandboxes);
    let forks =
        sandbox.term().finish(async move { forking.fork(&by, &sandbox, count, timeout_ms, patience).await }).await?;
    let result = |fork: Result<Arc<Sandbox>, SandboxError>| match fork {
        Ok(sandbox) => json!({ "sandbox": described(&sandboxes, &domain, &sandbox.record()) }),
        Err(error) => json!({ "error": Refusal::from(error).json() }),
    };
    Ok((StatusCode::CREATED, Json(forks.into_iter().map(result).collect())))
}

pub(crate) async fn metrics(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
    period: Result<Query<Period>, QueryRejection>,
) -> Result<Json<Value>, Refusal> {
    let sandbox = existing(&sandboxes, &by, &id).await?;
    let Query(Period { start, end }) = period?;
    let record = sandbox.record();
    if record.phase(wall_ms()) != Phase::Running {
        return Ok(Json(json!([])));
    }
    let Reply::Usage(samples) = sandboxes.call(&sandbox.into(), &Call::Usage).await? else {
        return Err(SandboxError::unexpected().into());
    };
    let processors = cpu_count(&sandboxes, &record);
    let metric = |(before, now): (&Sample, &Sample)| {
        let cores =
            now.cpu_ms.saturating_sub(before.cpu_ms) as f64 / now.at_ms.saturating_sub(before.at_ms).max(1) as f64;
        json!({
            "timestamp": timestamp(now.at_ms),
            "timestampUnix": now.at_ms / 1000,
            "cpuCount": processors,
            "cpuUsedPct": 100.0 * cores / processors as f64,
            "memUsed": now.memory_bytes,
            "memTotal": record.container.memory_bytes,
            "memCache": 0,
            "diskUsed": now.disk_used_bytes,
            "diskTotal": now.disk_bytes,
        })
    };
    let pairs = samples.first().into_iter().chain(&samples).zip(&samples);
    let wanted = start.unwrap_or(0)..=end.unwrap_or(u64::MAX);
    Ok(Json(pairs.filter(|(_, sample)| wanted.contains(&(sample.at_ms / 1000))).map(metric).collect()))
}

/// Looks up one of the caller's sandboxes. Fails if the sandbox has ended.
pub(crate) async fn existing(sandboxes: &Sandboxes, by: &Caller, id: &str) -> Result<Arc<Sandbox>, Refusal> {
    let sandbox = sandboxes.find_of(&by.own_tenant()?, id).await?;
    sandbox.check_exists()?;
    Ok(sandbox)
}

fn state_of(record: &Record, now: u64) -> Option<&'static str> {
    match record.phase(now) {
        Phase::Running => Some("running"),
        Phase::Paused => Some("paused"),
        Phase::Ended => None,
    }
}

/// A sandbox's JSON for lists, which leaves out its tokens.
fn listed(sandboxes: &Sandboxes, record: &Record, now: u64) -> Value {
    let mut metadata = record.metadata.clone();
    metadata.extend(record.lost_processes.then(|| (LOST_PROCESSES.0.to_owned(), LOST_PROCESSES.1.to_owned())));
    // Every state's timestamp goes into `endAt`, E2B's only field for when a sandbox will stop or has stopped.
    let end_at_ms = match record.state {
        SandboxState::Running { times_out_at_ms, .. } => times_out_at_ms,
        SandboxState::Stopped { paused_at_ms, .. } | SandboxState::Stored { paused_at_ms, .. } => paused_at_ms,
        SandboxState::Ended { ended_at_ms, .. } => ended_at_ms,
    };
    json!({
        "sandboxID": record.id,
        "templateID": record.template,
        "alias": record.template,
        "clientID": "longshore",
        "envdVersion": ENVD_VERSION,
        "state": state_of(record, now).unwrap_or("running"),
        "startedAt": timestamp(record.created_at_ms),
        "endAt": timestamp(end_at_ms),
        "cpuCount": cpu_count(sandboxes, record),
        "memoryMB": record.container.memory_bytes >> 20,
        "diskSizeMB": 0,
        "metadata": metadata,
        "pausedRetentionSeconds": record.paused_ms_max() / 1000,
        "expiresAt": (record.phase(now) == Phase::Paused).then(|| timestamp(end_at_ms + record.paused_ms_max())),
    })
}

fn described(sandboxes: &Sandboxes, domain: &Domain, record: &Record) -> Value {
    let mut all = listed(sandboxes, record, wall_ms());
    let on_timeout = if record.on_timeout == OnTimeout::End { "kill" } else { "pause" };
    all["envdAccessToken"] = record.token.as_str().into();
    all["trafficAccessToken"] = record.port_token().into();
    all["services"] = record.container.equipment.members.iter().map(|member| member.name.as_str()).collect();
    all["domain"] = domain.0.as_str().into();
    all["allowInternetAccess"] = (record.reach.egress == Some(Egress::Internet)).into();
    all["lifecycle"] = json!({ "onTimeout": on_timeout, "autoResume": record.on_timeout == OnTimeout::Doze });
    all
}

/// The number of CPUs to report for a sandbox. A sandbox without a CPU limit reports its host's CPUs, or 1 while the
/// host is unknown.
fn cpu_count(sandboxes: &Sandboxes, record: &Record) -> u64 {
    let of_host = || {
        let host = sandboxes.host(&record.place()?.worker)?;
        Some(host.capacity.millicpus?.div_ceil(1000).max(1))
    };
    record.container.processors().or_else(of_host).unwrap_or(1)
}

fn decoded(text: &str, times: usize) -> String {
    (0..times).fold(text.replace('+', " "), |text, _| percent_decode_str(&text).decode_utf8_lossy().into_owned())
}

#[cfg(test)]
mod tests;
