//! Health checks. The start of a probe shows that the previous probe's result is recorded.

use longshore_fake_engine::Played;
use longshore_memory_fleet::until;
use longshore_supervisor::calls::{Call, Cause, Ended, Reply};
use serde_json::{Value, json};

use crate::docker::{Docker, assert_has, failure};

const SOON_NANOS: u64 = 50_000_000;
const HOUR_NANOS: u64 = 3_600_000_000_000;

async fn health(docker: &Docker) -> Value {
    docker.inspect("box").await["State"]["Health"].take()
}

/// Lets the probes end with these codes. After each, checks the status and the number of failures in a row.
async fn play(docker: &Docker, mut probe: Played, rounds: &[(u8, &str, u32)]) -> Played {
    for (code, status, streak) in rounds {
        probe.exit(*code);
        probe = docker.started("probe").await;
        assert_has(&health(docker).await, &json!({ "Status": status, "FailingStreak": streak }));
        let listed = docker.list("/containers/json?", &json!({ "health": [status] }), "/Status").await;
        let remark = if *status == "starting" { "health: starting" } else { status };
        assert!(listed[0].ends_with(&format!(" ({remark})")), "{listed:?}");
    }
    probe
}

#[tokio::test]
async fn a_container_is_unhealthy_after_its_retries_and_keeps_five_results() {
    let docker = Docker::start().await;
    let check = json!({ "Test": ["CMD", "probe"], "Interval": SOON_NANOS, "StartInterval": HOUR_NANOS, "Retries": 2 });
    let program = docker.run("box", json!({ "Healthcheck": check, "Env": ["A=1"] })).await;
    let probe = docker.started("probe").await;
    assert_eq!((json!(probe.start.env), probe.start.timeout_ms), (json!({ "A": "1" }), Some(30_000)));
    assert_eq!(health(&docker).await, json!({ "Status": "starting", "FailingStreak": 0, "Log": [] }));
    let rounds = [(1, "starting", 1), (2, "unhealthy", 2), (0, "healthy", 0)];
    let probe = play(&docker, probe, &rounds).await;

    probe.print(&"a".repeat(4000));
    probe.complain(&"a".repeat(4000));
    probe.exit(3);
    let probe = docker.started("probe").await;
    docker.supervisors.answer_next(|call| matches!(call, Call::Start(_)), failure(Cause::NotFound, "no probe"));
    probe.end(Reply::Ended(Ended { timed_out: true, ..Played::PASSED }));
    let probe = docker.started("probe").await;
    let log = health(&docker).await["Log"].take();
    let results: Vec<_> = log.as_array().unwrap().iter().map(|it| json!([it["ExitCode"], it["Output"]])).collect();
    let timeout = "Health check exceeded timeout (30s)";
    assert_eq!(json!(results), json!([[2, ""], [0, ""], [3, "a".repeat(4096)], [-1, timeout], [-1, "no probe"]]));

    play(&docker, probe, &[(0, "healthy", 0)]).await;
    program.exit(0);
    docker.wait("box").await;
    assert_eq!(health(&docker).await["Status"], "unhealthy");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn failures_in_the_start_period_count_only_after_a_success() {
    let docker = Docker::start().await;
    let check = json!({
        "Test": ["CMD", "probe"], "Interval": SOON_NANOS, "StartInterval": SOON_NANOS, "StartPeriod": HOUR_NANOS,
        "Retries": 1,
    });
    docker.run("box", json!({ "Healthcheck": check })).await;
    let rounds = [(1, "starting", 0), (0, "healthy", 0), (1, "unhealthy", 1), (0, "healthy", 0)];
    play(&docker, docker.started("probe").await, &rounds).await;

    docker.ask("POST /containers/box/pause").await.ok();
    assert_eq!(health(&docker).await["Status"], "unhealthy");
    docker.ask("POST /containers/box/unpause").await.ok();
    docker.started("probe").await.exit(0);
    until("the container is healthy again", async || health(&docker).await["Status"] == "healthy").await;
    docker.check_and_stop(0).await;
}
