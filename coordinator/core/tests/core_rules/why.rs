//! `longshore why`: what the journal and the live core say about a step.

use longshore_core::journal::{Entry, Input, Millis};
use longshore_core::why::{About, Charge, Why, why};
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::job::Handover;
use longshore_protocol::outcome::{InfraCause, InfraStage};
use longshore_protocol::{ExecutionId, ImageHash, Outcome, RunId};

use crate::harness::{
    FAILED, ReadDecision, TestCore, child, claim, engine_failure, pool_queue, running, step, with_cache_key,
    with_retries,
};

/// The response of the leading coordinator to `longshore why`.
fn explain(core: &TestCore, run: RunId, step: &str) -> Why {
    let present = core.present(run, ExecutionId::of_step(run, &step.into()), core.now);
    let entries: Vec<(Millis, Entry)> = core.journal.iter().map(|(entry, at)| (*at, entry.clone())).collect();
    let live = why(run, &step.into(), &entries, present.as_ref()).unwrap();
    // The journal alone explains the past.
    assert_eq!(why(run, &step.into(), &entries, None).unwrap().timeline, live.timeline);
    live
}

/// The sentences about one subject.
fn sentences(why: &Why, about: About) -> Vec<&str> {
    why.timeline.iter().filter(|entry| entry.about == about).map(|entry| entry.text.as_str()).collect()
}

#[test]
fn every_end_of_an_attempt_says_whose_fault_it_was() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![with_retries(1, step("s"))]);
    core.run("a", &claim(run, "s", 1), engine_failure());
    core.wake();
    core.run("a", &claim(run, "s", 2), Outcome::infra(InfraStage::Exec, InfraCause::HandedBack));
    core.run("a", &claim(run, "s", 3), FAILED);
    core.run("a", &claim(run, "s", 4), FAILED);
    let why = explain(&core, run, "s");
    let charges: Vec<Charge> = why.timeline.iter().filter_map(|entry| entry.charge).collect();
    assert_eq!(charges, [Charge::Fleet, Charge::Nobody, Charge::User, Charge::User]);
    let retried = sentences(&why, About::Retried);
    assert!(retried[0].starts_with("the fleet retries it (retry 1), after a wait of "), "{retried:?}");
    let others = ["it is dispatched to another worker", "its `retry` rule retries it (retry 1 of 1)"];
    assert_eq!(retried[1..], others);
    let settled = ["it failed with exit status 1; its one retry is used up"];
    assert_eq!(sentences(&why, About::Settled), settled);
    assert!(why.now.is_empty());
}

#[test]
fn poison_names_the_lost_workers() {
    let mut core = TestCore::new();
    let (run, _) = core.submit(vec![step("s")]);
    for (attempt, worker) in [(1, "a"), (2, "b"), (3, "c")] {
        core.join(worker, "e", 1);
        core.accept(worker, &claim(run, "s", attempt));
        core.ticks(20);
        let silent =
            format!("worker {worker} has been silent for 20 s: in 10 s its lease ends, and the attempt is lost");
        assert_eq!(explain(&core, run, "s").now[1], silent);
        core.ticks(10);
        if attempt < 3 {
            core.wake();
        }
    }
    let why = explain(&core, run, "s");
    let lost = sentences(&why, About::Ended);
    assert!(lost[2].starts_with("attempt 3 on worker c was lost: worker c sent no heartbeat"), "{lost:?}");
    let settled = sentences(&why, About::Settled)[0];
    assert!(settled.contains("poison: 3 workers") && settled.contains("a, b, c"), "{settled}");
}

#[test]
fn a_cache_miss_names_the_workers_that_could_have_had_the_files() {
    let cached = || with_cache_key(step("s"));
    let miss = |core: &mut TestCore, worker: &'static str, run: RunId| {
        core.run_in(worker, &claim(run, "s", 1), "c", FAILED);
        sentences(&explain(core, run, "s"), About::Cache)[0].to_owned()
    };
    let mut core = TestCore::new();
    let (run, _) = core.submit(vec![cached()]);
    core.join("a", "e", 2);
    assert_eq!(
        miss(&mut core, "a", run),
        "no snapshot was found for its cache key k: the only live worker of pool default had not reported one (a); 1 had \
         not reported any snapshots yet"
    );
    core.heartbeat("a", Vec::new());
    core.join("b", "f", 2);
    let (run, _) = core.submit(vec![cached()]);
    assert_eq!(
        miss(&mut core, "a", run),
        "no snapshot was found for its cache key k: none of the 2 live workers of pool default had reported one (a and \
         b); 1 had not reported any snapshots yet"
    );
    let Handover::Cached { id } = core.submit(vec![cached()]).1.first_job().handover else {
        panic!("it has a cache key")
    };
    core.has_snapshot("b", id.on_image(ImageHash::of(b"image")));
    core.heartbeat("b", Vec::new());
    let (run, _) = core.submit(vec![cached()]);
    assert_eq!(
        miss(&mut core, "b", run),
        "no snapshot was found for its cache key k: worker b had reported one, but it was gone or belonged to another \
         version of the image"
    );
}

#[test]
fn p20_files_out_of_reach_are_named_with_their_engine_and_worker() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s")]);
    core.commit("a", &claim(run, "s", 1));
    core.ticks(30); // the only worker is lost, with the job in its queue
    core.wake();
    let unreachable = "the files of s are on Engine e, but worker a is lost; the step continues when it is back, or \
                       when another worker of pool default can rebuild them";
    assert_eq!(explain(&core, run, "t").now, [unreachable]);
}

#[test]
fn p6_a_job_that_left_its_queue_unclaimed_says_when_it_counts_as_gone() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    core.heartbeat("a", Vec::new());
    core.ticks(1);
    core.input(&Input::QueueLength { queue: pool_queue(), messages: 0 });
    core.heartbeat("a", Vec::new());
    core.ticks(10);
    let now = explain(&core, run, "s").now;
    assert_eq!(now[1], "pool default has 1 worker alive, with 1 slot free");
    assert_eq!(
        now[2],
        "its job left the queue, and no worker has claimed it: in 20 s it counts as lost and is dispatched again"
    );
}

#[test]
fn p15_a_step_whose_output_fills_the_disk_says_so() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    let heartbeat = Heartbeat { full: vec![s.clone()], ..core.new_heartbeat("a", vec![running(&s)]) };
    core.input(&Input::Heartbeat(heartbeat));
    let full = "its output has filled its share of the worker's disk: the command blocks until more is stored";
    assert_eq!(explain(&core, run, "s").now[1], full);
    core.heartbeat("a", vec![running(&s)]);
    assert_eq!(explain(&core, run, "s").now.len(), 1);
}
