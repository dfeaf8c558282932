//! The jobs, runs and runners of Actions.

use futures_util::future::try_join_all;
use longshore_coordinator_repositories::forges::{ForgeError, Job, WorkflowRun};
use longshore_fake_forge::Reply;
use serde_json::{Value, json};

use super::{ABOUT, Client};

fn job(id: u64) -> Value {
    json!({ "id": id, "run_id": 7, "name": "build", "status": "queued", "labels": ["b", "a"] })
}

fn run(id: u64, event: &str, branch: &str) -> Value {
    json!({
        "id": id, "event": event, "display_title": "", "path": ".github/workflows/ci.yaml@refs/heads/a",
        "head_branch": branch, "head_sha": "abc",
    })
}

fn ids(jobs: &[Job]) -> Vec<u64> {
    jobs.iter().map(|job| job.id).collect()
}

#[tokio::test]
async fn gitea_lists_each_open_job_once_and_github_lists_jobs_by_run() {
    let gitea = Client::gitea().await;
    let jobs = vec![job(2), job(1), job(2)];
    gitea.host.list("GET /repos/acme/app/actions/jobs?status=queued&status=in_progress", Some("jobs"), jobs.clone());
    assert_eq!(ids(&gitea.forge().open_jobs().await.unwrap()), [1, 2]);

    let github = Client::github().await;
    github.host.list("GET /repos/acme/app/actions/runs", Some("workflow_runs"), vec![run(8, "push", "deleted")]);
    github.host.list(
        "GET /repos/acme/app/actions/runs?status=waiting",
        Some("workflow_runs"),
        vec![run(7, "push", "a")],
    );
    github.host.list("GET /repos/acme/app/actions/runs/7/jobs", Some("jobs"), jobs);
    let runs = github.forge().open_runs().await.unwrap();
    assert_eq!(runs.iter().map(|run| run.id).collect::<Vec<_>>(), [8, 7, 8, 8]);
    assert_eq!(ids(&github.forge().jobs_of(7).await.unwrap()), [2, 1, 2]);
    assert!(github.forge().jobs_of(8).await.unwrap().is_empty());
    assert_eq!(github.forge().recent_runs().await.unwrap()[0].id, 8);
}

#[tokio::test]
async fn a_job_is_queued_until_a_runner_has_it() {
    let client = Client::gitea().await;
    client.host.answer("GET /repos/acme/app/actions/runs/7", Reply::json(run(7, "push", "a")));
    for (status, runner, is_queued) in
        [("queued", None, true), ("queued", Some(0), true), ("queued", Some(3), false), ("waiting", None, false)]
    {
        let mut answer = job(1);
        answer["status"] = status.into();
        answer["runner_id"] = runner.into();
        client.host.answer("GET /repos/acme/app/actions/jobs/1", Reply::json(answer));
        let job = client.forge().job(1).await.unwrap();
        assert_eq!(job.is_queued(), is_queued);
        assert_eq!(job.runs_on(), ["a", "b"]);
        assert_eq!(client.forge().run_of(&job).await.unwrap().file(), "ci.yaml");
    }
}

#[tokio::test]
async fn the_host_must_confirm_a_push_to_the_default_branch() {
    for client in [Client::gitea().await, Client::github().await] {
        for (event, branch, is_confirmed, expected) in [
            ("push", "main", true, true),
            ("push", "main", false, false),
            ("push", "a", true, false),
            ("x", "main", true, false),
        ] {
            let (id, sha) = if is_confirmed { (7, "abc") } else { (8, "other") };
            let pushes = "GET /repos/acme/app/actions/runs?event=push&head_sha=abc";
            client.host.list(pushes, Some("workflow_runs"), vec![run(id, "push", "main")]);
            client.host.answer("GET /repos/acme/app/commits?sha=refs/heads/main", Reply::json(json!([{ "sha": sha }])));
            let run: WorkflowRun = serde_json::from_value(run(7, event, branch)).unwrap();
            assert_eq!(client.forge().is_push_to_default(&run).await.unwrap(), expected, "{run:?}");
        }
    }
}

