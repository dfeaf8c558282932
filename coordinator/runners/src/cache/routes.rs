//! The two protocols of `@actions/cache`. Version 1 is a REST API. Version 2 has three Twirp calls, and uploads the
//! archive as to Azure's blob storage. Both use the same entries.

use std::ops::Range;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest as _, Path, Query, Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_RANGE, RANGE};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, patch, post, put};
use axum::{Json, Router};
use longshore_documents::repositories::CacheEntry;
use quick_xml::events::Event;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Session;
use super::error::CacheError;
use super::uploads::{Name, Part, over_limit};

const V1: &str = "_apis/artifactcache";
const V2: &str = "twirp/github.actions.results.api.v1.CacheService";

type Job = State<Arc<Session>>;
type Answer<T = Json<Value>> = Result<T, CacheError>;

pub(super) fn router(session: Arc<Session>) -> Router {
    Router::new()
        .route(&format!("/{V1}/cache"), get(find_v1))
        .route(&format!("/{V1}/caches"), post(begin_v1))
        .route(&format!("/{V1}/caches/{{id}}"), patch(upload_v1).post(finish_v1))
        .route(&format!("/{V2}/GetCacheEntryDownloadURL"), post(find_v2))
        .route(&format!("/{V2}/CreateCacheEntry"), post(begin_v2))
        .route(&format!("/{V2}/FinalizeCacheEntryUpload"), post(finish_v2))
        .route(&format!("/{V1}/blobs/{{id}}"), put(upload_v2))
        .route(&format!("/{V1}/artifacts/{{*id}}"), get(download))
        .with_state(session)
}

#[derive(Deserialize)]
struct Search {
    /// The key and the restore keys, with commas between them.
    keys: String,
    version: String,
}

/// The fields of all JSON requests.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    key: String,
    version: String,
    #[serde(alias = "restoreKeys")]
    restore_keys: Option<Vec<String>>,
    /// Protobuf's JSON has 64-bit numbers as text.
    #[serde(alias = "cacheSize", alias = "size_bytes", alias = "sizeBytes")]
    size: Value,
}

#[derive(Deserialize)]
struct BlobOperation {
    comp: Option<String>,
    blockid: Option<String>,
}

async fn find_v1(State(job): Job, Query(search): Query<Search>) -> Answer<Response> {
    let keys: Vec<_> = search.keys.split(',').collect();
    Ok(match job.entries().await?.find(&keys, &search.version).await? {
        Some(entry) => {
            Json(json!({ "cacheKey": entry.key, "archiveLocation": location(&job, &entry) })).into_response()
        }
        None => StatusCode::NO_CONTENT.into_response(),
    })
}

async fn find_v2(State(job): Job, body: Bytes) -> Answer {
    let fields = Fields::parse(&body)?;
    let keys: Vec<_> =
        [&fields.key].into_iter().chain(fields.restore_keys.iter().flatten()).map(String::as_str).collect();
    Ok(Json(match job.entries().await?.find(&keys, &fields.version).await? {
        Some(entry) => json!({ "ok": true, "matched_key": entry.key, "signed_download_url": location(&job, &entry) }),
        None => json!({ "ok": false }),
    }))
}

fn location(job: &Session, entry: &CacheEntry) -> String {
    format!("{}{V1}/artifacts/{}", job.url, entry.id)
}

async fn download(State(job): Job, Path(id): Path<String>, headers: HeaderMap) -> Answer<Response> {
    let entries = job.entries().await?;
    let entry = entries.get(&id).await?;
    let asked = byte_range(&headers, &RANGE, "bytes=").filter(|range| range.start < entry.bytes);
    let range = asked.clone().map_or(0..entry.bytes, |range| range.start..range.end.min(entry.bytes));
    let length = [(CONTENT_LENGTH, range.end - range.start)];
    let body = Body::from_stream(entries.read(&entry, range.clone()).await?);
    if asked.is_none() {
        return Ok((length, body).into_response());
    }
    let place = [(CONTENT_RANGE, format!("bytes {}-{}/{}", range.start, range.end - 1, entry.bytes))];
    Ok((StatusCode::PARTIAL_CONTENT, length, place, body).into_response())
}

/// As with the cache server of Gitea's runner, this version may replace an entry.
async fn begin_v1(State(job): Job, body: Bytes) -> Answer {
    let fields = Fields::parse(&body)?;
    let bytes_max = job.entries().await?.bytes_max().await?;
    let bytes = fields.bytes().unwrap_or_default();
    if bytes > bytes_max {
        return Err(over_limit(bytes_max));
    }
    job.shared.fleet.service.blobs.check_size(bytes)?;
    Ok(Json(json!({ "cacheId": job.uploads.begin(&fields.name(), bytes_max).await? })))
}

