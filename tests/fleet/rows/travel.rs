//! Snapshots and images are transferred between hosts, so that every host gets work.

use longshore_core::view::{RunOutcome, RunView};
use longshore_protocol::RunId;
use longshore_tests::fan_out::{FanOut, children, nothing_ran_twice, starts_by_worker};
use longshore_tests::proxy::{Direction, Fault};

use crate::scenario::{MOVE, Scenario, hosts, proxy_for, until};
use crate::{engines, files};

/// With two hosts, the less busy one is promised at least this share of the work.
const PERCENT_MIN: usize = 40;

/// Twenty times the promised second, because this may be a debug build, and other suites run meanwhile.
const DELAY_MS_MAX: u64 = 20_000;

const THIRTY: FanOut = FanOut::of(30, 1);

pub(super) async fn share() -> String {
    let scenario = Scenario::with_pools(&["default"; 2], &[]).await;
    let run = scenario.submit(FanOut::of(164, 1)).await;
    let view = scenario.passes(run).await;
    nothing_ran_twice(&view);
    let shares = shares(&view, 2);
    let percent = shares[0] * 100 / shares.iter().sum::<usize>();
    let ended = scenario.fleet.run(run).step("prepare").await.attempts[0].ended_at_ms.expect("it passed");
    let first_starts = starts_by_worker(&view).into_values().filter_map(|starts| starts.into_iter().min());
    let delay = first_starts.max().expect("both hosts worked") - ended;
    let evidence =
        format!("children by host {shares:?}: {percent}%; the second host began {delay} ms after the parent's end");
    assert!(percent >= PERCENT_MIN && delay <= DELAY_MS_MAX, "{evidence}");
    scenario.finish(evidence).await
}

pub(super) async fn fan_out() -> String {
    let scenario = Scenario::with_pools(&["default"; 3], &[]).await;
    let (_, evidence) = thirty_on_three_hosts(&scenario, &[]).await;
    let stored: u64 = files::blobs(&scenario.fleet).iter().map(|(_, blob)| blob.len()).sum();
    assert!((THIRTY.bytes..THIRTY.bytes * 11 / 10).contains(&stored), "not just the top layer: {stored} bytes");
    let no_copy = || async { engines::shared().iter().all(|engine| engines::snapshots(engine).is_empty()) };
    until("every copy is removed", no_copy).await;
    scenario.finish(format!("{evidence}; {stored} bytes of blobs; no copy left")).await
}

/// Checks that every host runs child steps, after one transfer each. `keys` are extra pipeline keys for the parent
/// step.
pub(super) async fn thirty_on_three_hosts(scenario: &Scenario, keys: &[&str]) -> (RunId, String) {
    let run = scenario.submit(FanOut { keys, ..THIRTY }).await;
    let view = scenario.passes(run).await;
    nothing_ran_twice(&view);
    let why = scenario.why(run, "prepare").await;
    let count = |word| why.iter().filter(|sentence| sentence.contains(word)).count();
    assert_eq!([" pushed ", " fetched ", "could not"].map(count), [1, 2, 0], "pushes, fetches, failures: {why:#?}");
    (run, format!("children by host {:?}, 1 push, 2 fetches", shares(&view, 3)))
}

pub(super) async fn base_of_children() -> String {
    let image = engines::build_local_image(&engines::shared()[0]);
    let scenario = Scenario::with_pools(&["default", "other", "other"], &[]).await;
    let run = scenario.submit(FanOut { image: &image, pool: "other", ..FanOut::of(16, 1) }).await;
    let view = scenario.passes(run).await;
    nothing_ran_twice(&view);
    let why = scenario.why_says(run, "prepare", &["could not fetch", &image]).await;
    scenario.finish(format!("children by host {:?}; {why}", shares(&view, 2))).await
}

pub(super) async fn base_of_roots() -> String {
    let image = engines::build_local_image(&engines::shared()[2]);
    let scenario = Scenario::with_pools(&["default"; 3], &[]).await;
    let numbers: Vec<u32> = (1..=24).collect();
    let step = format!("{{name: child, image: '{image}', matrix: {{n: {numbers:?}}}, run: cat /marker; sleep 1}}");
    let run = scenario.fleet.submit(&format!("name: roots\nsteps: [{step}]")).await;
    let view = run.settles(RunOutcome::Passed).await;
    for step in children(&view) {
        assert_eq!(run.log(step.step.as_str()).await, "local\n");
    }
    let last = children(&view).max_by_key(|step| step.attempts.last().map(|attempt| attempt.dispatched_at_ms));
    let why = scenario.why_says(run.id, last.expect("it has steps").step.as_str(), &["fetched an image"]).await;
    scenario.finish(format!("steps by host {:?}; {why}", shares(&view, 3))).await
}

/// Returns how many child steps each host ran, in ascending order. Checks that `hosts` hosts took part.
fn shares(view: &RunView, hosts: usize) -> Vec<usize> {
    let mut shares: Vec<usize> = starts_by_worker(view).values().map(Vec::len).collect();
    shares.sort_unstable();
    assert_eq!(shares.len(), hosts, "a host stood idle; children by host {shares:?}");
    shares
}

pub(super) async fn cut_stream() -> String {
    let mut fleet = hosts(&["default", "other"], &[]).prepare();
    let proxy = proxy_for(&mut fleet, "one").await;
    let scenario = Scenario::start(fleet, &["one", "two"]).await;
    proxy.plan(Direction::Upload, Fault::CutBody);
    let run = scenario.submit(FanOut { bytes: 40_000_000, ..MOVE }).await;
    nothing_ran_twice(&scenario.passes(run).await);
    let streams = proxy.requests().iter().filter(|(line, _)| line.starts_with("POST /v1/blobs/layers")).count();
    assert_eq!(streams, 2, "{:#?}", proxy.requests());
    let why = scenario.why_says(run, "child[n=1]", &["pushed", "tried again"]).await;
    scenario.finish(why).await
}
