//! P39: a step goes to the hosts that have its data sets, and a run reads one version of each.

use longshore_core::journal::Input;
use longshore_core::view::RunOutcome;
use longshore_core::{CoreConfig, Decision};
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Hello};
use longshore_protocol::features::{DatasetVersion, ScanResult};
use longshore_protocol::{BlobHash, DatasetName, Outcome, RunId};

use crate::harness::{ReadDecision, TestCore, claim_of, engine_failure, hello, image, own_queue};

const CACHED: &str = "steps:\n- {name: s, cache: true, datasets: [d]}";
const THREE: &str = "steps:\n- {name: s, cache: true, datasets: [d], matrix: {n: [1, 2, 3]}, run: 'x ${{ matrix.n }}'}";

fn name() -> DatasetName {
    "d".parse().unwrap()
}

fn version(content: &str) -> DatasetVersion {
    DatasetVersion(BlobHash::of(content.as_bytes()))
}

fn join(core: &mut TestCore, host: &'static str, has_data: bool, memory_gib: u64) -> Decision {
    let capabilities = Capabilities::of_this_version();
    let capacity = Capacity { memory_bytes: Some(memory_gib << 30), ..Capacity::default() };
    let datasets = has_data.then(name).into_iter().collect();
    core.join_saying(host, Hello { capabilities, capacity, datasets, ..hello(host, 1, Vec::new()) })
}

/// The hosts `b` and `c` have the data set, and `a` does not.
fn fleet() -> TestCore {
    let mut core = TestCore::new();
    for host in ["a", "b", "c"] {
        join(&mut core, host, host != "a", 8);
    }
    core
}

fn asked(decision: &Decision) -> Vec<String> {
    let scans = decision.commands().into_iter().filter(|(_, control)| matches!(control, Control::Scan { .. }));
    scans.map(|(host, _)| host).collect()
}

fn answer(core: &mut TestCore, host: &'static str, run: RunId, result: ScanResult) -> Decision {
    core.event(host, Event::Scanned { dataset: name(), runs: [run].into(), result })
}

fn found(core: &mut TestCore, host: &'static str, run: RunId, content: &str) -> Decision {
    answer(core, host, run, ScanResult::Version(version(content)))
}

/// Submits a pipeline, whose question about its data set must go to `b`.
fn submit(core: &mut TestCore, file: &str) -> RunId {
    let (run, _) = core.submit_file(file);
    assert_eq!(asked(&core.resolve("a", run, Some(image()))), ["b"]);
    run
}

fn wait_for_outcome(core: &mut TestCore, run: RunId) -> Option<RunOutcome> {
    for _ in 0..10 {
        core.now += 60_000;
        assert!(core.input(&Input::WakeUp).jobs().is_empty());
    }
    core.run_outcome(run)
}

#[test]
fn p39_an_uncached_step_waits_for_a_host_with_the_name_and_needs_no_version() {
    let mut core = TestCore::new();
    join(&mut core, "a", false, 64);
    let (run, submitted) = core.submit_file("steps:\n- {name: s, datasets: [d], resources: {memory: 16GiB}}");
    assert!(submitted.jobs().is_empty());
    assert!(core.explained(run, "s").contains("no worker of pool default has the data set d"));
    // The only host with the data is too small, which is better than waiting for ever.
    let joined = join(&mut core, "b", true, 8);
    assert_eq!((joined.queues(), asked(&joined)), (vec![own_queue("b")], Vec::new()));
    assert_eq!(joined.first_job().spec.features.shape.datasets[0].version, None);
}

#[test]
fn p39_a_host_gets_steps_once_it_has_found_the_pinned_version() {
    for (content, queues) in [("one", vec![own_queue("c")]), ("other", Vec::new())] {
        let mut core = fleet();
        let run = submit(&mut core, THREE);
        let pinned = found(&mut core, "b", run, "one");
        assert_eq!((pinned.queues(), asked(&pinned)), (vec![own_queue("b")], vec!["c".to_owned()]));
        assert_eq!(pinned.first_job().spec.features.shape.datasets[0].version, Some(version("one")));
        assert_eq!(found(&mut core, "c", run, content).queues(), queues);
    }
}

#[test]
fn p39_a_result_serves_only_its_own_version_even_through_an_uncached_parent() {
    for file in [CACHED, "steps:\n- {name: p, datasets: [d]}\n- {name: s, from: p, cache: true}"] {
        let mut core = fleet();
        for (content, is_hit) in [("one", false), ("one", true), ("two", false)] {
            let run = submit(&mut core, file);
            let mut next = found(&mut core, "b", run, content);
            let mut has_run = false;
            while core.run_outcome(run).is_none() {
                has_run |= next.first_job().step.as_str() == "s";
                next = core.pass_first("b", &next);
            }
            assert_eq!(has_run, !is_hit, "{content} in {file}");
        }
    }
}

#[test]
fn p39_only_a_scan_that_the_run_has_asked_for_becomes_its_pin() {
    let mut core = fleet();
    let run = submit(&mut core, CACHED);
    assert!(!found(&mut core, "b", RunId::new(), "old").has("dataset_pinned"));
    assert!(!found(&mut core, "c", run, "other").has("dataset_pinned"));
    assert!(found(&mut core, "b", run, "new").has("dataset_pinned"));
}