async fn begin_v2(State(job): Job, body: Bytes) -> Answer {
    let name = Fields::parse(&body)?.name();
    let entries = job.entries().await?;
    if entries.has(&name).await? {
        return Ok(Json(json!({ "ok": false })));
    }
    let id = job.uploads.begin(&name, entries.bytes_max().await?).await?;
    Ok(Json(json!({ "ok": true, "signed_upload_url": format!("{}{V1}/blobs/{id}", job.url) })))
}

async fn upload_v1(State(job): Job, Path(id): Path<u64>, headers: HeaderMap, body: Body) -> Answer {
    let range = byte_range(&headers, &CONTENT_RANGE, "bytes ");
    let range = range.ok_or_else(|| CacheError::refused("a part needs `Content-Range: bytes FIRST-LAST/*`"))?;
    job.uploads.add(id, Part::At(range.start), body, job.entries().await?.bytes_max().await?).await?;
    Ok(Json(json!({})))
}

async fn upload_v2(
    State(job): Job,
    Path(id): Path<u64>,
    Query(operation): Query<BlobOperation>,
    request: Request,
) -> Answer<StatusCode> {
    let bytes_max = job.entries().await?.bytes_max().await?;
    let part = match (operation.comp.as_deref(), &operation.blockid) {
        (None, _) => Part::At(0),
        (Some("block"), Some(block)) => Part::Block(block.as_bytes()),
        (Some("blocklist"), _) => {
            let list = Bytes::from_request(request, &()).await.map_err(CacheError::refused)?;
            return job.uploads.set_order(id, &block_ids(&list)?, bytes_max).await.map(|()| StatusCode::CREATED);
        }
        (Some(_), _) => return Err(CacheError::refused("`comp` must be `block` with a `blockid`, or `blocklist`")),
    };
    job.uploads.add(id, part, request.into_body(), bytes_max).await?;
    Ok(StatusCode::CREATED)
}

async fn finish_v1(State(job): Job, Path(id): Path<u64>, body: Bytes) -> Answer {
    let fields = if body.is_empty() { Fields::default() } else { Fields::parse(&body)? };
    finish(&job, id, fields.bytes()).await.map(|()| Json(json!({})))
}

async fn finish_v2(State(job): Job, body: Bytes) -> Answer {
    let fields = Fields::parse(&body)?;
    let id = fields.name().upload_id();
    finish(&job, id, fields.bytes()).await.map(|()| Json(json!({ "ok": true, "entry_id": id.to_string() })))
}

/// The step waits for this answer, so the entry is stored before the Git host has the job's result.
async fn finish(job: &Session, id: u64, declared_bytes: Option<u64>) -> Answer<()> {
    let entries = job.entries().await?;
    entries.save(job.uploads.archive(id, declared_bytes, entries.bytes_max().await?).await?).await?;
    job.uploads.discard(id).await;
    Ok(())
}

impl Fields {
    fn parse(body: &[u8]) -> Answer<Self> {
        serde_json::from_slice(body).map_err(CacheError::refused)
    }

    fn name(&self) -> Name {
        Name { key: self.key.clone(), version: self.version.clone() }
    }

    fn bytes(&self) -> Option<u64> {
        self.size.as_u64().or_else(|| self.size.as_str()?.parse().ok())
    }
}

/// Reads a header of the form `UNIT FIRST-[LAST][/SIZE]`.
fn byte_range(headers: &HeaderMap, name: &HeaderName, unit: &str) -> Option<Range<u64>> {
    let (first, last) = headers.get(name)?.to_str().ok()?.strip_prefix(unit)?.split('/').next()?.split_once('-')?;
    let end = if last.is_empty() { u64::MAX } else { last.parse::<u64>().ok()?.checked_add(1)? };
    Some(first.parse().ok()?..end).filter(|range| !range.is_empty())
}

/// Reads `<BlockList><Latest>ID</Latest>…</BlockList>`.
fn block_ids(xml: &[u8]) -> Answer<Vec<Vec<u8>>> {
    let mut reader = quick_xml::Reader::from_reader(xml);
    reader.config_mut().trim_text(true);
    let mut ids = Vec::new();
    loop {
        match reader.read_event().map_err(CacheError::refused)? {
            Event::Text(id) => ids.push(id.as_bytes().to_vec()),
            Event::Eof => return Ok(ids),
            _ => {}
        }
    }
}
