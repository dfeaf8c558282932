//! What the holder of a worker's token can do with signed addresses, and what it cannot.

use longshore_protocol::bucket::{SignedAddress, UploadRequest, UploadState, UploadedParts};
use longshore_protocol::pass::{PASS_HEADER, PassAnswer, PassRequest};
use longshore_protocol::secret::PrivateKey;
use longshore_protocol::{BlobHash, PoolName};
use longshore_tests::Fleet;
use longshore_tests::api::body_of;
use longshore_tests::pair::{CoordinatorPair, PairSettings};
use longshore_tests::postgres::Database;
use longshore_tests::s3::S3Server;
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;

const WORKER: &str = "token-of-the-operator";
const BLUE: &str = "token-of-the-tenant-blue";

const RIGHT: &str = "the right content";
const WRONG: &str = "the wrong content";

/// A coordinator with a bucket, and the tenant `blue`.
struct World {
    fleet: Fleet,
    s3: S3Server,
    http: Client,
}

impl World {
    async fn start(args: &[&str]) -> Self {
        let s3 = S3Server::start().await;
        let mut fleet = S3Server::serve(Fleet::new(), "fleet", s3.address()).coordinator_args(args).prepare();
        let tokens = fleet.dir().join("tokens");
        std::fs::write(&tokens, format!("{BLUE} blue\n")).unwrap();
        fleet.add_coordinator_args(&["--token", WORKER, "--tokens", tokens.to_str().unwrap()]);
        fleet.start_coordinator().await;
        Self { fleet, s3, http: longshore_protocol::http::plain().no_proxy().build().unwrap() }
    }

    fn request(&self, token: &str, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.fleet.url(&format!("/v1/blobs/{path}"))).bearer_auth(token)
    }

    fn begin_as(&self, token: &str, bytes: u64, made_by: Option<&str>) -> RequestBuilder {
        let request = UploadRequest { blob: hash(), bytes, made_by: made_by.map(str::to_owned) };
        self.request(token, Method::POST, "uploads").json(&request)
    }

    /// Begins an upload under the hash of [`RIGHT`]. Returns its path and the size of its parts.
    async fn begin(&self, bytes: u64, made_by: Option<&str>) -> (String, u64) {
        match json(self.begin_as(WORKER, bytes, made_by)).await {
            UploadState::Open { upload, part_bytes } => (format!("uploads/{upload}"), part_bytes),
            state => panic!("the upload is {state:?}"),
        }
    }

    async fn address(&self, path: &str) -> String {
        json::<SignedAddress>(self.request(WORKER, Method::GET, path)).await.url.0
    }

    /// Begins an upload, and sends its only part.
    async fn send(&self, content: &'static str, made_by: Option<&str>) -> Sent {
        let (upload, _) = self.begin(content.len() as u64, made_by).await;
        let address = self.address(&format!("{upload}/parts/1")).await;
        Sent { etags: vec![etag(self.http.put(&address).body(content)).await], upload, address }
    }

    async fn complete(&self, sent: &Sent) -> UploadState {
        let parts = UploadedParts { etags: sent.etags.clone() };
        json(self.request(WORKER, Method::POST, &sent.upload).json(&parts)).await
    }

    /// What a worker gets from the bucket.
    async fn stored(&self) -> String {
        body_of(self.http.get(self.address(&format!("{}/address", hash())).await)).await
    }
}

struct Sent {
    upload: String,
    address: String,
    etags: Vec<String>,
}

fn hash() -> BlobHash {
    BlobHash::of(RIGHT.as_bytes())
}

async fn json<T: DeserializeOwned>(request: RequestBuilder) -> T {
    serde_json::from_str(&body_of(request).await).unwrap()
}

async fn status(request: RequestBuilder) -> StatusCode {
    request.send().await.unwrap().status()
}

async fn etag(request: RequestBuilder) -> String {
    request.send().await.unwrap().error_for_status().unwrap().headers()["etag"].to_str().unwrap().to_owned()
}

