//! `examples/batch/`, unchanged: the 164 tasks of `human-eval` on two hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use longshore_core::view::{RunOutcome, RunView};
use longshore_protocol::RunId;
use longshore_tests::FleetBuilder;
use longshore_tests::examples::{human_eval, provide_batch};
use longshore_tests::host::run_command;
use longshore_tests::private_services::PrivateServices;
use serde_json::{Value, json};

use crate::engines;
use crate::scenario::{HOSTS, Scenario, hosts_beside};

const TASKS: u64 = 164;

/// How many tasks run more than once. The stand-in's pattern of right answers repeats after four tasks.
const SAMPLED_TASKS: u64 = 24;

/// All tasks take some minutes on two CPUs.
const PATIENCE: Duration = Duration::from_mins(15);

/// A script that checks that pandas reads the same data from both result files, and then prints pass@1 and pass@3 as
/// the `human-eval` package computes them.
const ESTIMATE: &str = r#"
import json, sys
import pandas
from human_eval.evaluation import estimate_pass_at_k
lines, table = pandas.read_json(sys.argv[1], lines=True), pandas.read_csv(sys.argv[2])
columns = ["key", "repeat", "outcome", "exit", "attempts"]
pandas.testing.assert_frame_equal(lines[columns], table[columns])
tasks = (table.outcome == "passed").groupby(table.key)
print(json.dumps([estimate_pass_at_k(tasks.count().values, tasks.sum().values, k).mean() for k in (1, 3)]))
"#;

pub(super) async fn scores() -> String {
    let eval = Eval::start(&engines::shared()[..2], None).await;
    let right = eval.passes(eval.submit(&["--set=model=right"]).await, TASKS).await;
    assert_eq!(failed(&right), BTreeSet::new());
    for host in &HOSTS[..2] {
        let attempts = eval.scenario.fleet.worker_metric(host, "longshore_worker_steps_total").await;
        assert!(attempts > 1.0, "{host} has run no row");
    }

    let run = eval.submit(&["--set=model=sampled", "--set=samples=3", &format!("--limit={SAMPLED_TASKS}")]).await;
    eval.passes(run, SAMPLED_TASKS).await;
    let ours = eval.pass_at_1_and_3(run).await;
    let theirs = eval.estimate_of_the_package(run).await;
    for (estimate, expected) in [(ours, theirs), (theirs, [0.5, 0.75])] {
        assert!(estimate.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-9), "{estimate:?}, not {expected:?}");
    }
    let evidence = format!("{TASKS} right answers pass; pass@1 and pass@3 are {ours:?}");
    eval.scenario.finish(format!("{evidence}, as the package says; pandas reads both formats")).await
}

pub(super) async fn kills() -> String {
    // This test starts its own services, because the other tests share their broker and Docker Engines.
    let own = PrivateServices::new("human-eval");
    own.start("rabbitmq,docker-1");
    let engines = [own.env("LONGSHORE_TEST_DOCKER_1"), engines::shared()[1].clone()];
    let mut eval = Eval::start(&engines, Some(&own.env("LONGSHORE_TEST_AMQP"))).await;
    let first_tasks = eval.submit(&["--set=model=broken", &format!("--limit={SAMPLED_TASKS}")]).await;
    let undisturbed = eval.passes(first_tasks, SAMPLED_TASKS).await;

    let run = eval.submit(&["--set=model=broken"]).await;
    let mut finished = eval.until_results(run, 15).await;
    eval.scenario.fleet.kill_worker("two").await;
    eval.scenario.join(&["two"]).await;
    finished.extend(eval.until_results(run, 40).await);
    eval.scenario.fleet.kill_coordinator().await;
    eval.scenario.fleet.start_coordinator().await;
    for (service, results) in [("rabbitmq", 65), ("docker-1", 90)] {
        finished.extend(eval.until_results(run, results).await);
        own.kill(service);
        own.restart(service);
    }
    let disturbed = eval.passes(run, TASKS).await;

    let result = |record: &Value| json!([record["key"], record["outcome"], record["exit"], record["values"]]);
    for (with_faults, without) in disturbed.iter().zip(&undisturbed) {
        assert_eq!(result(with_faults), result(without));
    }
    assert_eq!(failed(&disturbed), every_third());
    for record in &finished {
        assert!(disturbed.contains(record), "a finished row has changed: {record}");
    }
    eval.scenario.finish("the 55 broken answers fail, as without faults; no finished row ran again".to_owned()).await
}

