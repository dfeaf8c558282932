//! The operations of `Repositories`, through the API of a fleet in memory.

mod connecting;
mod deliveries;
mod events;
mod names;
mod removing;
mod reruns;
mod sign_in;
mod views;

use longshore_documents::repositories::RepositoryConfig;
use longshore_documents::secrets::SecretSource;
use longshore_fake_forge::{Dialect, FakeForge, Hosted, app_key, signature};
use longshore_memory_fleet::{Answer, Fleet, Method, Scope};
use longshore_storage::store::Store;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::documents::{Collection, DocumentChanges};
use longshore_storage::store::sqlite::SqliteStore;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::requests::RepositoryView;
use serde_json::{Value, json};

use crate::secrets_key;

/// The token of a tenant that owns no repository.
const OTHER_TOKEN: &str = "other-token";

/// A fleet, and a Git host with the repository `acme/app`, which has one commit and is not connected yet.
struct World {
    fleet: Fleet,
    host: FakeForge,
    app: Hosted,
}

impl World {
    async fn start(dialect: Dialect) -> Self {
        let host = FakeForge::start(dialect).await;
        let app = host.create("acme/app");
        app.git.commit("main", &[]);
        let builder = Fleet::builder().token(OTHER_TOKEN, "other", &[Scope::Read]).coordinator(|config, site| {
            config.secrets = SecretSource::Stored(secrets_key());
            let public_url = Some(site.url());
            config.repositories =
                Some(RepositoryConfig { dir: site.dir.join("mirrors"), public_url, bytes_max: 1 << 20 });
        });
        Self { fleet: builder.start().await, host, app }
    }

    /// Asks to connect a repository with a token. `settings` are further fields of the request.
    async fn add(&self, hosted: &Hosted, settings: Value) -> Answer {
        let mut request = json!({ "url": hosted.url(), "access": { "token": "token" } });
        request.as_object_mut().unwrap().extend(serde_json::from_value::<serde_json::Map<_, _>>(settings).unwrap());
        self.fleet.post("/v1/repositories", &request).await
    }

    /// Connects `acme/app`.
    async fn connect(&self, settings: Value) -> Repository {
        self.add(&self.app, settings).await.ok().parse::<RepositoryView>().repository
    }

    async fn view(&self, repository: &Repository) -> RepositoryView {
        self.fleet.get(&path(repository, "")).await.ok().parse()
    }

    /// The message of the repository's note on a topic, or an empty text.
    async fn note(&self, repository: &Repository, topic: Topic) -> String {
        let notes = self.view(repository).await.notes;
        notes.into_iter().find(|note| note.topic == topic).map_or_default(|note| note.message)
    }

    /// Sends a signed delivery, and returns the status of the response.
    async fn deliver(&self, path: &str, secret: &str, event: &str, body: &str) -> u16 {
        let request = self.fleet.anonymous(Method::POST, path).header("x-github-event", event);
        let request = request.header("x-hub-signature-256", signature(secret, body.as_bytes()));
        Answer::of(request.body(body.to_owned())).await.status.as_u16()
    }

    /// All stored documents of a kind.
    async fn documents<C: Collection>(&self) -> Vec<C::Value> {
        let store: &dyn Store = &SqliteStore::open_to_read(&self.fleet.site().database()).unwrap();
        store.list::<C>("").await.unwrap()
    }

    /// Writes documents while the coordinator is stopped.
    async fn store(&mut self, documents: DocumentChanges) {
        self.fleet.stop_coordinator().await;
        let store = SqliteStore::open(&self.fleet.site().database()).await.unwrap();
        let epoch = store.take_epoch("test").await.unwrap().unwrap();
        store.save(epoch, &Batch { documents, ..Batch::default() }).await.unwrap();
        store.release_epoch(epoch).await.unwrap();
        store.close().await;
        self.fleet.start_coordinator().await;
    }
}

/// The settings with which a repository is connected as a GitHub App.
fn as_app() -> Value {
    json!({ "access": { "app": { "id": "42", "key": app_key() } } })
}

fn path(repository: &Repository, rest: &str) -> String {
    format!("/v1/repositories/{}{rest}", repository.id)
}

#[track_caller]
fn assert_refused(answer: &Answer, words: &str) {
    assert!(answer.status.is_client_error() && answer.text().contains(words), "{answer:?} lacks `{words}`");
}
