//! The route that passes a call on to a supervisor as it is.

use longshore_engine::read_frame;
use longshore_memory_fleet::{Method, Scripted};
use longshore_supervisor::calls::{self, Call, Cause, FileAction, Kind, Reply, Settings, Start};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use crate::support::{builder, entry, fail, last_call, place, reply, start_with_sandbox};

fn framed(replies: &[Reply]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for reply in replies {
        calls::message(reply, &mut bytes);
    }
    bytes
}

#[tokio::test]
async fn the_response_has_the_supervisors_frames_even_for_a_failure() {
    let fleet = builder().sandboxes_with(|config| config.history = 5).start().await;
    let sandbox = fleet.e2b().create(&json!({})).await;
    let replies = [Reply::Entry(entry()), Reply::Done];
    reply(&fleet, replies.clone());
    let start = Start { logged_max: Some(1000), ..Start::default() };
    assert_eq!(sandbox.post("calls", &json!(Call::Start(start.clone()))).await.ok().body, framed(&replies));
    assert_eq!(last_call(&fleet), Call::Start(Start { logged_max: Some(5), ..start }));

    fail(&fleet, Cause::Denied);
    let failed = framed(&[Reply::Failed(Cause::Denied.because("scripted"))]);
    assert_eq!(sandbox.post("calls", &json!(Call::Processes)).await.ok().body, failed);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_client_cannot_make_the_coordinators_own_calls() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let live = Call::Live { for_ms: 1, pauses: false, settings: Settings::default() };
    for call in [live, Call::Pause, Call::Hold, Call::Once { key: 1, call: Box::new(Call::Pause) }] {
        sandbox.post("calls", &json!(call)).await.assert_error(400, "only the coordinator may make this call");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_call_that_broke_off_and_cannot_be_repeated_is_503() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let without_keys = [Reply::Failed(Cause::Invalid.because("unknown call"))];
    fleet.engine(0).reply_next(|call| matches!(call, Call::Once { .. }), without_keys);
    fleet.engine(0).script_next(|call| matches!(call, Call::TakeChanges(_)), Scripted::Frames(Vec::new()));
    sandbox.post("calls", &json!(Call::TakeChanges(1))).await.assert_error(503, "cannot be reached");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_upgraded_call_carries_bytes_in_both_directions() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let write = Call::File(place(None, "/f"), FileAction::Write { prefix: String::new(), attributes: [].into() });
    let request = fleet.e2b().request(Method::POST, &format!("/sandboxes/{}/calls", sandbox.id)).json(&write);
    let response = request.header("connection", "upgrade").header("upgrade", "longshore-call").send().await.unwrap();
    let mut socket = response.upgrade().await.unwrap();
    let mut data = Vec::new();
    calls::frame(Kind::Data, b"sent", &mut data);
    calls::frame(Kind::Data, b"", &mut data);
    socket.write_all(&data).await.unwrap();
    let mut next = async || serde_json::from_slice::<Reply>(&read_frame(&mut socket).await.unwrap().1).unwrap();
    assert_eq!(next().await, Reply::Done);
    assert!(matches!(next().await, Reply::Entry(entry) if entry.bytes == 4));
    drop(socket);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_client_can_ask_what_the_image_runs() {
    let fleet = builder().start().await;
    fleet.engine(0).add_image("server:1", &[("/etc/CMD", r#"["serve"]"#)], &[]);
    let sandbox = fleet.e2b().create(&json!({ "templateID": "server:1" })).await;
    let program = fleet.e2b().get(&format!("/sandboxes/{}/program", sandbox.id)).await.ok().json();
    assert_eq!(program["command"], json!(["serve"]));
    fleet.check_and_stop().await;
}