/// How many multipart uploads the server has, and how many notes about them.
pub(super) async fn open_uploads(s3: &S3Server) -> (usize, usize) {
    let uploads = s3.request("GET", "?uploads=", "").await.matches("<UploadId>").count();
    (uploads, s3.request("GET", "?list-type=2", "").await.matches("/uploads/0").count())
}

#[tokio::test]
#[ignore = "long: starts an S3 server"]
async fn p38_an_address_allows_one_request_and_no_upload_replaces_a_blob() {
    let world = World::start(&[]).await;
    let late = world.send(WRONG, None).await;
    let http = &world.http;
    let without_query = late.address.split_once('?').unwrap().0;
    for request in [
        http.put(&late.address).body("more than the announced size"),
        http.put(&late.address).body("less"),
        http.put(late.address.replace("partNumber=1", "partNumber=2")).body(WRONG),
        http.put(late.address.replace(hash().as_str(), BlobHash::of(b"").as_str())).body(WRONG),
        http.put(without_query).body(WRONG),
        http.get(&late.address),
    ] {
        assert!(status(request).await.is_client_error());
    }
    let second_part = world.request(WORKER, Method::GET, &format!("{}/parts/2", late.upload));
    assert_eq!(status(second_part).await, StatusCode::NOT_FOUND);

    let early = world.send(RIGHT, None).await;
    assert_eq!(world.complete(&early).await, UploadState::Stored);
    assert_eq!(world.complete(&late).await, UploadState::Stored);
    for sent in [early, late] {
        assert!(!status(http.put(sent.address).body(WRONG)).await.is_success());
    }
    assert_eq!(world.stored().await, RIGHT);
    assert_eq!(open_uploads(&world.s3).await, (0, 0));

    // A tenant gets a blob that exists only by showing its content, and never uploads unchecked bytes.
    let bytes = RIGHT.len() as u64;
    assert_eq!(json::<UploadState>(world.begin_as(WORKER, bytes, Some("blue"))).await, UploadState::Declined);
    assert_eq!(json::<UploadState>(world.begin_as(BLUE, bytes, None)).await, UploadState::Declined);
    assert_eq!(status(world.request(BLUE, Method::HEAD, hash().as_str())).await, StatusCode::NOT_FOUND);
}

#[tokio::test]
#[ignore = "long: starts an S3 server"]
async fn p38_wrong_content_is_never_served_as_a_whole_and_makes_way_for_the_right_one() {
    let world = World::start(&[]).await;
    let path = hash().to_string();
    let store_wrong_content = async |made_by| {
        assert_eq!(world.complete(&world.send(WRONG, made_by).await).await, UploadState::Stored);
        assert_eq!(world.stored().await, WRONG);
    };

    store_wrong_content(None).await;
    let reported = world.request(WORKER, Method::GET, &format!("{path}?verify=true"));
    assert_eq!(status(reported).await, StatusCode::NOT_FOUND);

    store_wrong_content(None).await;
    let downloaded = async { world.request(WORKER, Method::GET, &path).send().await?.text().await };
    assert!(downloaded.await.is_err());

    store_wrong_content(Some("blue")).await;
    assert_eq!(world.complete(&world.send(RIGHT, Some("green")).await).await, UploadState::Stored);
    assert_eq!(world.stored().await, RIGHT);
    assert_eq!(status(world.request(BLUE, Method::HEAD, &path)).await, StatusCode::NOT_FOUND);

    world.s3.request("DELETE", &format!("/fleet/{}/{path}", &path[..2]), "").await;
    store_wrong_content(None).await;
    assert_eq!(status(world.request(WORKER, Method::PUT, &path).body(RIGHT)).await, StatusCode::CREATED);
    assert_eq!(world.stored().await, RIGHT);
}

