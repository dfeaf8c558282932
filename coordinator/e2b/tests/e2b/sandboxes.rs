//! The routes that create, describe and change one sandbox.

use longshore_memory_fleet::{Answer, Method};
use longshore_supervisor::calls::{Reply, Sample};
use serde_json::{Value, json};

use crate::support::{DAY_MS, assert_ahead, builder, column, millis, record, reply, start, start_with_sandbox};

#[tokio::test]
async fn a_new_sandbox_is_described_with_its_defaults() {
    let fleet = builder().worker(|config, _| config.millicpus = Some(2500)).start().await;
    let created = Answer::of(fleet.e2b().request(Method::POST, "/sandboxes")).await;
    assert_eq!(created.status, 201);
    let sandbox = fleet.e2b().sandbox(created.json());
    let mut shown = sandbox.show().await.ok().json();
    assert_eq!(shown["endAt"], sandbox.created["endAt"]);
    assert_ahead(millis(&shown["endAt"]), 300_000);
    assert_ahead(millis(&shown["startedAt"]) + 60_000, 60_000);
    assert_ne!(shown["trafficAccessToken"].as_str().unwrap(), sandbox.token);
    for varying in ["endAt", "startedAt", "trafficAccessToken"] {
        shown.as_object_mut().unwrap().remove(varying);
    }
    let expected = json!({
        "sandboxID": sandbox.id, "templateID": "base", "alias": "base", "clientID": "longshore", "envdVersion": "0.6.4",
        "state": "running", "cpuCount": 3, "memoryMB": 512, "diskSizeMB": 0, "metadata": {},
        "pausedRetentionSeconds": 604_800, "expiresAt": null, "envdAccessToken": sandbox.token, "services": [],
        "domain": format!("sandbox.localhost:{}", fleet.site().address.port()), "allowInternetAccess": true,
        "lifecycle": { "onTimeout": "kill", "autoResume": false },
    });
    assert_eq!(shown, expected);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_settings_of_a_request_become_the_sandboxs() {
    let fleet = start().await;
    let wanted = json!({
        "templateID": "own", "timeout": 70, "cpuCount": 2, "memoryMB": 64, "metadata": { "k": "v" }, "secure": true,
        "envVars": { "A": "a" }, "allowInternetAccess": false, "unknownButEmpty": [], "alsoEmpty": {}, "unset": null,
    });
    let sandbox = fleet.e2b().create(&wanted).await;
    let shown =
        ["templateID", "cpuCount", "memoryMB", "metadata", "allowInternetAccess"].map(|key| &sandbox.created[key]);
    assert_eq!(json!(shown), json!(["own", 2, 64, { "k": "v" }, false]));
    assert_ahead(millis(&sandbox.created["endAt"]), 70_000);
    assert_eq!(sandbox.run("echo $A").await, "a\n");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn three_settings_decide_what_happens_at_the_timeout() {
    let fleet = start().await;
    let resumes = json!({ "enabled": true });
    for (wanted, on_timeout, shown, auto_resume) in [
        (json!({ "autoPause": false, "autoPauseMemory": false, "autoResume": resumes }), "end", "kill", false),
        (json!({ "autoPause": true, "autoResume": { "enabled": false } }), "pause", "pause", false),
        (json!({ "autoPause": true, "autoResume": resumes }), "doze", "pause", true),
        (json!({ "autoPause": true, "autoPauseMemory": false, "autoResume": resumes }), "store", "pause", false),
    ] {
        let sandbox = fleet.e2b().create(&wanted).await;
        assert_eq!(record(&fleet, &sandbox).await["on_timeout"], on_timeout);
        assert_eq!(sandbox.created["lifecycle"], json!({ "onTimeout": shown, "autoResume": auto_resume }));
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_paused_sandbox_is_kept_for_an_hour_to_100_years() {
    let fleet = start().await;
    let century = 3_155_760_000_u64;
    for (asked, kept) in [(json!(3600), 3600), (json!(century), century), (Value::Null, century)] {
        let sandbox = fleet.e2b().create(&json!({ "pausedRetentionSeconds": asked })).await;
        assert_eq!(sandbox.created["pausedRetentionSeconds"], kept);
    }
    for asked in [3599, century + 1] {
        let refused = fleet.e2b().post("/sandboxes", &json!({ "pausedRetentionSeconds": asked })).await;
        refused.assert_error(400, "between an hour and 100 years");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_setting_that_is_not_served_is_refused_by_its_name() {
    let (fleet, sandbox) = start_with_sandbox().await;
    for (wanted, words) in [
        (json!({ "mcp": { "a": 1 } }), "does not serve `mcp`"),
        (json!({ "volumeMounts": [1] }), "does not serve `volumeMounts`"),
        (json!({ "network": { "rules": true } }), "does not serve `network.rules`"),
        (json!({ "network": { "denyOut": ["192.0.2.1"] } }), "has no deny list"),
        (json!({ "cpuCount": 0 }), "the request: "),
    ] {
        fleet.e2b().post("/sandboxes", &wanted).await.assert_error(400, words);
    }
    for name_and_value in [json!({ "autoPause": true }), json!({ "other": false })] {
        sandbox.post("connect", &name_and_value).await.assert_error(400, "does not serve");
    }
    sandbox.post("resume", &json!({ "autoPause": false })).await.ok();
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_status_says_whether_a_pause_a_connect_or_a_kill_has_changed_anything() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let status = async |action: &str, body: Value| sandbox.post(action, &body).await.status.as_u16();
    assert_eq!(status("timeout", json!({ "timeout": 900 })).await, 204);
    assert_ahead(millis(&sandbox.show().await.json()["endAt"]), 900_000);
    assert_eq!(status("connect", json!({})).await, 200);
    assert_eq!([status("pause", json!({})).await, status("pause", json!({})).await], [204, 409]);

    let paused = sandbox.show().await.json();
    assert_eq!((&paused["state"], &paused["metadata"]), (&json!("paused"), &json!({})));
    assert_eq!(millis(&paused["expiresAt"]) - millis(&paused["endAt"]), 7 * DAY_MS);
    let resumed = sandbox.post("connect", &json!({ "timeout": 70 })).await;
    assert_eq!((resumed.status.as_u16(), &resumed.json()["metadata"]), (201, &json!({})));
    assert_ahead(millis(&resumed.json()["endAt"]), 70_000);
    assert_eq!([sandbox.kill().await.status, sandbox.kill().await.status], [204, 404]);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_that_has_lost_its_processes_says_so_in_its_metadata() {
    let fleet = start().await;
    let lost = json!({ "longshore.processes": "lost" });
    let stored = fleet.e2b().create(&json!({})).await;
    stored.post("pause", &json!({ "memory": false })).await.ok();
    let shown = stored.show().await.json();
    assert_eq!((&shown["metadata"], &shown["cpuCount"]), (&lost, &json!(1)));

    let rebooted = fleet.e2b().create(&json!({})).await;
    rebooted.post("pause", &json!({ "memory": true })).await.ok();
    let shown = rebooted.post("connect", &json!({ "memory": false, "memoryMB": 64, "cpuCount": 2 })).await.ok().json();
    assert_eq!(json!([shown["metadata"], shown["memoryMB"], shown["cpuCount"]]), json!([lost, 64, 2]));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_client_connects_to_a_service_by_its_own_id() {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({ "longshore": { "services": { "db": { "image": "db" } } } })).await;
    let db = sandbox.service("db");
    let connected = db.post("connect", &json!({})).await.ok().json();
    assert_eq!((&connected["sandboxID"], &connected["services"]), (&json!(db.id), &json!(["main", "db"])));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_network_is_replaced_as_a_whole() {
    let (fleet, sandbox) = start_with_sandbox().await;
    for (network, egress) in [
        (json!({ "denyOut": ["::/0"], "allowOut": ["a.test"] }), json!({ "allow": ["a.test"] })),
        (json!({ "denyOut": ["0.0.0.0/0"], "allowOut": ["0.0.0.0/0"] }), json!("internet")),
        (json!({ "allow_internet_access": false }), json!({ "allow": [] })),
    ] {
        assert_eq!(sandbox.set_network(&network).await.status, 204);
        assert_eq!(record(&fleet, &sandbox).await["reach"]["egress"], egress);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn each_of_1_to_100_forks_succeeds_or_fails_by_itself() {
    let fleet = builder().coordinator(|config, _| config.limits.add("runs=3").unwrap()).start().await;
    let sandbox = fleet.e2b().create(&json!({})).await;
    for count in [0, 101] {
        sandbox.post("fork", &json!({ "count": count })).await.assert_error(400, "`count` is 1 to 100");
    }
    let one = sandbox.post("fork", &json!({ "timeout": 70 })).await;
    assert_eq!((one.status.as_u16(), column(&one.json(), "error")), (201, vec![Value::Null]));
    assert_ahead(millis(&one.json()[0]["sandbox"]["endAt"]), 70_000);

    let errors = column(&sandbox.post("fork", &json!({ "count": 2 })).await.ok().json(), "error");
    assert_eq!(errors.iter().filter_map(|error| error["code"].as_u64()).collect::<Vec<_>>(), [429]);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn metrics_compare_each_sample_with_the_one_before_it() {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({ "cpuCount": 4, "memoryMB": 64 })).await;
    let sample = |at_ms, cpu_ms| Sample { at_ms, cpu_ms, memory_bytes: 1, disk_used_bytes: 2, disk_bytes: 3 };
    let metrics = async |query: &str| {
        reply(&fleet, [Reply::Usage(vec![sample(5000, 100), sample(7000, 1100), sample(9000, 7100)])]);
        fleet.e2b().get(&format!("/sandboxes/{}/metrics?{query}", sandbox.id)).await.ok().json()
    };
    assert_eq!(column(&metrics("").await, "cpuUsedPct"), [0.0, 12.5, 75.0]);
    let expected = json!({
        "timestamp": "1970-01-01T00:00:07Z", "timestampUnix": 7, "cpuCount": 4, "cpuUsedPct": 12.5, "memUsed": 1,
        "memTotal": 64 << 20, "memCache": 0, "diskUsed": 2, "diskTotal": 3,
    });
    assert_eq!(metrics("start=7&end=7").await, json!([expected]));
    sandbox.post("pause", &json!({})).await.ok();
    assert_eq!(metrics("").await, json!([]));
    fleet.check_and_stop().await;
}
