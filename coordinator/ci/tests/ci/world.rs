//! A fleet with one connected repository.

use longshore_core::journal::Entry;
use longshore_core::view::RunView;
use longshore_documents::repositories::RepositoryConfig;
use longshore_documents::secrets::{SecretSource, SecretsKey};
use longshore_fake_forge::{Change, Dialect, FakeForge, Hosted, app_key, signature};
use longshore_memory_fleet::{Answer, Fleet, Method, eventually};
use longshore_pipeline::Pipeline;
use longshore_protocol::RunId;
use longshore_storage::store::Store as _;
use longshore_storage::store::sqlite::SqliteStore;
use longshore_wire::repositories::requests::{RepositoryView, TriggerList};
use longshore_wire::repositories::trigger::{Trigger, TriggerState};
use serde_json::{Value, json};

pub(crate) const FILE: &str = ".longshore/ci.yaml";

/// The names of that file's statuses.
pub(crate) const PUSH: &str = "longshore/ci (push)";
pub(crate) const PULL: &str = "longshore/ci (pull_request)";

/// A fleet, and the repository `acme/app`, to which `ada` may push. Its first commit has no files.
pub(crate) struct World {
    pub(crate) fleet: Fleet,
    pub(crate) host: FakeForge,
    pub(crate) app: Hosted,
    /// The repository's id.
    pub(crate) id: String,
}

/// A pull request, for [`World::open_pull`].
pub(crate) struct Opened<'a> {
    pub(crate) number: u64,
    pub(crate) author: &'a str,
    pub(crate) head: &'a Hosted,
    pub(crate) branch: &'a str,
    pub(crate) commit: &'a str,
    pub(crate) base: &'a str,
}

impl World {
    pub(crate) async fn gitea() -> Self {
        Self::start(Dialect::Gitea, json!({ "token": "token" })).await
    }

    pub(crate) async fn github_app() -> Self {
        Self::start(Dialect::GitHub, json!({ "app": { "id": "1", "key": app_key() } })).await
    }

    async fn start(dialect: Dialect, access: Value) -> Self {
        let host = FakeForge::start(dialect).await;
        let app = host.create("acme/app");
        app.git.commit("main", &[]);
        app.state().writers.push("ada".to_owned());
        let builder = Fleet::builder().coordinator(|config, site| {
            config.secrets = SecretSource::Stored(SecretsKey::new(&[b'k'; 32]).unwrap());
            config.deliver_webhooks = true;
            let public_url = Some(site.url());
            config.repositories =
                Some(RepositoryConfig { dir: site.dir.join("mirrors"), public_url, bytes_max: 1 << 20 });
        });
        let fleet = builder.start().await;
        let added = fleet.post("/v1/repositories", &json!({ "url": app.url(), "access": access })).await;
        Self { fleet, host, app, id: added.ok().parse::<RepositoryView>().repository.id }
    }

    /// The path of one of the repository's routes.
    pub(crate) fn path(&self, rest: &str) -> String {
        format!("/v1/repositories/{}{rest}", self.id)
    }

    pub(crate) async fn view(&self) -> RepositoryView {
        self.fleet.get(&self.path("")).await.ok().parse()
    }

    /// Pushes files, and waits until the event is processed and its runs have settled. A new branch starts at `main`.
    pub(crate) async fn push(&self, branch: &str, files: &[(&str, &str)]) -> Trigger {
        let name = format!("refs/heads/{branch}");
        self.announce(&name, &self.commit(&name, files)).await
    }

    /// Like [`push`](Self::push), but returns the run of the event's first file as soon as it exists.
    pub(crate) async fn push_and_start(&self, branch: &str, files: &[(&str, &str)]) -> (Trigger, RunId) {
        let name = format!("refs/heads/{branch}");
        let commit = self.commit(&name, files);
        self.deliver_push(&name, &commit).await;
        let event = self.event(&name, &commit).await;
        let run = event.started[0].run.unwrap_or_else(|| panic!("{event:?} has no run"));
        (event, run)
    }

    /// Like [`push`](Self::push), for one file on `main` and with a commit message.
    pub(crate) async fn push_with_message(&self, message: &str, path: &str, content: &str) -> Trigger {
        let commit = self.app.git.commit_changes("main", message, &[Change::File(path, content.as_bytes())]);
        self.announce("refs/heads/main", &commit).await
    }

    /// Like [`push`](Self::push), for a ref that the test has moved itself.
    pub(crate) async fn announce(&self, name: &str, commit: &str) -> Trigger {
        self.deliver_push(name, commit).await;
        self.processed(name, commit).await
    }

    /// Like [`push`](Self::push), for a pull request by `ada`. Its branch in the repository is `pull-NUMBER`.
    pub(crate) async fn push_pull(&self, number: u64, head: &Hosted, files: &[(&str, &str)]) -> Trigger {
        let name = format!("refs/pull/{number}/head");
        let commit = self.commit(&name, files);
        let branch = format!("pull-{number}");
        if head.id == self.app.id {
            self.app.git.set_ref(&branch, &commit);
        }
        self.app.set_pull(number, "ada", head, &branch, &commit);
        self.deliver("pull_request", &json!({ "action": "synchronize", "number": number, "after": commit })).await;
        self.processed(&name, &commit).await
    }