fn failed(records: &[Value]) -> BTreeSet<String> {
    let not_passed = records.iter().filter(|record| record["outcome"] != "passed");
    let key = |record: &Value| {
        assert_eq!((&record["outcome"], &record["exit"]), (&json!("failed"), &json!(1)), "{record}");
        record["key"].as_str().expect("a text").to_owned()
    };
    not_passed.map(key).collect()
}

fn every_third() -> BTreeSet<String> {
    (0..TASKS).step_by(3).map(|number| format!("HumanEval/{number}")).collect()
}

/// Two hosts with Python, and a copy of the example with its data.
struct Eval {
    scenario: Scenario,
}

impl Eval {
    async fn start(engines: &[String], amqp: Option<&str>) -> Self {
        let fleet = hosts_beside(engines, &["default"; 2], &[]);
        let fleet = amqp.into_iter().fold(fleet, FleetBuilder::amqp).prepare();
        provide_batch(fleet.dir(), [&engines[0], &engines[1]]);
        Self { scenario: Scenario::start(fleet, &HOSTS[..2]).await }
    }

    async fn submit(&self, flags: &[&str]) -> RunId {
        let fleet = &self.scenario.fleet;
        let (run, submit) = fleet.submit_by_command(&fleet.dir().join("batch/human-eval.yaml"), flags);
        let (code, output) = submit.exits().await;
        assert_eq!(code, 0, "longshore submit: {output:?}");
        run
    }

    /// Waits for the run's end, and returns the records of `test`.
    async fn passes(&self, run: RunId, tasks: u64) -> Vec<Value> {
        let run = self.scenario.fleet.run(run);
        run.settles_within(PATIENCE, RunOutcome::Passed).await;
        let records = run.results("test").await;
        assert_eq!(records.iter().filter(|record| record["repeat"] == 1).count() as u64, tasks);
        records
    }

    /// Waits until the step `test` has `count` results, and returns them. The step must not have all of its results
    /// yet.
    async fn until_results(&self, run: RunId, count: u64) -> Vec<Value> {
        let has = |view: &RunView| view.steps[2].rows.as_ref().is_some_and(|rows| rows.counts.results() >= count);
        let run = self.scenario.fleet.run(run);
        run.until(&format!("{count} results"), has).await;
        let records = run.results("test").await;
        assert!((records.len() as u64) < TASKS, "the run has ended before the fault");
        records
    }

    async fn pass_at_1_and_3(&self, run: RunId) -> [f64; 2] {
        let summary = self.scenario.fleet.cli(&["results", &run.to_string(), "test", "--output", "json"]).await;
        let summary: Value = serde_json::from_str(&summary).expect("one object");
        let all = summary["scores"]["pass_at_k"].as_array().unwrap_or_else(|| panic!("no pass@k in {summary}"));
        [1, 3].map(|k| {
            let estimate =
                all.iter().find(|estimate| estimate["k"] == k).and_then(|estimate| estimate["rate"].as_f64());
            estimate.unwrap_or_else(|| panic!("no pass@{k} in {summary}"))
        })
    }

    async fn estimate_of_the_package(&self, run: RunId) -> [f64; 2] {
        let fleet = &self.scenario.fleet;
        let mut args = vec!["-c".to_owned(), ESTIMATE.to_owned()];
        for format in ["jsonl", "csv"] {
            let file = fleet.dir().join(format!("results.{format}"));
            let records = fleet.cli(&["results", &run.to_string(), "test", "--format", format]).await;
            std::fs::write(&file, records).expect("writable");
            args.push(file.display().to_string());
        }
        let python = human_eval().join("bin/python").display().to_string();
        let printed = run_command(&python, &args.iter().map(String::as_str).collect::<Vec<_>>());
        serde_json::from_str(&printed).expect("two numbers")
    }
}