#[tokio::test]
#[ignore = "long: starts an S3 server"]
async fn p38_an_upload_outlives_its_coordinator_unless_it_was_abandoned() {
    let mut world = World::start(&[]).await;
    let young = world.send(RIGHT, Some("blue")).await;
    let old = world.send(RIGHT, None).await;
    let note = format!("/fleet/{}", old.upload);
    let content = world.s3.request("GET", &note, "").await;
    world.s3.request("PUT", "/fleet/uploads/01700000-0000-7000-8000-000000000000", &content).await;
    world.s3.request("DELETE", &note, "").await;
    assert_eq!(open_uploads(&world.s3).await, (2, 2));

    world.fleet.kill_coordinator().await;
    world.fleet.start_coordinator().await;
    assert_eq!(open_uploads(&world.s3).await, (1, 1));
    assert_eq!(world.complete(&young).await, UploadState::Stored);
    assert_eq!(status(world.request(BLUE, Method::HEAD, hash().as_str())).await, StatusCode::OK);
}

#[tokio::test]
#[ignore = "long: starts an S3 server"]
async fn p33_strict_workers_get_no_address_without_a_pass() {
    let world = World::start(&["--strict-workers"]).await;
    let path = hash().to_string();
    assert_eq!(status(world.request(BLUE, Method::PUT, &path).body(RIGHT)).await, StatusCode::CREATED);
    let refusal = status(world.request(WORKER, Method::GET, &path)).await;
    assert!(refusal.is_client_error());
    assert_eq!(status(world.request(WORKER, Method::GET, &format!("{path}/address"))).await, refusal);
    assert_eq!(status(world.begin_as(WORKER, 1, None)).await, refusal);
}

#[tokio::test]
#[ignore = "long: starts an S3 server"]
async fn p33_through_a_standby_too_a_strict_worker_without_an_attempt_cannot_begin_an_upload() {
    let s3 = S3Server::start().await;
    let args = ["--blobs", &S3Server::location("fleet"), "--token", WORKER, "--strict-workers"];
    let settings = PairSettings {
        args: args.map(str::to_owned).into(),
        env: S3Server::env(s3.address()),
        ..PairSettings::default()
    };
    let pair = CoordinatorPair::start_with(Database::create().await, tempfile::tempdir().unwrap(), settings).await;
    let standby = 1 - pair.leader().await;
    pair.until_standby(standby).await;
    let http = longshore_protocol::http::plain().no_proxy().build().unwrap();
    let post = |path: &str| http.post(format!("http://{}/v1/{path}", pair.address_of(standby))).bearer_auth(WORKER);

    let key = PrivateKey::random();
    let request = PassRequest { key: key.public(), pool: PoolName::default() };
    let answer: PassAnswer = json(post("workers/idle/pass").json(&request)).await;
    let pass: String = key.open(&answer.pass.unwrap()).unwrap();
    let upload = UploadRequest { blob: hash(), bytes: 1, made_by: None };
    let begun: UploadState = json(post("blobs/uploads").header(PASS_HEADER, pass).json(&upload)).await;
    assert_eq!(begun, UploadState::Declined);
}

#[tokio::test]
#[ignore = "long: uploads more than 5 GiB"]
async fn p38_a_layer_may_exceed_the_limit_of_one_put_but_outputs_keep_their_limit() {
    const BYTES: u64 = (5 << 30) + 1;
    let world = World::start(&[]).await;
    assert_eq!(status(world.begin_as(WORKER, BYTES, Some("blue"))).await, StatusCode::PAYLOAD_TOO_LARGE);

    let (upload, part_bytes) = world.begin(BYTES, None).await;
    let mut sent = Sent { upload, address: String::new(), etags: Vec::new() };
    for index in 0..BYTES.div_ceil(part_bytes) {
        let part = vec![0; usize::try_from(part_bytes.min(BYTES - index * part_bytes)).unwrap()];
        let address = world.address(&format!("{}/parts/{}", sent.upload, index + 1)).await;
        sent.etags.push(etag(world.http.put(address).body(part)).await);
    }
    assert_eq!(world.complete(&sent).await, UploadState::Stored);
    let found = world.request(WORKER, Method::HEAD, &format!("{}?layer=true", hash())).send().await.unwrap();
    assert_eq!(found.headers()["content-length"], BYTES.to_string());
}
