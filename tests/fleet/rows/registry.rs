//! `worker --registry`, with a proxy in front of a real registry.

use std::time::Duration;

use longshore_tests::engine::docker;
use longshore_tests::fan_out::{FanOut, nothing_ran_twice};
use longshore_tests::proxy::{Direction, Fault, Proxy};
use longshore_tests::services;
use serde_json::json;

use super::travel::thirty_on_three_hosts;
use crate::scenario::{HOSTS, MOVE, Scenario, hosts};
use crate::{engines, files};

const REPOSITORY: &str = "fleet/snapshots";

/// `tester:secret` in Base64.
const LOGIN: &str = "dGVzdGVyOnNlY3JldA==";

const RATE_LIMIT: Fault = Fault::Answer("429 Too Many Requests\r\nRetry-After: 2");
const RETRY_AFTER: Duration = Duration::from_secs(2);

pub(super) async fn fan_out() -> String {
    let (scenario, proxy) = start(&["default"; 3]).await;
    proxy.require(&format!("Basic {LOGIN}"));
    // Only a cached snapshot stays in the registry after its run.
    let (run, evidence) = thirty_on_three_hosts(&scenario, &["cache: true"]).await;
    assert!(files::blobs(&scenario.fleet).is_empty(), "layers went through the coordinator");

    let written = scenario.fleet.run(run).log("prepare").await;
    let evidence = scenario.finish(evidence).await;
    // An Engine that still had the layer would not download it.
    engines::reset_all();
    let engine = &engines::shared()[0];
    let requests = proxy.requests();
    let put = format!("PUT /v2/{REPOSITORY}/manifests/");
    let tag = requests.iter().find_map(|(line, _)| line.strip_prefix(&put)?.split(' ').next()).expect("a manifest");
    let image = format!("{}/{REPOSITORY}:{tag}", services::env("LONGSHORE_TEST_REGISTRY"));
    docker(engine, &["pull", &image]);
    let read = docker(engine, &["run", "--rm", "--network", "none", &image, "sh", "-c", "md5sum < /soft"]);
    assert_eq!(read, written.trim_end());
    format!("{evidence}; `docker pull` gives the same files")
}

pub(super) async fn unauthorized() -> String {
    let (scenario, proxy) = start(&["default"; 2]).await;
    proxy.require("Basic another-login");
    let run = scenario.submit(FanOut::of(16, 1)).await;
    nothing_ran_twice(&scenario.passes(run).await);
    let why = scenario.why_says(run, "prepare", &["could not push", " 401"]).await;
    assert!(!why.contains(LOGIN) && !why.contains("secret"), "promise 8: {why}");
    scenario.finish(why).await
}

pub(super) async fn rate_limit() -> String {
    let (scenario, proxy, why) = moves_despite(RATE_LIMIT, " 429").await;
    let requests = proxy.requests();
    let mut downloads = requests.iter().filter(|(line, _)| line.starts_with("GET") && line.contains("/blobs/"));
    let (refused, at) = downloads.next().expect("the fault happened");
    let waited = downloads.find(|(line, _)| line == refused).expect("it was repeated").1 - *at;
    assert!(waited >= RETRY_AFTER, "the worker asked again after {waited:?}");
    scenario.finish(format!("asked again after {waited:.1?}; {why}")).await
}

pub(super) async fn server_error() -> String {
    let (scenario, _, why) = moves_despite(Fault::Answer("500 Internal Server Error"), " 500").await;
    scenario.finish(why).await
}

pub(super) async fn cut() -> String {
    let (scenario, _, why) = moves_despite(Fault::CutBody, "tried again").await;
    scenario.finish(why).await
}

/// Injects the fault into both a push and a fetch. For each, `longshore why` must mention `word`.
async fn moves_despite(fault: Fault, word: &str) -> (Scenario, Proxy, String) {
    let (scenario, proxy) = start(&["default", "other"]).await;
    proxy.plan(Direction::Upload, fault);
    proxy.plan(Direction::Download, fault);
    let run = scenario.submit(MOVE).await;
    nothing_ran_twice(&scenario.passes(run).await);
    proxy.faults_happen().await;
    scenario.why_says(run, "child[n=1]", &["pushed", word]).await;
    let why = scenario.why_says(run, "child[n=1]", &["fetched", word]).await;
    (scenario, proxy, why)
}

/// Starts hosts that have a login for the registry, as after `docker login`.
async fn start(pools: &[&str]) -> (Scenario, Proxy) {
    let proxy = Proxy::start(&services::env("LONGSHORE_TEST_REGISTRY")).await;
    let settings = std::env::temp_dir().join("docker-settings");
    std::fs::create_dir_all(&settings).expect("a directory");
    let config = json!({ "auths": { proxy.address(): { "auth": LOGIN } } });
    std::fs::write(settings.join("config.json"), config.to_string()).expect("writable");
    let fleet = hosts(pools, &["--registry", &format!("{}/{REPOSITORY}", proxy.address())]);
    let fleet = fleet.env("DOCKER_CONFIG", &settings.display().to_string()).prepare();
    (Scenario::start(fleet, &HOSTS[..pools.len()]).await, proxy)
}
