//! `coordinator --blobs s3://…`

use std::time::{Duration, Instant};

use longshore_core::view::RunOutcome;
use longshore_protocol::RunId;
use longshore_tests::api::body_of;
use longshore_tests::binary::longshore;
use longshore_tests::fan_out::BUSYBOX;
use longshore_tests::services;
use reqwest::Method;

use super::removed::{source_is_restored, submit_with_source};
use super::travel::thirty_on_three_hosts;
use crate::files;
use crate::scenario::{HOSTS, Scenario, hosts, until};

/// With 100 digits per line, this makes 5 MiB, so the log is stored as several chunks.
const LINES: usize = 52_000;

/// One second for `--keep-uploads 1s`, plus one because S3 timestamps have whole seconds.
const UPLOADS_EXPIRED: Duration = Duration::from_secs(2);

const BLOBS: &str = "s3://longshore/fleet";

pub(super) async fn fan_out() -> String {
    let mut scenario = start(&HOSTS).await;
    let (_, evidence) = thirty_on_three_hosts(&scenario, &[]).await;
    let blobs = objects().await.len();
    assert!(blobs >= 3 && files::blobs(&scenario.fleet).is_empty(), "the bucket has {:?}", objects().await);

    let long = long_log(&scenario).await;
    scenario.fleet.cli(&["pin", &long.to_string()]).await;
    scenario.fleet.kill_coordinator().await;
    std::fs::remove_dir_all(files::blob_dir(&scenario.fleet)).expect("it has a blob directory");
    through_a_backup(&scenario).await;
    let restored = Instant::now();
    scenario.fleet.add_coordinator_args(&["--keep", "1s", "--keep-uploads", "1s"]);
    scenario.fleet.start_coordinator().await;
    // The restore has just written the blobs, and gc does not delete a blob that is younger than `--keep-uploads`.
    until("the restored blobs are old enough", || async { restored.elapsed() > UPLOADS_EXPIRED }).await;
    scenario.fleet.cli(&["gc"]).await;
    let log = scenario.fleet.run(long).log("print").await;
    assert!(log.lines().eq((1..=LINES).map(|n| format!("{n:0100}"))), "the log differs; it has {} bytes", log.len());

    let chunks = objects().await;
    assert!(chunks.iter().all(|name| name.contains("/logs/")), "gc left blobs: {chunks:?}");
    scenario.fleet.cli(&["unpin", &long.to_string()]).await;
    scenario.fleet.cli(&["gc"]).await;
    until("the bucket is empty", || async { objects().await.is_empty() }).await;
    assert_eq!(scenario.fleet.forget_deleted_runs().await, []);
    let bytes = log.len();
    let chunks = chunks.len();
    scenario
        .finish(format!("{evidence}; {bytes} bytes of log read back; gc removed {blobs} blobs, {chunks} chunks"))
        .await
}

pub(super) async fn removed_source() -> String {
    let scenario = start(&HOSTS[..1]).await;
    let run = submit_with_source(&scenario).await;
    let source = objects().await.into_iter().find(|name| !name.contains('.')).expect("it was uploaded");
    bucket(Method::DELETE, &format!("/{source}")).await;
    source_is_restored(scenario, run).await
}

/// Starts these hosts, and a coordinator with an empty bucket.
async fn start(names: &[&'static str]) -> Scenario {
    bucket(Method::PUT, "").await;
    // Empty the bucket, because it is still marked as owned by an earlier test's database.
    for name in objects().await.into_iter().chain(["fleet/owner".to_owned()]) {
        bucket(Method::DELETE, &format!("/{name}")).await;
    }
    let fleet = hosts(&vec!["default"; names.len()], &[]).coordinator_args(&["--blobs", BLOBS]);
    let fleet = variables().iter().fold(fleet, |fleet, (name, value)| fleet.env(name, value));
    Scenario::start(fleet.prepare(), names).await
}

/// Without keys, the coordinator would ask a cloud's metadata service for some.
fn variables() -> [(&'static str, String); 4] {
    [
        ("AWS_ENDPOINT", services::env("LONGSHORE_TEST_S3")),
        ("AWS_REGION", "us-east-1".to_owned()),
        ("AWS_ACCESS_KEY_ID", "tester".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
    ]
}

/// With the coordinator killed, takes a backup, empties the bucket, and restores the backup.
async fn through_a_backup(scenario: &Scenario) {
    let run = |args: &[&str]| {
        let mut command = std::process::Command::new(longshore());
        command.args(args).arg(scenario.fleet.dir().join("backup")).args(["--blobs", BLOBS]).envs(variables());
        command.arg("--state").arg(scenario.fleet.coordinator_state()).output().is_ok_and(|done| done.status.success())
    };
    assert!(run(&["backup"]));
    for name in objects().await {
        bucket(Method::DELETE, &format!("/{name}")).await;
    }
    until("its epoch has lapsed, and the backup is restored", || async { run(&["restore", "--replace"]) }).await;
}

/// A run whose log is in the bucket.
async fn long_log(scenario: &Scenario) -> RunId {
    let pipeline = format!(
        "name: long\nsteps:\n  - name: print\n    image: {BUSYBOX}\n    run: printf '%0100d\\n' $(seq {LINES})"
    );
    let run = scenario.fleet.submit(&pipeline).await;
    run.settles(RunOutcome::Passed).await;
    until("chunks are in the bucket", || async { objects().await.iter().any(|name| name.contains("/logs/")) }).await;
    run.id
}

/// The names of blobs and chunks. They are in folders below the prefix.
async fn objects() -> Vec<String> {
    let listing = bucket(Method::GET, "?list-type=2&prefix=fleet/").await;
    let names = listing.split("<Key>").filter_map(|rest| Some(rest.split_once("</Key>")?.0));
    names.filter(|name| name.matches('/').count() > 1).map(str::to_owned).collect()
}

async fn bucket(method: Method, query: &str) -> String {
    let client = longshore_protocol::http::plain().no_proxy().build().expect("no TLS to set up");
    let request = client.request(method, format!("{}/longshore{query}", services::env("LONGSHORE_TEST_S3")));
    // Objects are private, so the request needs this header. moto requires the access key's name, but does not check
    // the signature.
    let key = "AWS4-HMAC-SHA256 Credential=tester/19700101/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=0";
    body_of(request.header("authorization", key)).await
}
