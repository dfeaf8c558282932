//! Templates, their builds and their tags. A snapshot is a template too. A template's id is its name.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::HOST;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::{Extension, Json};
use longshore_documents::sandboxes::StartCommand;
use longshore_http::body_limit;
use longshore_http::port::Peer;
use longshore_protocol::RunId;
use longshore_sandboxes::{
    Action, BuildOrder, BuildState, Finish as _, Instruction, Recipe, Sandboxes, Template, TemplateName,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::domain::Prefix;
use crate::error::Refusal;
use crate::network::refuse_if_set;
use crate::sandboxes::{By, Page, SandboxesState, existing};
use crate::{gzip, parse, timestamp};

/// The SDKs' default base image. Longshore uses the template `base` in its place.
const BASE_IMAGES: [&str; 2] = ["e2bdev/base", "e2bdev/base:latest"];

/// The maximum number of tags in one request.
const TAGS_MAX: usize = 100;

/// The body of any request that names a template.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Named {
    #[serde(alias = "target")]
    name: Option<String>,
    alias: Option<String>,
    tags: Option<Vec<String>>,
    cpu_count: Option<f64>,
    #[serde(rename = "memoryMB")]
    memory_mb: Option<u32>,
    /// Whether a snapshot must keep the sandbox's processes.
    memory: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Plan {
    from_image: Option<String>,
    from_template: Option<String>,
    from_image_registry: Value,
    force: Option<bool>,
    steps: Vec<Step>,
    start_cmd: Option<String>,
    ready_cmd: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Step {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    args: Vec<String>,
    files_hash: Option<String>,
    force: Option<bool>,
}

#[derive(Deserialize)]
pub(crate) struct SnapshotFilter {
    #[serde(rename = "sandboxID")]
    sandbox: Option<String>,
    name: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Offset {
    #[serde(default)]
    logs_offset: usize,
}

type BuildPath = Result<Path<(String, RunId)>, PathRejection>;

impl Named {
    fn text(&self) -> &str {
        self.name.as_deref().or(self.alias.as_deref()).unwrap_or_default()
    }

    /// Returns one `NAME:TAG` for each tag in the request.
    fn tagged(&self, name: &TemplateName) -> Result<Vec<TemplateName>, Refusal> {
        if self.tags.as_ref().is_some_and(|tags| tags.len() > TAGS_MAX) {
            return Err(Refusal::invalid(format!("a request can have at most {TAGS_MAX} tags")));
        }
        Ok(self.tags.iter().flatten().map(|tag| name.with_tag(tag)).collect::<Result<_, _>>()?)
    }
}

pub(crate) async fn announce(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    body: Bytes,
) -> Result<(StatusCode, Json<Value>), Refusal> {
    let named: Named = parse(&body)?;
    let name: TemplateName = named.text().parse()?;
    let mut names = named.tagged(&name)?;
    if (names.is_empty() || named.text().contains(':')) && !names.contains(&name) {
        names.insert(0, name.clone());
    }
    let tags: Vec<String> = names.iter().map(|it| it.tag.clone()).collect();
    let order = BuildOrder {
        replaces: None,
        names,
        memory_bytes: named.memory_mb.map(|mb| u64::from(mb) << 20),
        cpus: named.cpu_count,
    };
    let build = sandboxes.announce_build(by.own_tenant()?, order).await?;
    let name = name.name;
    let answer = json!({ "templateID": name, "buildID": build, "public": false, "names": [name], "aliases": [name], "tags": tags });
    Ok((StatusCode::ACCEPTED, Json(answer)))
}

/// Returns an upload URL for build files, with the scheme, host and prefix that the client used for this request.
pub(crate) async fn files(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Extension(Prefix(prefix)): Extension<Prefix>,
    Path((_, hash)): Path<(String, String)>,
    headers: HeaderMap,
    extensions: axum::http::Extensions,
) -> Result<(StatusCode, Json<Value>), Refusal> {
    let tenant = by.own_tenant()?;
    let present = sandboxes.build_files(&tenant, &hash).await?.is_some();
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let scheme = header("x-forwarded-proto").unwrap_or(if Peer::has_tls(&extensions) { "https" } else { "http" });
    let host = header(HOST.as_str()).unwrap_or_default();
    let outer = header("x-forwarded-prefix").unwrap_or_default();
    let url = format!("{scheme}://{host}{outer}{prefix}/uploads/{}", sandboxes.allow_upload(tenant, hash).await?);
    Ok((StatusCode::CREATED, Json(json!({ "present": present, "url": url }))))
}

pub(crate) async fn upload(
    State(sandboxes): SandboxesState,
    Path(secret): Path<String>,
    body: Body,
) -> Result<StatusCode, Refusal> {
    let tar = Body::from_stream(gzip::decoded(body, gzip::Encoding::Detect));
    sandboxes.upload(&secret, body_limit::incoming(tar)).await?;
    Ok(StatusCode::OK)
}

pub(crate) async fn start(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    path: BuildPath,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let Path((_, build)) = path?;
    let start = parse::<Plan>(&body)?;
    let tenant = by.own_tenant()?;
    refuse_if_set("fromImageRegistry", &start.from_image_registry)?;
    let mut recipe = match (start.from_template, start.from_image) {
        (None, Some(image)) if !BASE_IMAGES.contains(&image.as_str()) => Recipe { image, instructions: Vec::new() },
        (template, _) => sandboxes.recipe_of(&tenant, template.as_deref().unwrap_or("base")).await?,
    };
    for step in start.steps {
        let nonce = (start.force == Some(true) || step.force == Some(true)).then(|| build.to_string());
        recipe.instructions.push(Instruction { action: action(&sandboxes, &tenant, step).await?, nonce });
    }
    // Ignore a readiness command that only sleeps. E2B runs that command once, when it builds the template. Longshore
    // runs it whenever a sandbox starts, so the sleep would delay every sandbox.
    let only_sleeps = |text: &String| text.strip_prefix("sleep ").is_some_and(|seconds| seconds.parse::<f64>().is_ok());
    let ready = start.ready_cmd.filter(|it| !only_sleeps(it));
    let background = start.start_cmd.filter(|it| !it.is_empty()).map(|start| StartCommand { start, ready });
    let term = sandboxes.term().await?;
    term.finish(async move { sandboxes.start_build(&by, build, recipe, background).await }).await?;
    Ok(StatusCode::ACCEPTED)
}

async fn action(sandboxes: &Sandboxes, tenant: &str, step: Step) -> Result<Action, Refusal> {
    let optional = |at: usize| step.args.get(at).filter(|it| !it.is_empty()).cloned();
    let argument =
        |at: usize| optional(at).ok_or_else(|| Refusal::invalid(format!("a step {} lacks an argument", step.kind)));
    Ok(match step.kind.to_ascii_uppercase().as_str() {
        "RUN" => Action::Run { script: argument(0)?, user: optional(1) },
        "COPY" | "ADD" => {
            let files = sandboxes.build_files(tenant, step.files_hash.as_deref().unwrap_or_default()).await?;
            let files = files
                .ok_or_else(|| Refusal::invalid(format!("the files of COPY {:?} were not uploaded", step.args)))?;
            Action::Copy { files, from: argument(0)?, to: argument(1)?, owner: optional(2), mode: optional(3) }
        }
        "ENV" | "ARG" => {
            Action::Env(step.args.as_chunks().0.iter().map(|[name, value]| (name.clone(), value.clone())).collect())
        }
        "WORKDIR" => Action::Workdir(argument(0)?),
        "USER" => Action::User(argument(0)?),
        other => return Err(Refusal::invalid(format!("Longshore does not support the build step {other}"))),
    })
}

pub(crate) async fn status(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    path: BuildPath,
    offset: Result<Query<Offset>, QueryRejection>,
) -> Result<Json<Value>, Refusal> {
    let Path((name, build)) = path?;
    let Query(Offset { logs_offset }) = offset?;
    let tenant = by.own_tenant()?;
    let asking = Arc::clone(&sandboxes);
    let state = sandboxes.term().await?.finish(async move { asking.build_state(&tenant, build).await }).await?;
    let lines = sandboxes.build_log(build, logs_offset).await?.into_iter().map(|line| {
        json!({ "timestamp": timestamp(line.at_ms), "level": "info", "step": line.step, "message": String::from_utf8_lossy(&line.data.0) })
    });
    let mut answer =
        json!({ "templateID": name, "buildID": build, "logs": [], "logEntries": lines.collect::<Value>() });
    answer["status"] = match state {
        BuildState::Waiting => "waiting".into(),
        BuildState::Building => "building".into(),
        BuildState::Ready => "ready".into(),
        BuildState::Failed { step, reason } => {
            answer["reason"] = json!({ "message": reason, "step": step, "logEntries": [] });
            "error".into()
        }
    };
    Ok(Json(answer))
}

pub(crate) async fn alias(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(name): Path<String>,
) -> Result<Json<Value>, Refusal> {
    let exists = sandboxes.has_template(&by.own_tenant()?, &name).await?;
    exists
        .then(|| Json(json!({ "templateID": name.split(':').next(), "public": false })))
        .ok_or_else(|| not_found(&name))
}

pub(crate) async fn tags(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(name): Path<String>,
) -> Result<Json<Value>, Refusal> {
    let all = sandboxes.tags_of(&by.own_tenant()?, &name).await?;
    let tag =
        |it: &Template| json!({ "tag": it.name.tag, "buildID": it.run(), "createdAt": timestamp(it.created_at_ms) });
    if all.is_empty() { Err(not_found(&name)) } else { Ok(Json(all.iter().map(tag).collect())) }
}

pub(crate) async fn add_tags(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    body: Bytes,
) -> Result<(StatusCode, Json<Value>), Refusal> {
    let named: Named = parse(&body)?;
    let template =
        sandboxes.stored_template(&by.own_tenant()?, named.text()).await?.ok_or_else(|| not_found(named.text()))?;
    let tagged: Vec<Template> = named.tagged(&template.name)?.into_iter().map(|name| template.named(name)).collect();
    sandboxes.term().await?.finish(async move { sandboxes.set_templates(&tagged, [].into()).await }).await?;
    Ok((StatusCode::CREATED, Json(json!({ "tags": named.tags.unwrap_or_default(), "buildID": template.run() }))))
}

pub(crate) async fn remove_tags(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let named: Named = parse(&body)?;
    remove_some(sandboxes, by.own_tenant()?, named.text().to_owned(), Some(named.tags.unwrap_or_default())).await
}

/// Deletes a template's tag, or all its tags if the request names no tag.
pub(crate) async fn remove(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(text): Path<String>,
) -> Result<StatusCode, Refusal> {
    let (name, tag) =
        text.split_once(':').map_or((text.as_str(), None), |(name, tag)| (name, Some(vec![tag.to_owned()])));
    remove_some(sandboxes, by.own_tenant()?, name.to_owned(), tag).await
}

async fn remove_some(
    sandboxes: Arc<Sandboxes>,
    tenant: String,
    name: String,
    tags: Option<Vec<String>>,
) -> Result<StatusCode, Refusal> {
    let unknown = not_found(&name);
    let term = sandboxes.term().await?;
    let existed = term.finish(async move { sandboxes.remove_templates(&tenant, &name, tags.as_deref()).await }).await?;
    existed.then_some(StatusCode::NO_CONTENT).ok_or(unknown)
}

pub(crate) async fn snapshot(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<(StatusCode, Json<Value>), Refusal> {
    let sandbox = existing(&sandboxes, &by, &id).await?;
    let named: Named = parse(&body)?;
    if named.memory == Some(true) {
        return Err(Refusal::invalid("a snapshot keeps files but not `memory`; ask for the mode `filesystem`"));
    }
    let name = named.name.filter(|name| !name.is_empty()).map(|name| name.parse()).transpose()?;
    let template = sandbox.term().finish(async move { sandboxes.snapshot(&sandbox, name).await }).await?;
    Ok((StatusCode::CREATED, Json(as_snapshot(&template))))
}

/// Lists the tenant's snapshots, newest first.
pub(crate) async fn list_snapshots(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    filter: Result<Query<SnapshotFilter>, QueryRejection>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Response, Refusal> {
    let Query(SnapshotFilter { sandbox, name }) = filter?;
    let Query(page) = page?;
    let fits = |it: &Template| {
        it.sandbox().is_some_and(|id| sandbox.as_ref().is_none_or(|wanted| wanted == id))
            && name.as_ref().is_none_or(|wanted| *wanted == it.name.name || *wanted == it.name.to_string())
    };
    let found = sandboxes.templates_of(&by.own_tenant()?).await?.into_iter().filter(fits);
    Ok(page.of(found.map(|it| (format!("{:016x}{}", it.created_at_ms, it.name), it)).collect(), false, as_snapshot))
}

fn as_snapshot(template: &Template) -> Value {
    json!({ "snapshotID": template.name.to_string(), "names": [template.name.to_string()] })
}

fn not_found(name: &str) -> Refusal {
    Refusal::new(StatusCode::NOT_FOUND, format!("template '{name}' not found"))
}
