//! The watcher and the reporter, one pass at a time, against the fake Git host.
//!
//! A test calls a pass and then reads the store, so it waits for nothing, and can also show that nothing happens. The
//! writer here saves only documents. Whatever needs a run is tested on a fleet, in `tests/ci`.

mod checkouts;
mod overview;
mod polling;
mod pulls;
mod refs;
mod reporter;
mod retries;
mod start;
mod watcher;

use std::sync::Arc;
use std::time::Duration;

use longshore_documents::repositories::{
    Credentials, DueStatuses, NoteKey, Notes, RepositoryConfig, Status, StoredRepository, TriggerLog,
};
use longshore_documents::secrets::{SecretSource, SecretsKey};
use longshore_driver::LeaderLease;
use longshore_driver::queue::{Consumer as _, NextPass};
use longshore_driver::request::Request;
use longshore_fake_forge::{Dialect, FakeForge, Hosted, app_key};
use longshore_protocol::Epoch;
use longshore_protocol::process::{ordered_id, wall_ms, watch};
use longshore_protocol::secret::SecretValue;
use longshore_repositories::Repositories;
use longshore_repositories::forges::{Connection, Delivery, ForgeDeliveries, Hint};
use longshore_repositories::git::Address;
use longshore_service::Service;
use longshore_service::service::Live;
use longshore_storage::blobs::Blobs;
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::store::Store;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::documents::{Collection, DocumentChanges};
use longshore_storage::store::sqlite::SqliteStore;
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::trigger::Trigger;
use longshore_wire::repositories::{Access, ForgeKind, Repository};
use serde_json::json;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::upstream::connected::Connected;
use crate::watcher::Watcher;

/// Small enough that a test can exceed it.
const BYTES_MAX: u64 = 100_000;

/// The empty repository `acme/app` on a fake Git host, and the coordinator's side of it.
struct Rig {
    host: FakeForge,
    app: Hosted,
    repository: Repository,
    access: Access,
    repositories: Repositories,
    dir: TempDir,
    /// The term in which the writer saves.
    epoch: Epoch,
    _leading: watch::Sender<bool>,
}

impl Rig {
    async fn gitea() -> Self {
        Self::start(Dialect::Gitea, token("token")).await
    }

    async fn github_app() -> Self {
        Self::start(Dialect::GitHub, Access::App { id: "1".to_owned(), key: SecretValue(app_key().to_owned()) }).await
    }

    async fn start(dialect: Dialect, access: Access) -> Self {
        let dir = TempDir::new().unwrap();
        let host = FakeForge::start(dialect).await;
        let app = host.create("acme/app");
        let forge = if dialect == Dialect::Gitea { ForgeKind::Gitea } else { ForgeKind::Github };
        let repository = Repository { forge, ..record_of(&app) };
        let leading = watch::channel(true).0;
        let store = SqliteStore::open(&dir.path().join("state.db")).await.unwrap();
        let epoch = store.take_epoch("test").await.unwrap().unwrap();
        let service = service_in(&dir, Arc::new(store), epoch, leading.subscribe());
        let repositories = Repositories::new(Arc::new(service), None);
        Self { host, app, repository, access, repositories, dir, epoch, _leading: leading }
    }

    fn service(&self) -> &Service {
        &self.repositories.service
    }

    fn connection(&self) -> Connection {
        self.repositories.connection(&stored(self.repository.clone(), self.access.clone())).unwrap()
    }

    fn upstream<'a>(&'a self, connection: &'a Connection) -> Connected<'a> {
        let config = RepositoryConfig { dir: self.dir.path().to_owned(), public_url: None, bytes_max: BYTES_MAX };
        Connected::new(&self.repositories, &config, &self.repository, connection)
    }

    /// Makes the first pass of a new watcher, which includes a poll. Returns the events that are new after it.
    async fn watch(&self) -> Vec<Trigger> {
        let before = self.events().await;
        let connection = self.connection();
        let upstream = self.upstream(&connection);
        Watcher::load(self.service(), &self.repository, &upstream).await.unwrap().pass().await;
        self.events().await.into_iter().filter(|event| before.iter().all(|old| old.id != event.id)).collect()
    }

    /// Queues a webhook delivery.
    async fn deliver(&self, hint: Hint) {
        let delivery = Delivery { id: format!("{}/{}", self.repository.id, ordered_id().simple()), hint };
        self.save(ForgeDeliveries::put(&delivery.id, &delivery, None)).await;
    }

