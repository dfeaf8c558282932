//! A small run starts soon beside a large one. Coordinator and worker are real, broker and Engine are fakes.

use longshore_core::view::{RunOutcome, StepPhase};
use longshore_memory_fleet::{Answer, Fleet, Method, Scope, until};
use longshore_protocol::RunId;
use longshore_wire::runs::SubmitRequest;
use serde_json::json;

const SLOTS: u32 = 4;

/// The duration of each step of the large run. The time limits below are multiples of it.
const STEP_SECS: u64 = 10;

const SMALL_PIPELINE: &str = "name: small\ndefaults: {image: i}\nsteps:\n  - {name: a, run: 'true'}\n  \
                              - {name: b, from: a, run: 'true'}\n  - {name: c, needs: [b], run: 'true'}\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: ten thousand steps"]
async fn a_run_of_three_steps_starts_within_the_length_of_one_step_beside_a_run_of_ten_thousand() {
    let scopes = [Scope::Submit, Scope::Cancel];
    let tenants = Fleet::builder().token("big", "big", &scopes).token("small", "small", &scopes);
    let fleet = tenants.worker(|config, _| config.slots = SLOTS).start().await;

    let big = submit_as(&fleet, "big", &large_pipeline()).await;
    until("all slots are busy", async || running_steps(&fleet, big).await >= SLOTS as usize).await;
    let small = submit_as(&fleet, "small", SMALL_PIPELINE).await;
    let view = fleet.settled(small).await;

    assert_eq!(view.summary.outcome, Some(RunOutcome::Passed));
    let submitted = view.summary.submitted_at_ms;
    let waited = view.steps[0].attempts[0].started_at_ms.unwrap() - submitted;
    let took = view.summary.settled_at_ms.unwrap() - submitted;
    println!(
        "beside 10,000 steps of {STEP_SECS} s on {SLOTS} slots, the run of three steps started after {waited} ms \
         and settled after {took} ms"
    );
    assert!(fleet.run(big).await.summary.steps_settled < 1_000, "the large run is still going");
    // Extra time for the coordinator and the worker, on a machine that is also running other tests.
    let overhead = 8_000;
    assert!(waited <= STEP_SECS * 1_000 + overhead, "it started after {waited} ms");

    let cancel = fleet.anonymous(Method::POST, &format!("/v1/runs/{big}/cancel"));
    Answer::of(cancel.bearer_auth("big").json(&json!({}))).await.ok();
    fleet.check_and_stop().await;
}

fn large_pipeline() -> String {
    let numbers: Vec<String> = (0..10_000).map(|n| n.to_string()).collect();
    format!(
        "name: large\nsteps:\n  - {{name: s, image: i, matrix: {{n: [{}]}}, run: sleep {STEP_SECS}}}\n",
        numbers.join(", ")
    )
}

/// Submits a pipeline with a tenant's token, which is the tenant's name.
async fn submit_as(fleet: &Fleet, tenant: &str, yaml: &str) -> RunId {
    let run = RunId::new();
    let pipeline = longshore_pipeline::parse("p.yaml", yaml).unwrap_or_else(|errors| panic!("{errors}"));
    let body = SubmitRequest { run: Some(run), pipeline };
    Answer::of(fleet.anonymous(Method::POST, "/v1/runs").bearer_auth(tenant).json(&body)).await.ok();
    run
}

async fn running_steps(fleet: &Fleet, run: RunId) -> usize {
    fleet.run(run).await.steps.iter().filter(|step| step.phase == StepPhase::Running).count()
}
