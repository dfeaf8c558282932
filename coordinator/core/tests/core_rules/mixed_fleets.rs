//! P28: a worker of 0.1.0 would ignore a step's inputs, and pass it.

use longshore_core::journal::JobQueue;
use longshore_protocol::{Outcome, PoolName};

use crate::harness::{NOTHING, ReadDecision, TestCore, names, own_queue, pool_queue, step};

#[test]
fn p28_a_pipeline_with_newer_keys_waits_for_a_newer_worker_and_holds_up_no_other() {
    let mut core = TestCore::new();
    core.join("old", "e", 1);
    let (run, submitted) = core.submit_file("steps:\n- {name: build, outputs: [dist]}");
    assert_eq!(names(&submitted), NOTHING);
    assert!(core.explained(run, "build").ends_with("do not know: upgrade one of them"));
    assert_eq!(core.submit(vec![step("plain")]).1.queues(), [pool_queue()]);
    assert_eq!(core.join_current("a", "f", 1).queues(), [JobQueue::Pool2(PoolName::default())]);
}

#[test]
fn p28_children_do_not_go_to_an_older_worker_beside_their_files() {
    let mut core = TestCore::new();
    core.join("old", "e", 9);
    core.join_current("a", "e", 1);
    let (_, submitted) = core
        .submit_file("steps:\n- {name: build}\n- {name: test, from: build, matrix: {v: [1, 2, 3]}, outputs: [out]}");
    assert_eq!(core.end(&submitted.first_job(), Outcome::Passed).queues(), [own_queue("a")]);
}

#[test]
fn p28_many_steps_for_one_newer_worker_do_not_keep_the_older_ones_idle() {
    let mut core = TestCore::new();
    core.join("old", "e", 4);
    core.join_current("a", "f", 1);
    core.submit_file("steps:\n- {name: test, matrix: {v: [1, 2, 3, 4, 5, 6, 7, 8]}, outputs: [out]}");
    assert_eq!(core.submit(["w", "x", "y", "z"].map(step).into()).1.queues(), vec![pool_queue(); 4]);
}
