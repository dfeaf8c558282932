//! Connecting a repository, and connecting it again.

use longshore_documents::repositories::Tips;
use longshore_fake_forge::{Dialect, Reply};
use longshore_memory_fleet::{Answer, Method, StatusCode};
use longshore_wire::repositories::requests::{RepositoryList, RepositoryView};
use longshore_wire::repositories::{ForgeKind, Repository};
use serde_json::json;

use super::{OTHER_TOKEN, World, as_app, assert_refused, path};

#[tokio::test]
async fn a_new_repository_gets_a_webhook_and_its_existing_refs_start_nothing() {
    let world = World::start(Dialect::Gitea).await;
    world.app.state().about["private"] = true.into();
    world.app.set_pull(3, "ada", &world.app, "topic", "abc");
    let answer = world.add(&world.app, json!({ "tenant": "team" })).await;
    assert_eq!(answer.status, StatusCode::CREATED);
    let RepositoryView { repository, overview, notes, .. } = answer.parse();
    assert_eq!((repository.forge, repository.poll_ms, &*repository.tenant), (ForgeKind::Gitea, 300_000, "team"));
    assert_eq!((repository.label.as_deref(), repository.identity.unwrap().id), (None, world.app.id));
    assert_eq!((&*overview.default_branch, overview.is_private, notes.len()), ("main", true, 0));
    let hooks = world.app.state().hooks.clone();
    assert_eq!(hooks[0]["config"]["url"], world.fleet.url(&path(&repository, "/deliveries")));
    assert_eq!(hooks[0]["events"], json!(["push", "delete", "pull_request_only", "pull_request", "pull_request_sync"]));
    let mut tips: Vec<_> = world.documents::<Tips>().await.into_iter().map(|tip| tip.name).collect();
    tips.sort();
    assert_eq!(tips, ["refs/heads/main", "refs/pull/3/head"]);
    assert_eq!(world.fleet.get(&path(&repository, "/events?tenant=team")).await.json()["events"], json!([]));

    let own: RepositoryList = world.fleet.get("/v1/repositories?tenant=team").await.parse();
    assert_eq!(own.repositories.len(), 1);
    let other = Answer::of(world.fleet.anonymous(Method::GET, "/v1/repositories").bearer_auth(OTHER_TOKEN)).await;
    assert_eq!(other.json()["repositories"], json!([]));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn connecting_again_changes_only_the_settings_and_our_own_webhook() {
    let world = World::start(Dialect::Gitea).await;
    world.app.state().hooks.push(json!({ "id": 1, "config": { "url": "of somebody else" } }));
    let first = world.connect(json!({ "tenant": "team" })).await;
    let secret = world.app.webhook_secret();
    let again = world.add(&world.app, json!({ "public": true })).await;
    assert_eq!(again.status, StatusCode::OK);
    assert_eq!(again.parse::<RepositoryView>().repository, Repository { public: true, ..first.clone() });
    assert_eq!((world.app.webhook_secret(), world.app.state().hooks.len()), (secret, 2));

    let polled = world.connect(json!({ "no_webhook": true })).await;
    assert_eq!(polled, Repository { webhook: None, poll_ms: 15_000, ..first });
    assert_eq!(world.app.state().hooks, [json!({ "id": 1, "config": { "url": "of somebody else" } })]);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_plain_remote_that_becomes_a_hosted_one_starts_nothing_for_old_pull_requests() {
    let world = World::start(Dialect::Gitea).await;
    world.app.set_pull(3, "ada", &world.app, "topic", "abc");
    let plain: RepositoryView = world.add(&world.app, json!({ "forge": "git" })).await.parse();
    assert_eq!((plain.repository.webhook, plain.repository.identity), (None, None));
    assert_eq!(plain.overview.default_branch, "main");
    let hosted = world.connect(json!({})).await;
    assert_eq!((&hosted.id, hosted.forge), (&plain.repository.id, ForgeKind::Gitea));
    assert!(world.documents::<Tips>().await.iter().any(|tip| tip.name == "refs/pull/3/head"));

    world.app.set_pull(4, "ada", &world.app, "topic", "abc");
    world.connect(json!({})).await;
    assert_eq!(world.documents::<Tips>().await.len(), 2, "the event of a newer pull request must not be lost");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_repository_that_cannot_work_is_refused_with_the_reason() {
    let world = World::start(Dialect::Gitea).await;
    world.app.state().about["private"] = true.into();
    for (settings, reason) in [
        (json!({ "poll_ms": 999 }), "between one second and one day"),
        (json!({ "poll_ms": 86_400_001 }), "between one second and one day"),
        (json!({ "url": "acme/app" }), "the address: write"),
        (json!({ "public": true }), "cannot be public here: it is private"),
        (json!({ "access": "none" }), "cannot be cloned"),
    ] {
        assert_refused(&world.add(&world.app, settings).await, reason);
    }
    for (route, reason) in [
        ("POST /repos/acme/app/statuses/*", "cannot take statuses"),
        ("GET /repos/acme/app/pulls", "cannot show its pull requests"),
        ("POST /repos/acme/app/hooks", "cannot get a webhook"),
    ] {
        world.host.answer(route, Reply::status(403));
        assert_refused(&world.add(&world.app, json!({})).await, reason);
        world.host.remove_route(route);
    }
    assert_eq!(world.fleet.get("/v1/repositories").await.json()["repositories"], json!([]));
    assert_eq!(world.connect(json!({ "poll_ms": 86_400_000 })).await.poll_ms, 86_400_000);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn github_needs_the_right_to_report_and_may_lack_merge_queues() {
    let world = World::start(Dialect::GitHub).await;
    for (route, settings) in
        [("POST /repos/acme/app/statuses/*", json!({})), ("POST /repos/acme/app/check-runs", as_app())]
    {
        world.host.answer(route, Reply::status(403));
        assert_refused(&world.add(&world.app, settings).await, "cannot take statuses");
        world.host.remove_route(route);
    }
    let create = "POST /repos/acme/app/hooks";
    world.host.route(create, |request| {
        let has_merge_group = request.json()["events"].as_array().unwrap().contains(&json!("merge_group"));
        Reply::status(if has_merge_group { 422 } else { 201 })
    });
    let view: RepositoryView = world.add(&world.app, json!({})).await.ok().parse();
    assert_eq!((view.repository.forge, view.notes.len()), (ForgeKind::Github, 0));
    let events: Vec<_> = world.host.requests(create).iter().map(|request| request.json()["events"].take()).collect();
    assert_eq!(events, [json!(["push", "pull_request", "merge_group"]), json!(["push", "pull_request"])]);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn runners_need_a_policy_and_the_rights_to_manage_them() {
    let world = World::start(Dialect::Gitea).await;
    let add = async || world.add(&world.app, json!({ "runners": {} })).await;
    assert_refused(&add().await, "the policy has no `runners`");
    let mut policy =
        json!({ "pools": {}, "runners": { "labels": { "linux": { "image": "runner", "memory": "1GiB" } } } });
    world.fleet.put("/v1/policy", &policy).await.ok();
    assert_refused(&add().await, "has no `gitea`");
    policy["runners"]["gitea"] = "/runner".into();
    world.fleet.put("/v1/policy", &policy).await.ok();
    assert_refused(&add().await, "cannot list its runners");
    world.host.list("GET /repos/acme/app/actions/runners", Some("runners"), Vec::new());
    assert_refused(&add().await, "cannot list its jobs");
    world.host.list("GET /repos/acme/app/actions/jobs", Some("jobs"), Vec::new());
    add().await.ok();
    assert_eq!(world.app.state().hooks[0]["events"][5], "workflow_job");
    world.fleet.check_and_stop().await;
}
