//! The blob store's client, against a coordinator and an S3 server that fail on demand.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_engine::scratch::Section;
use longshore_protocol::BlobHash;
use longshore_protocol::bucket::PROBE_CONTENT;
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::TcpListener;

use super::{BYTES_MIN, PAUSE_MAX};
use crate::config::BlobSource;
use crate::remote::Content;
use crate::remote::store::BlobStore;

const PART_BYTES: usize = 1536 * 1024;

/// What S3 does with a request.
#[derive(Clone, Copy)]
enum Fault {
    None,
    Status(StatusCode),
    /// The response breaks off after this many bytes.
    CutAfter(usize),
}

/// Both servers. S3 has the paths below `/s3`.
#[derive(Default)]
struct Servers {
    address: String,
    blob: Bytes,
    /// Whether the coordinator is of a version that signs no addresses.
    is_old: bool,
    /// What S3 does with its next requests.
    faults: VecDeque<Fault>,
    parts: BTreeMap<String, Bytes>,
    /// The method and path of each request, with `HASH` for the blob's hash.
    requests: Vec<String>,
}

type Shared = Arc<Mutex<Servers>>;

async fn serve(State(servers): State<Shared>, method: Method, uri: Uri, headers: HeaderMap, body: Bytes) -> Response {
    let mut servers = servers.lock();
    let request = format!("{method} {}", uri.path().replace(BlobHash::of(&servers.blob).as_str(), "HASH"));
    servers.requests.push(request.clone());
    let is_s3 = uri.path().starts_with("/s3");
    assert_eq!(headers.contains_key("authorization"), !is_s3, "{request}");
    let address = |name: &str| json!({"url": format!("{}/s3/{name}?X-Amz-Signature=secret", servers.address)});
    match request.as_str() {
        _ if is_s3 => servers.s3(&request, &headers, body),
        "GET /v1/blobs/HASH" => servers.blob.clone().into_response(),
        "PUT /v1/blobs/HASH" if body == servers.blob => StatusCode::CREATED.into_response(),
        _ if servers.is_old => StatusCode::NOT_FOUND.into_response(),
        "GET /v1/bucket" => Json(json!({"probe": address("probe"), "takes_uploads": true})).into_response(),
        "GET /v1/blobs/HASH/address" => Json(address("blob")).into_response(),
        "POST /v1/blobs/uploads" => {
            Json(json!({"state": "open", "upload": "u", "part_bytes": PART_BYTES})).into_response()
        }
        "POST /v1/blobs/uploads/u" => {
            assert_eq!(body, r#"{"etags":["PUT /s3/1","PUT /s3/2","PUT /s3/3"]}"#);
            Json(json!({"state": "stored"})).into_response()
        }
        "DELETE /v1/blobs/uploads/u" => StatusCode::NO_CONTENT.into_response(),
        _ => Json(address(request.strip_prefix("GET /v1/blobs/uploads/u/parts/").unwrap())).into_response(),
    }
}

impl Servers {
    fn s3(&mut self, request: &str, headers: &HeaderMap, body: Bytes) -> Response {
        let range = headers.get("range").map(|range| range.to_str().unwrap().trim_matches(|c: char| !c.is_numeric()));
        let status = if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
        let rest = self.blob.slice(range.map_or(0, |from| from.parse().unwrap())..);
        match (self.faults.pop_front().unwrap_or(Fault::None), request) {
            (Fault::Status(status), _) => status.into_response(),
            (Fault::CutAfter(bytes), _) => {
                // The pause lets the server send what it has before it closes the connection.
                let end = stream::once(tokio::task::yield_now()).map(|()| Err("cut"));
                (status, Body::from_stream(stream::iter([Ok(rest.slice(..bytes))]).chain(end))).into_response()
            }
            (Fault::None, "GET /s3/probe") => PROBE_CONTENT.into_response(),
            (Fault::None, "GET /s3/blob") => (status, rest).into_response(),
            (Fault::None, _) => {
                self.parts.insert(request.to_owned(), body);
                [("etag", request)].into_response()
            }
        }
    }
}

struct World {
    servers: Shared,
    store: BlobStore,
    blob: Bytes,
}

impl World {
    async fn with_blob_of(bytes: u64, faults: &[Fault]) -> Self {
        let mut blob = vec![0; usize::try_from(bytes).unwrap()];
        blake3::Hasher::new().finalize_xof().fill(&mut blob);
        let blob = Bytes::from(blob);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let source = BlobSource::Http { coordinator: address.clone(), token: Some("token".to_owned()) };
        let faults = faults.iter().copied().collect();
        let servers = Arc::new(Mutex::new(Servers { address, blob: blob.clone(), faults, ..Servers::default() }));
        let router = Router::new().fallback(serve).layer(axum::extract::DefaultBodyLimit::disable());
        tokio::spawn(axum::serve(listener, router.with_state(Arc::clone(&servers))).into_future());
        Self { servers, store: BlobStore::new(source, None).unwrap(), blob }
    }

    /// Downloads the blob, and returns the requests that this took.
    async fn download(&self) -> Vec<String> {
        let download = self.store.get_sized(&BlobHash::of(&self.blob), self.blob.len() as u64).await.unwrap();
        assert!(download.try_collect::<Vec<_>>().await.unwrap().concat() == self.blob);
        self.requests()
    }

    /// Uploads the blob, and returns the requests that this took.
    async fn upload(&self) -> Vec<String> {
        let mut file = Section::temporary(&std::env::temp_dir()).unwrap();
        file.append(&self.blob).unwrap();
        self.store.put(&BlobHash::of(&self.blob), &Content::File(file)).await.unwrap();
        self.requests()
    }

    fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.servers.lock().requests)
    }
}