    async fn save(&self, changes: DocumentChanges) {
        self.service().save(changes).await.unwrap();
    }

    async fn documents<C: Collection>(&self) -> Vec<C::Value> {
        self.service().store.list::<C>("").await.unwrap()
    }

    /// All events, oldest first.
    async fn events(&self) -> Vec<Trigger> {
        let mut events = self.documents::<TriggerLog>().await;
        events.sort_by_key(|event| event.order);
        events
    }

    async fn outbox(&self) -> Vec<Status> {
        self.documents::<DueStatuses>().await.into_iter().map(|due| due.status).collect()
    }

    /// The message of the note on a topic, or an empty text.
    async fn note(&self, topic: Topic) -> String {
        let note = self.service().store.get::<Notes>(NoteKey { repository: &self.repository.id, topic }).await;
        note.unwrap().map_or_default(|note| note.message)
    }
}

/// A service whose writer saves documents, and drops every other request.
fn service_in(dir: &TempDir, store: Arc<dyn Store>, epoch: Epoch, leading: watch::Receiver<bool>) -> Service {
    // The callers wait for each reply, so one place is enough.
    let (commands, mut requests) = mpsc::channel(1);
    let writer = Arc::clone(&store);
    tokio::spawn(async move {
        while let Some(request) = requests.recv().await {
            if let Request::Documents { changes, reply } = request {
                writer.save(epoch, &Batch { documents: changes, ..Batch::default() }).await.unwrap();
                reply.send(()).ok();
            }
        }
    });
    let live = Live {
        commands,
        feed: Arc::default(),
        workers: watch::channel(Vec::new()).1,
        leading,
        leader_lease: LeaderLease::default(),
        broker_connected: Arc::new(|| true),
        advertised_url: None,
        collector: None,
        closing: CancellationToken::new(),
    };
    let service = Service::new(store, Blobs::without_uploads(dir.path()), ChunkFiles::in_blobs(dir.path()));
    service.with_live(live).with_secrets(Arc::new(SecretSource::Stored(secrets_key()))).with_url("url".to_owned())
}

fn secrets_key() -> SecretsKey {
    SecretsKey::new(&[b'k'; 32]).unwrap()
}

fn token(token: &str) -> Access {
    Access::Token(SecretValue(token.to_owned()))
}

/// The record of a repository on Gitea that is polled every 15 seconds.
fn record_of(hosted: &Hosted) -> Repository {
    let record = json!({
        "id": format!("id{}", hosted.id), "name": Address::parse(&hosted.url()).unwrap().name(), "url": hosted.url(),
        "identity": { "id": hosted.id, "created_at_ms": 1_577_836_800_000_u64 },
        "tenant": "team", "forge": "gitea", "public": false, "poll_ms": 15_000, "badge": "", "added_at_ms": wall_ms(),
    });
    serde_json::from_value(record).unwrap()
}

fn stored(repository: Repository, access: Access) -> StoredRepository {
    let credentials = Credentials { access, webhook_secret: SecretValue(String::new()) };
    StoredRepository::new(repository, &credentials, &secrets_key())
}

/// A pipeline file with one step.
fn pipeline(on: &str) -> String {
    format!("{{name: p, on: {on}, steps: [{{name: a, image: i, run: 'true'}}]}}")
}

/// Text that git cannot compress to [`BYTES_MAX`].
fn too_large() -> String {
    (0..4_000_u32).flat_map(|n| blake3::hash(&n.to_be_bytes()).to_hex().chars().collect::<Vec<_>>()).collect()
}

/// Asserts that a deadline lies `wait` after some moment between `since` and now.
#[track_caller]
fn assert_due(deadline: Instant, since: Instant, wait: Duration) {
    assert!((since + wait..=Instant::now() + wait).contains(&deadline), "{:?} is not {wait:?}", deadline - since);
}

/// The deadline of a consumer that new documents wake earlier.
#[track_caller]
fn deadline_of(next: NextPass) -> Instant {
    let NextPass::By(deadline) = next else { panic!("{next:?} does not wake for new documents") };
    deadline
}

/// Moves tokio's clock ahead. The clock keeps running afterwards, because a paused one would time real requests out.
async fn skip_time(duration: Duration) {
    tokio::time::pause();
    tokio::time::advance(duration).await;
    tokio::time::resume();
}
