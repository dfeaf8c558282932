//! `concurrency` on a pipeline: the runs of one group run one after the other.

use longshore_core::journal::RunOutcome;
use longshore_protocol::Outcome;
use longshore_protocol::outcome::CancelledBy;

use crate::harness::{NOTHING, ReadDecision, TestCore, cancel, claim_of, names};

#[test]
fn a_run_waits_for_the_older_ones_of_its_group_also_under_a_new_leader() {
    let mut core = TestCore::with_current_worker();
    let file = |group| format!("concurrency: {group}\nsteps:\n- {{name: deploy}}");
    let (first, submitted) = core.submit_file(&file("main"));
    let (second, waiting) = core.submit_file(&file("main"));
    core.submit_file(&file("main"));
    assert_eq!(names(&waiting), NOTHING);
    assert_eq!(names(&core.submit_file(&file("other")).1), ["deploy"]);
    assert_eq!(names(&core.restart()), NOTHING);
    assert!(core.explained(second, "deploy").contains(&format!("it waits for the end of run {first}")));
    let next = core.end(&submitted.first_job(), Outcome::Passed).dispatched();
    assert_eq!(next.iter().map(|claim| claim.run).collect::<Vec<_>>(), [second]);
}

#[test]
fn a_newer_run_cancels_the_older_one_and_begins_after_its_clean_up() {
    let mut core = TestCore::with_current_worker();
    let file = "concurrency: {group: main, cancel: true}\nsteps:\n- {name: deploy}\n- {name: unlock, when: always}";
    let (older, submitted) = core.submit_file(file);
    let deploy = claim_of(&submitted.first_job());
    core.accept("a", &deploy);
    let (newer, submitted) = core.submit_file(file);
    assert_eq!(submitted.commands(), [cancel("a", &deploy, CancelledBy::NewerRun)]);
    let ended = core.finish("a", &deploy, Outcome::Cancelled { by: CancelledBy::NewerRun });
    assert_eq!(names(&ended), ["unlock"]);
    assert_eq!(core.end(&ended.first_job(), Outcome::Passed).first_job().run, newer);
    assert_eq!(core.run_outcome(older), Some(RunOutcome::Cancelled));
}
