//! A fault of the fleet never passes for a result of the container.

use axum::body::{Body, to_bytes};
use longshore_fake_engine::Played;
use longshore_memory_fleet::within;
use longshore_supervisor::calls::{Call, Cause, Ended, Reply};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use crate::docker::{Docker, assert_has, failure, frames, read, read_to_end, refusal};
use crate::output::{logs, until_logged};

#[tokio::test]
async fn output_continues_after_a_broken_connection_without_a_gap_or_a_repetition() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({})).await;
    program.print("before\n");
    until_logged(&docker, 1).await;
    program.break_connections();
    program.print("after\n");
    program.exit(0);
    assert_eq!(docker.wait("box").await, 0);
    assert_eq!(logs(&docker, "stdout=1").await, ["1:before\n", "1:after\n"]);
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_program_counts_as_killed_if_its_sandbox_ends_by_its_own_doing() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({})).await;
    docker.supervisors.answer_next(|call| matches!(call, Call::Attach { .. }), failure(Cause::Ended, "disk"));
    docker.supervisors.answer_next(|call| *call == Call::KillAll, failure(Cause::Ended, "disk"));
    program.break_connections();
    assert_eq!(docker.wait("box").await, 137);
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_container_whose_output_has_a_gap_is_lost_and_can_only_be_removed() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({})).await;
    let waiting = docker.open("POST /containers/box/wait", &[], ()).await;
    let sdk = docker.open("POST /containers/box/wait", &[("user-agent", "docker-sdk-python/7")], ()).await;
    let followed = docker.open("GET /containers/box/logs?stdout=1&follow=1", &[], ()).await;
    program.end(Reply::Gap(5));

    let why = "container box is lost: 5 bytes of output were lost while the fleet was away";
    assert_eq!(read(waiting).await.json(), json!({ "Error": { "Message": why } }));
    assert!(within("the response breaks off", to_bytes(Body::new(sdk.into_body()), usize::MAX)).await.is_err());
    assert_eq!(frames(&read(followed).await.body), [format!("3:{why}\n")]);
    assert_eq!(refusal(&docker.ask("GET /containers/box/json").await), format!("500 {why}"));
    assert_has(
        &docker.ask("GET /containers/json?all=1").await.json()[0],
        &json!({ "State": "dead", "Status": "Dead" }),
    );
    docker.ask("DELETE /containers/box").await.ok();
    docker.check_and_stop(1).await;
}

#[tokio::test]
async fn a_start_or_an_end_that_the_fleet_is_to_blame_for_loses_the_container() {
    let docker = Docker::start().await;
    let lost = async |name: &str| refusal(&docker.ask(&format!("GET /containers/{name}/json")).await);
    docker.create("early", json!({})).await;
    docker.supervisors.answer_next(|call| matches!(call, Call::Start(_)), failure(Cause::Other, "broken"));
    assert_eq!(refusal(&docker.ask("POST /containers/early/start").await), "500 broken");
    assert_eq!(lost("early").await, "500 container early is lost: broken");

    docker.run("starved", json!({})).await.end(Reply::Ended(Ended { host_lacked_memory: true, ..Played::PASSED }));
    docker.ask("POST /containers/starved/wait").await;
    assert!(lost("starved").await.ends_with("a process was killed because its host ran out of memory"));

    docker.run("busy", json!({})).await;
    let exec = docker.exec("busy", json!({})).await;
    docker.supervisors.answer_next(|call| matches!(call, Call::Start(_)), failure(Cause::Other, "broken"));
    assert_eq!(refusal(&docker.post(&format!("{exec}/start"), json!({ "Detach": true })).await), "500 broken");
    assert_eq!(refusal(&docker.ask(&format!("GET {exec}/json")).await), "500 broken");
    assert_eq!(lost("busy").await, "500 container busy is lost: broken");
    docker.check_and_stop(3).await;
}

#[tokio::test]
async fn a_command_whose_input_may_be_lost_is_killed_and_has_no_exit_code() {
    let docker = Docker::start().await;
    docker.run("box", json!({})).await;
    let exec = docker.exec("box", json!({ "AttachStdin": true })).await;
    docker.supervisors.answer_next(|call| matches!(call, Call::Input { .. }), failure(Cause::Other, "broken"));
    let mut stream = docker.upgrade(&format!("{exec}/start"), json!({})).await;
    stream.write_all(b"input").await.unwrap();
    assert_eq!(frames(&read_to_end(&mut stream).await), ["3:a part of the input may be lost: broken\n"]);
    docker.check_and_stop(1).await;
}
