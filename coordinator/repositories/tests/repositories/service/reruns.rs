//! The webhook of a GitHub App, and the button Re-run.

use longshore_fake_forge::{Dialect, Reply};
use longshore_memory_fleet::eventually;
use longshore_protocol::RunId;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use serde_json::{Value, json};

use super::{World, as_app, path};
use crate::secrets_key;

fn app_hook(repository: &Repository) -> String {
    format!("/v1/forges/{}/deliveries", repository.forge_id())
}

/// A click on Re-run. `subject` is the `check_run` or the `check_suite`, and `sender` makes the delivery unique.
fn click(event: &str, subject: &Value, sender: &str) -> Value {
    json!({ "action": "rerequested", "repository": { "id": 1 }, "sender": { "login": sender }, event: subject })
}

impl World {
    async fn deliver_to_app(&self, repository: &Repository, event: &str, body: &Value) -> u16 {
        let secret = secrets_key().app_webhook_secret(&repository.forge_id());
        self.deliver(&app_hook(repository), &secret.0, event, &body.to_string()).await
    }

    /// Connects `acme/app` as an App, and pushes a pipeline with one command. Returns the run and its commit too.
    async fn with_run(command: &str) -> (Self, Repository, RunId, String) {
        let world = Self::start(Dialect::GitHub).await;
        let repository = world.connect(as_app()).await;
        let file = format!("{{name: ci, on: push, steps: [{{name: a, image: i, run: '{command}'}}]}}");
        let commit = world.app.git.commit("main", &[(".longshore/ci.yaml", &file)]);
        let push = json!({ "ref": "refs/heads/main", "after": commit }).to_string();
        world.deliver(&path(&repository, "/deliveries"), &world.app.webhook_secret(), "push", &push).await;
        let run = eventually("the push has a run", async || world.fleet.runs("").await.pop()).await.run;
        (world, repository, run, commit)
    }
}

#[tokio::test]
async fn the_webhook_of_an_app_is_set_only_if_it_already_points_to_us() {
    let world = World::start(Dialect::GitHub).await;
    let repository = world.connect(as_app()).await;
    assert!(world.note(&repository, Topic::Delivery).await.contains("the Re-run button of checks does nothing"));
    let own = world.fleet.url(&app_hook(&repository));
    world.host.answer("PATCH /app/hook/config", Reply::status(200));
    for (url, updates) in [("of another service".to_owned(), 0), (world.fleet.url("/"), 1), (own.clone(), 2)] {
        world.host.answer("GET /app/hook/config", Reply::json(json!({ "url": url })));
        world.connect(as_app()).await;
        assert_eq!(world.host.requests("PATCH /app/hook/config").len(), updates);
        assert_eq!(world.note(&repository, Topic::Delivery).await.is_empty(), updates > 0);
    }
    let secret = secrets_key().app_webhook_secret(&repository.forge_id()).0;
    let sent = world.host.requests("PATCH /app/hook/config")[0].json();
    assert_eq!(sent, json!({ "url": own, "content_type": "json", "secret": secret }));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_click_retries_a_failed_check_and_repeats_a_passed_one() {
    let (world, repository, run, _) = World::with_run("false").await;
    world.fleet.settled(run).await;
    for (conclusion, runs) in [("failure", 1), ("success", 2)] {
        let body = click("check_run", &json!({ "external_id": format!("{run}/0"), "conclusion": conclusion }), "ada");
        assert_eq!(world.deliver_to_app(&repository, "check_run", &body).await, 202);
        assert_eq!((world.fleet.settled(run).await.summary.retries, world.fleet.runs("").await.len()), (1, runs));
        assert_eq!(world.deliver_to_app(&repository, "check_run", &body).await, 200, "a replay is ignored");
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_click_for_all_checks_repeats_the_newest_run_once_it_has_ended() {
    let (world, repository, run, commit) = World::with_run("await go").await;
    let check = click("check_run", &json!({ "external_id": run }), "ada");
    assert_eq!(world.deliver_to_app(&repository, "check_run", &check).await, 200);
    let runs_after_click = async |sender| {
        let body = click("check_suite", &json!({ "head_sha": commit }), sender);
        assert_eq!(world.deliver_to_app(&repository, "check_suite", &body).await, 202);
        world.fleet.runs("").await
    };
    assert_eq!(runs_after_click("ada").await.len(), 1);
    world.fleet.engine(0).raise("go");
    world.fleet.settled(run).await;
    world.fleet.settled(runs_after_click("bob").await[0].run).await;
    assert_eq!(runs_after_click("eve").await.len(), 3);

    let unknown = click("check_suite", &json!({ "head_sha": "1".repeat(40) }), "ada");
    assert_eq!(world.deliver_to_app(&repository, "check_suite", &unknown).await, 404);
    assert!(world.note(&repository, Topic::Delivery).await.starts_with("a check could not be run again"));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn any_other_delivery_to_an_app_starts_nothing() {
    let (world, repository, run, commit) = World::with_run("true").await;
    world.fleet.settled(run).await;
    let valid = click("check_suite", &json!({ "head_sha": commit }), "ada");
    assert_eq!(world.deliver(&app_hook(&repository), "wrong", "check_suite", &valid.to_string()).await, 401);
    assert_eq!(world.deliver_to_app(&repository, "push", &valid).await, 200);
    for (field, value) in [("action", json!("completed")), ("repository", json!({ "id": 2 }))] {
        let mut body = valid.clone();
        body[field] = value;
        assert_eq!(world.deliver_to_app(&repository, "check_suite", &body).await, 200, "{field}");
    }
    let on_other_host = Repository { name: "other.test/acme/app".to_owned(), ..repository };
    assert_eq!(world.deliver_to_app(&on_other_host, "check_suite", &valid).await, 200);
    assert_eq!(world.fleet.runs("").await.len(), 1);
    world.fleet.check_and_stop().await;
}