const FROM_COORDINATOR: &str = "GET /v1/blobs/HASH";
const TO_COORDINATOR: &str = "PUT /v1/blobs/HASH";
const FROM_BUCKET: [&str; 2] = ["GET /v1/blobs/HASH/address", "GET /s3/blob"];
const FORBIDDEN: Fault = Fault::Status(StatusCode::FORBIDDEN);

#[tokio::test]
async fn p38_a_large_blob_goes_around_the_coordinator_also_if_s3_asks_to_slow_down() {
    let world = World::with_blob_of(BYTES_MIN, &[Fault::None, Fault::Status(StatusCode::SERVICE_UNAVAILABLE)]).await;
    assert_eq!(world.upload().await.last().unwrap(), "POST /v1/blobs/uploads/u");
    assert!(world.servers.lock().parts.values().cloned().collect::<Vec<_>>().concat() == world.blob);
    assert_eq!(world.download().await, FROM_BUCKET);
}

#[tokio::test]
async fn a_small_blob_takes_one_request() {
    let world = World::with_blob_of(BYTES_MIN - 1, &[]).await;
    assert_eq!([world.upload().await, world.download().await], [[TO_COORDINATOR], [FROM_COORDINATOR]]);
}

#[tokio::test]
async fn a_coordinator_that_signs_no_addresses_is_asked_once() {
    let world = World::with_blob_of(BYTES_MIN, &[]).await;
    world.servers.lock().is_old = true;
    assert_eq!(world.download().await, ["GET /v1/bucket", FROM_COORDINATOR]);
    assert_eq!(world.upload().await, [TO_COORDINATOR]);
}

#[tokio::test]
async fn p38_a_bucket_that_refuses_is_left_alone_until_a_later_probe_succeeds() {
    let world = World::with_blob_of(BYTES_MIN, &[FORBIDDEN]).await;
    assert_eq!(world.download().await, ["GET /v1/bucket", "GET /s3/probe", FROM_COORDINATOR]);
    assert!(!*world.store.refused.borrow(), "S3 has refused an address, not the worker's token");
    world.store.probe_bucket().await;
    assert_eq!([world.upload().await, world.download().await], [[TO_COORDINATOR], [FROM_COORDINATOR]]);

    tokio::time::pause();
    tokio::time::advance(PAUSE_MAX).await;
    tokio::time::resume();
    world.store.probe_bucket().await;
    assert_eq!(world.download().await[2..], FROM_BUCKET);
}

#[tokio::test]
async fn p38_a_failed_upload_is_aborted_and_goes_to_the_coordinator() {
    let world = World::with_blob_of(BYTES_MIN, &[Fault::None, Fault::None, FORBIDDEN]).await;
    let requests = world.upload().await;
    assert!(["DELETE /v1/blobs/uploads/u", TO_COORDINATOR].iter().all(|it| requests.contains(&(*it).to_owned())));
    assert_eq!(world.download().await.last().unwrap(), FROM_COORDINATOR);
}

#[tokio::test]
async fn p38_a_download_that_breaks_off_continues_from_the_bucket_or_else_from_the_coordinator() {
    let world = World::with_blob_of(BYTES_MIN, &[Fault::None, Fault::CutAfter(1000), Fault::CutAfter(77)]).await;
    assert_eq!(world.download().await[2..], FROM_BUCKET.repeat(3));
    world.servers.lock().faults = [Fault::CutAfter(1000), FORBIDDEN].into();
    assert_eq!(world.download().await[4..], [FROM_COORDINATOR]);
}
