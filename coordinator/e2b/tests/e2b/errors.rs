//! The statuses and codes by which the SDKs choose an exception.

use longshore_engine::Containers as _;
use longshore_memory_fleet::{Answer, Method, frames, until};
use longshore_supervisor::calls::{Call, Cause};
use serde_json::json;

use crate::support::{fail, start_with_sandbox};

const STAT: &str = "filesystem.Filesystem/Stat";

#[tokio::test]
async fn each_cause_in_a_sandbox_has_a_status_and_a_code() {
    let (fleet, sandbox) = start_with_sandbox().await;
    for (cause, status, code) in [
        (Cause::Invalid, 400, "invalid_argument"),
        (Cause::UnknownUser, 401, "unauthenticated"),
        (Cause::Denied, 403, "permission_denied"),
        (Cause::NotFound, 404, "not_found"),
        (Cause::Exists, 409, "already_exists"),
        (Cause::TooMany, 429, "resource_exhausted"),
        (Cause::NoSpace, 507, "resource_exhausted"),
        (Cause::Refused, 502, "internal"),
        (Cause::Other, 500, "internal"),
    ] {
        fail(&fleet, cause);
        let rpc = sandbox.rpc(STAT, &json!({})).await;
        assert_eq!((rpc.status.as_u16(), rpc.json()), (status, json!({ "message": "scripted", "code": code })));
        fail(&fleet, cause);
        let plain = sandbox.read("/f").await;
        assert_eq!((plain.status.as_u16(), plain.json()), (status, json!({ "message": "scripted", "code": status })));
        assert_eq!(plain.header("should-retry"), (status == 429).then_some("false"));
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_that_is_paused_killed_or_unknown_looks_unreachable_from_inside() {
    let (fleet, paused) = start_with_sandbox().await;
    paused.post("pause", &json!({})).await.ok();
    let killed = fleet.e2b().create(&json!({})).await;
    killed.kill().await.ok();
    let mut unknown = killed.clone();
    unknown.id = "0123".to_owned();
    for sandbox in [&paused, &killed, &unknown] {
        let rpc = sandbox.rpc(STAT, &json!({})).await;
        assert_eq!((rpc.status.as_u16(), &rpc.json()["code"]), (502, &json!("unavailable")));
        assert_eq!(sandbox.write("/f", "").await.json()["code"], 502);
        assert_eq!(Answer::of(sandbox.request(Method::GET, "/health")).await.json()["code"], 502);
    }
    assert_eq!(frames(paused.starting("true")).await[0]["error"]["code"], "unavailable");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_lost_sandbox_is_gone_except_for_a_kill_and_a_failed_one_is_marked() {
    let (fleet, lost) = start_with_sandbox().await;
    fleet.engine(0).kill(&fleet.engine(0).containers().await.unwrap()[0]);
    let failed = fleet.e2b().create(&json!({})).await;
    failed.post("calls", &json!(Call::Exit(3))).await;
    until("both ends are recorded", async || lost.show().await.status == 410 && failed.show().await.status == 404)
        .await;

    let rpc = lost.rpc(STAT, &json!({})).await;
    assert_eq!(
        json!([rpc.status.as_u16(), rpc.json()["code"], rpc.json()["sandboxFailed"]]),
        json!([410, "internal", null])
    );
    lost.kill().await.assert_error(404, "it was lost");
    assert_eq!(failed.rpc(STAT, &json!({})).await.json()["sandboxFailed"], true);
    failed.post("calls", &json!(Call::Ping)).await.assert_error(200, r#""cause":"ended""#);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn what_is_not_served_is_501_because_404_would_mean_a_lost_sandbox() {
    let (fleet, sandbox) = start_with_sandbox().await;
    fleet.e2b().get("/teams").await.assert_error(501, "Longshore does not serve GET /teams");
    fleet.e2b().delete("/snapshots").await.assert_error(501, "Longshore does not serve DELETE /snapshots");
    Answer::of(sandbox.request(Method::GET, "/envs")).await.assert_error(501, "GET /envs");
    for name in ["process.Process/StreamInput", "filesystem.Filesystem/Chmod", "other.Service/Call"] {
        let answer = sandbox.rpc(name, &json!({})).await;
        answer.assert_error(501, name);
        assert_eq!(answer.json()["code"], "unimplemented");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_rpc_is_uncompressed_json_of_at_most_6_mib() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let stream = "application/connect+json";
    let padded = |bytes: usize| [vec![b' '; bytes - 2], b"{}".to_vec()].concat();
    for (content_type, body, status) in [
        ("application/json; charset=utf-8", padded(6 << 20), 200),
        ("application/json", padded((6 << 20) + 1), 413),
        ("application/proto", padded(2), 415),
        (stream, vec![0; 5], 200),
        (stream, vec![0; 4], 415),
        (stream, vec![1, 0, 0, 0, 0], 415),
    ] {
        let request = sandbox.request(Method::POST, "/process.Process/List").header("content-type", content_type);
        assert_eq!(Answer::of(request.body(body)).await.status, status, "{content_type}");
    }
    fleet.check_and_stop().await;
}