#[tokio::test]
async fn a_workflow_file_is_read_only_from_a_plain_path() {
    let client = Client::gitea().await;
    let text = Reply::json(json!({ "content": "dGV4dA==" }));
    client.host.answer("GET /repos/acme/app/contents/ci.yaml?ref=main", text.clone());
    client.host.answer("GET /repos/acme/lib/contents/lib.yaml", text);
    let read = async |repository, path| client.forge().workflow_file(repository, path, "main").await;
    assert_eq!(read(None, "ci.yaml").await.unwrap().unwrap(), "text");
    assert_eq!(read(Some("acme/lib"), "lib.yaml").await.unwrap().unwrap(), "text");
    for path in ["missing.yaml", "a/../lib.yaml", "lib.yaml?a"] {
        assert_eq!(read(Some("acme/lib"), path).await.unwrap(), None, "{path}");
    }
    client.host.answer("GET /repos/acme/app/contents/ci.yaml", Reply::status(503));
    assert_fails!(read(None, "ci.yaml").await, ForgeError::Unavailable(_), "");
}

#[tokio::test]
async fn a_runner_is_registered_for_one_job() {
    let labels = ["linux".to_owned()];
    let gitea = Client::gitea().await;
    let register = "POST /api/actions/runner.v1.RunnerService/Register";
    gitea
        .host
        .answer("POST /repos/acme/app/actions/runners/registration-token", Reply::json(json!({ "token": "all" })));
    gitea.host.answer(register, Reply::json(json!({ "runner": { "id": "5", "uuid": "u", "token": "own" } })));
    let registration = gitea.forge().register_runner("r", &labels).await.unwrap();
    let sent = json!({ "name": "r", "token": "all", "labels": labels, "ephemeral": true });
    assert_eq!(gitea.host.requests(register)[0].json(), sent);
    let file =
        json!({ "id": 5, "uuid": "u", "name": "r", "token": "own", "address": gitea.host.root, "ephemeral": true });
    assert_eq!((registration.id, registration.config.0), (5, file.to_string()));

    let github = Client::github().await;
    let generated = json!({ "runner": { "id": 6 }, "encoded_jit_config": "config" });
    github.host.answer("POST /repos/acme/app/actions/runners/generate-jitconfig", Reply::json(generated));
    let registration = github.forge().register_runner("r", &labels).await.unwrap();
    assert_eq!((registration.id, registration.config.0.as_str()), (6, "config"));
}

#[tokio::test]
async fn a_policy_against_runners_is_told_from_a_missing_permission() {
    let disabled = "Repository level self-hosted runners are disabled on this repository";
    for (body, words) in [
        (json!({ "message": "Forbidden", "errors": disabled }), "the organisation or its enterprise forbids"),
        (json!({ "message": disabled }), "the organisation or its enterprise forbids"),
        (json!({ "message": "Resource not accessible by integration" }), "refuses the token"),
    ] {
        let github = Client::github().await;
        github
            .host
            .answer("POST /repos/acme/app/actions/runners/generate-jitconfig", Reply::json(body).with_status(403));
        let Err(error) = github.forge().register_runner("r", &[]).await else { panic!("it is registered") };
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[tokio::test]
async fn callers_that_need_current_metadata_share_a_request_that_was_sent_after_their_call() {
    let client = Client::github().await;
    client.forge().about().await.unwrap();
    client.app.state().about["default_branch"] = "next".into();
    let all = try_join_all((0..20).map(|_| client.forge().shared_about())).await.unwrap();
    assert!(all.iter().all(|about| about.default_branch == "next"));
    // The first caller's request was under way when the others called.
    assert_eq!(client.host.requests(ABOUT).len(), 3);
}

#[tokio::test]
async fn runners_are_found_by_name_and_removed() {
    let client = Client::github().await;
    let runners = vec![json!({ "id": 4, "name": "a" }), json!({ "id": 5, "name": "b" })];
    client.host.list("GET /repos/acme/app/actions/runners", Some("runners"), runners);
    assert_eq!(client.forge().runners_named("b").await.unwrap(), [5]);
    client.host.answer("DELETE /repos/acme/app/actions/runners/5", Reply::status(204));
    assert!(client.forge().remove_runner(5).await.unwrap());
    assert!(!client.forge().remove_runner(6).await.unwrap());
}

#[tokio::test]
async fn the_runner_program_is_the_one_for_linux_on_the_architecture() {
    let client = Client::github().await;
    let builds = [("osx", "x64"), ("linux", "arm64"), ("linux", "x64")]
        .map(|(os, cpu)| json!({ "os": os, "architecture": cpu, "download_url": format!("{os}-{cpu}") }));
    client.host.answer("GET /repos/acme/app/actions/runners/downloads", Reply::json(builds.to_vec()));
    assert_eq!(client.forge().runner_download("x64").await.unwrap().unwrap().download_url, "linux-x64");
}