    /// Opens a pull request of an existing commit, and waits until its event is processed.
    pub(crate) async fn open_pull(&self, pull: &Opened<'_>) -> Trigger {
        let Opened { number, author, head, branch, commit, base } = *pull;
        let name = format!("refs/pull/{number}/head");
        self.app.set_pull(number, author, head, branch, commit);
        self.app.edit_pull(number, |pull| pull["base"]["ref"] = json!(base));
        self.app.git.set_ref(&name, commit);
        self.deliver("pull_request", &json!({ "action": "opened", "number": number })).await;
        self.processed(&name, commit).await
    }

    /// Starts the file by hand, and returns its run. `request` has the other fields of the request.
    pub(crate) async fn start_by_hand(&self, mut request: Value) -> RunId {
        request["file"] = json!("ci.yaml");
        self.fleet.post(&self.path("/events"), &request).await.ok();
        let started = async || self.fleet.runs("label=event=manual").await.pop();
        eventually("the manual event has started", started).await.run
    }

    /// Gives a pull request another base branch.
    pub(crate) async fn change_base(&self, number: u64, base: &str) {
        self.app.edit_pull(number, |pull| pull["base"]["ref"] = json!(base));
        self.deliver("pull_request", &json!({ "action": "edited", "number": number, "changes": { "ref": {} } })).await;
    }

    pub(crate) async fn allow_forks(&self) {
        self.fleet.put("/v1/policy", &json!({ "pools": { "default": { "forks": true } } })).await.ok();
    }

    /// Lets the pull request of this commit run.
    pub(crate) async fn approve_commit(&self, commit: &str) {
        self.fleet.post(&self.path("/approvals"), &json!({ "commit": commit })).await.ok();
    }

    /// Calls a route of a run, such as `cancel`.
    pub(crate) async fn ask(&self, run: RunId, action: &str) -> Answer {
        self.fleet.post(&format!("/v1/runs/{run}/{action}"), &json!({})).await
    }

    /// Adds a commit to a ref, without a delivery. A new ref starts at `main`.
    pub(crate) fn commit(&self, name: &str, files: &[(&str, &str)]) -> String {
        if self.app.git.dir.join(name).exists() {
            return self.app.git.commit(name, files);
        }
        // A poll must not see the new ref before it has its own commit.
        self.app.git.set_ref("refs/scratch/next", "main");
        let commit = self.app.git.commit("refs/scratch/next", files);
        self.app.git.set_ref(name, &commit);
        commit
    }

    async fn deliver_push(&self, name: &str, commit: &str) {
        self.deliver("push", &json!({ "ref": name, "after": commit })).await;
    }

    async fn deliver(&self, event: &str, body: &Value) {
        let body = body.to_string();
        let request = self.fleet.anonymous(Method::POST, &self.path("/deliveries")).header("x-github-event", event);
        let request = request.header("x-hub-signature-256", signature(&self.app.webhook_secret(), body.as_bytes()));
        Answer::of(request.body(body)).await.ok();
    }

    /// Waits until the newest event of a ref's commit is processed.
    async fn event(&self, name: &str, commit: &str) -> Trigger {
        eventually("the event is processed", async || {
            let list: TriggerList = self.fleet.get(&self.path("/events")).await.ok().parse();
            let event = list.events.into_iter().find(|it| it.reference == name && it.commit == commit);
            event.filter(|event| event.state != TriggerState::Queued)
        })
        .await
    }

    /// Waits until the newest event of a ref's commit is processed, and its runs have settled.
    pub(crate) async fn processed(&self, name: &str, commit: &str) -> Trigger {
        let event = self.event(name, commit).await;
        for run in event.started.iter().filter_map(|started| started.run) {
            self.fleet.settled(run).await;
        }
        event
    }

    /// The run of an event's first file.
    pub(crate) async fn run(&self, event: &Trigger) -> RunView {
        let run = event.started.first().and_then(|started| started.run);
        self.fleet.run(run.unwrap_or_else(|| panic!("{event:?} has no run"))).await
    }

    /// The pipeline that was submitted for an event's first file.
    pub(crate) async fn pipeline(&self, event: &Trigger) -> Pipeline {
        let store = SqliteStore::open_to_read(&self.fleet.site().database()).unwrap();
        let entry = store.first_entry(self.run(event).await.summary.run).await.unwrap();
        let Some(Entry::Submitted { pipeline, .. }) = entry else { panic!("a journal begins with the submit") };
        *pipeline
    }

    /// Waits until a commit has been sent at least `count` statuses with this name, and returns them all.
    pub(crate) async fn statuses(&self, commit: &str, context: &str, count: usize) -> Vec<Value> {
        eventually(&format!("`{context}` has had {count} statuses"), async || {
            let mut sent = self.app.state().statuses.clone();
            sent.retain(|it| it["sha"] == commit && it["context"] == context);
            (sent.len() >= count).then_some(sent)
        })
        .await
    }

    /// Like [`statuses`](Self::statuses), but returns only their states.
    pub(crate) async fn states(&self, commit: &str, context: &str, count: usize) -> Vec<Value> {
        self.statuses(commit, context, count).await.iter().map(|status| status["state"].clone()).collect()
    }

    /// Waits until a commit has a status with this name that is not pending, and returns its state.
    pub(crate) async fn verdict(&self, commit: &str, context: &str) -> String {
        eventually(&format!("`{context}` has a verdict"), async || {
            let state = self.app.state();
            let last = state.statuses.iter().rfind(|it| it["sha"] == commit && it["context"] == context)?;
            last["state"].as_str().filter(|state| *state != "pending").map(str::to_owned)
        })
        .await
    }
}