#[test]
fn p39_a_run_fails_if_its_version_is_gone_and_a_retry_looks_again() {
    let mut core = fleet();
    let run = submit(&mut core, CACHED);
    let job = found(&mut core, "b", run, "one").first_job();
    found(&mut core, "c", run, "other");
    assert_eq!(asked(&core.event("b", Event::DatasetChanged { dataset: name() })), ["b"]);
    core.run("b", &claim_of(&job), engine_failure());
    assert_eq!(wait_for_outcome(&mut core, run), None, "only the timestamps may have changed");
    found(&mut core, "b", run, "two");
    assert_eq!(wait_for_outcome(&mut core, run), Some(RunOutcome::Infra));
    assert!(core.outcome_text(run, "s").contains("still has the data set d"));

    assert_eq!(asked(&core.retry(run, &[])), ["b", "c"]);
    assert_eq!(found(&mut core, "c", run, "one").queues(), [own_queue("c")]);
}

#[test]
fn p39_a_retry_gets_a_cached_result_only_if_the_data_is_unchanged() {
    for (content, outcome) in [("one", RunOutcome::Passed), ("two", RunOutcome::Infra)] {
        let mut core = fleet();
        let run = submit(&mut core, CACHED);
        let job = found(&mut core, "b", run, "one").first_job();
        found(&mut core, "c", run, "one");
        core.run("b", &claim_of(&job), Outcome::Failed { exit: 1 });
        let other = submit(&mut core, CACHED);
        let pinned = found(&mut core, "b", other, "one");
        let host = if pinned.queues() == [own_queue("b")] { "b" } else { "c" };
        core.pass_first(host, &pinned);

        assert_eq!(asked(&core.retry(run, &[])), ["b", "c"]);
        for host in ["b", "c"] {
            assert!(found(&mut core, host, run, content).jobs().is_empty());
        }
        assert_eq!(wait_for_outcome(&mut core, run), Some(outcome));
    }
}

#[test]
fn p39_a_change_makes_all_hosts_with_that_version_scan() {
    let mut core = fleet();
    let run = submit(&mut core, CACHED);
    let job = found(&mut core, "b", run, "one").first_job();
    found(&mut core, "c", run, "one");
    assert_eq!(asked(&core.event("b", Event::DatasetChanged { dataset: name() })), ["b", "c"]);
    core.run("b", &claim_of(&job), engine_failure());
    for host in ["b", "c"] {
        found(&mut core, host, run, "two");
    }
    assert_eq!(wait_for_outcome(&mut core, run), Some(RunOutcome::Infra));
}

#[test]
fn p39_a_step_with_gpus_gets_its_version_from_a_host_that_has_them() {
    let mut core = fleet();
    let capacity = Capacity { gpus: 1, ..Capacity::default() };
    let capabilities = Capabilities::of_this_version();
    core.join_saying("d", Hello { capabilities, capacity, datasets: [name()].into(), ..hello("d", 1, Vec::new()) });
    let (run, _) = core.submit_file(&THREE.replace("cache: true", "cache: true, resources: {gpus: 1}"));
    assert_eq!(asked(&core.resolve("a", run, Some(image()))), ["d"]);
    let pinned = found(&mut core, "d", run, "one");
    assert_eq!(pinned.queues(), [own_queue("d")]);

    // The steps that wait for the GPU end, although a host without one still has their version.
    core.event("d", Event::DatasetChanged { dataset: name() });
    found(&mut core, "b", run, "one");
    found(&mut core, "d", run, "two");
    core.run("d", &claim_of(&pinned.first_job()), engine_failure());
    assert_eq!(wait_for_outcome(&mut core, run), Some(RunOutcome::Infra));
}

#[test]
fn p39_another_host_is_asked_if_the_first_cannot_read_its_copy() {
    let mut core = fleet();
    let run = submit(&mut core, CACHED);
    let unusable = || ScanResult::Unusable("it is empty".to_owned());
    assert_eq!(asked(&answer(&mut core, "b", run, unusable())), ["c"]);
    answer(&mut core, "c", run, unusable());
    assert_eq!(wait_for_outcome(&mut core, run), Some(RunOutcome::Infra));
    assert!(core.outcome_text(run, "s").contains("no worker can read the data set d: on b, it is empty"));
}

#[test]
fn p39_lost_questions_are_repeated_and_a_new_leader_keeps_the_pin() {
    let mut core = fleet();
    let run = submit(&mut core, THREE);
    assert_eq!(asked(&core.ticks(CoreConfig::default().resend_ticks)), ["b"]);
    found(&mut core, "b", run, "one");
    assert!(core.restart().jobs().is_empty());
    assert_eq!(asked(&core.ticks(1)), ["b", "c"]);
    let known = found(&mut core, "c", run, "one");
    assert_eq!((known.queues(), known.has("dataset_pinned")), (vec![own_queue("c")], false));
}
