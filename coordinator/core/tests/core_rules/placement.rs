//! Which worker a job is sent to: one that has the files.

use longshore_protocol::event::{AttemptResult, Event, Finished};
use longshore_protocol::job::Handover;
use longshore_protocol::{ImageHash, Outcome};

use crate::harness::{
    ReadDecision, TestCore, child, claim, files_of, own_queue, pool_queue, snapshot, step, with_cache_key,
};

#[test]
fn a_child_goes_to_the_worker_with_the_most_free_slots_beside_its_parents_engine() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.join("b", "e", 3);
    core.join("c", "elsewhere", 9);
    let (run, _) = core.submit(vec![step("s"), child("t", "s"), child("u", "s"), child("v", "s")]);
    let s = claim(run, "s", 1);
    let passed = core.commit("a", &s);
    let [a, b] = ["a", "b"].map(own_queue);
    assert_eq!(passed.queues(), [b.clone(), b, a], "b has 3 free slots, then 2, then 1 like a, which is first by id");
    assert!(passed.jobs().iter().all(|(_, job)| job.base == files_of(&s, Some(snapshot(&s)))));
}

#[test]
fn a_step_with_a_cache_key_goes_to_a_worker_that_has_the_files_on_the_same_image() {
    let cached = || with_cache_key(step("s"));
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.join("b", "f", 1);
    let first = core.submit(vec![cached()]).1;
    assert_eq!(first.queues(), [pool_queue()]);
    let Handover::Cached { id } = first.first_job().handover else { panic!("{:?}", first.first_job().handover) };
    // The worker derives the snapshot's full name from this id and the image.
    core.has_snapshot("b", id.on_image(ImageHash::of(b"image")));
    core.heartbeat("b", Vec::new());
    let (run, second) = core.submit(vec![cached()]);
    assert_eq!(second.queues(), [own_queue("b")]);

    // A step reports that the image has changed since: the snapshot on the old one is of no use.
    let s = claim(run, "s", 1);
    core.accept("b", &s);
    let newer = ImageHash::of(b"newer");
    let snapshot = Some(id.on_image(newer));
    let image = Some(newer);
    let result = AttemptResult { snapshot, image, ..AttemptResult::bare(Outcome::Passed) };
    core.event("b", Event::Finished(Finished { claim: s, result }));
    assert_eq!(core.submit(vec![cached()]).1.queues(), [pool_queue()]);
}
