//! P24: rows that name one image get one content, although the core forgets each finished row.

use longshore_core::Decision;
use longshore_core::journal::Input;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::event::Hello;
use longshore_protocol::job::Job;
use longshore_protocol::outcome::InfraCause::{self, ImageDiffers, ImageMissing};
use longshore_protocol::pull::PullPolicy;
use longshore_protocol::{ImageHash, InfraStage, Outcome, RunId};

use crate::harness::{ReadDecision, TestCore, claim_of, hello, orders};

const ROWS: &str = "- {name: s, image: '${{ row.n }}', for_each: {range: 3, parallel: 1}}";

/// Submits these steps. Their rows name the images `tag`, `other` and `tag`.
fn submit(steps: &str) -> (TestCore, RunId, Decision) {
    let mut core = TestCore::new();
    let capabilities = Capabilities::of_this_version();
    core.join_saying("a", Hello { capabilities, pull: Some(PullPolicy::Missing), ..hello("a", 1, Vec::new()) });
    let row = |(n, image)| (n, format!(r#"{{"n":"{image}"}}"#));
    core.rows.edited = [(1, "tag"), (2, "other"), (3, "tag")].map(row).into();
    let (run, submitted) = core.submit_file(&format!("steps:\n{steps}"));
    (core, run, submitted)
}

fn version(n: u8) -> ImageHash {
    ImageHash::of(&[n])
}

fn pass(core: &mut TestCore, job: &Job) -> Decision {
    core.run_in("a", &claim_of(job), "c", Outcome::Passed)
}

/// The host cannot start a job. Returns what follows once the backoff is over.
fn refuse(core: &mut TestCore, job: &Job, cause: InfraCause) -> Decision {
    core.run("a", &claim_of(job), Outcome::infra(InfraStage::Prepare, cause));
    core.now += 60_000;
    core.input(&Input::WakeUp)
}

/// Runs the first two rows, and returns the job of the third.
fn third_job(core: &mut TestCore, run: RunId, first: &Job) -> Job {
    assert_eq!(orders(&pass(core, first)), ["a: pull"]);
    let second = core.resolve_name("a", run, "other", Some(version(9))).first_job();
    core.restart();
    let next = pass(core, &second);
    assert!(orders(&next).is_empty(), "the name is not resolved again");
    next.first_job()
}

#[test]
fn p24_a_later_row_and_a_later_step_get_the_image_of_the_first_row() {
    let (mut core, run, _) = submit(&format!("{ROWS}\n- {{name: after, image: tag, needs: [s]}}"));
    let first = core.resolve_name("a", run, "tag", Some(version(1))).first_job();
    let third = third_job(&mut core, run, &first);
    let after = pass(&mut core, &third).first_job();
    assert_eq!([first, third, after].map(|job| job.base.image()), [Some(version(1)); 3]);
}

#[test]
fn p24_another_run_resolves_the_name_anew() {
    let (mut core, run, _) = submit(ROWS);
    core.resolve_name("a", run, "tag", Some(version(1)));
    assert_eq!(orders(&core.submit_file(&format!("steps:\n{ROWS}")).1), ["a: pull"]);
}

#[test]
fn p24_an_image_that_a_finished_row_has_used_is_never_given_up() {
    let (mut core, run, _) = submit(ROWS);
    let first = core.resolve_name("a", run, "tag", Some(version(1))).first_job();
    let mut job = third_job(&mut core, run, &first);
    loop {
        assert_eq!(job.base.image(), Some(version(1)));
        let next = refuse(&mut core, &job, ImageMissing);
        if core.run_outcome(run).is_some() {
            break;
        }
        job = next.first_job();
    }
    assert!(core.outcome(run, "s").unwrap().is_infra());
}

#[test]
fn p24_a_lost_image_that_no_row_has_used_is_resolved_anew() {
    let (mut core, run, _) = submit(ROWS);
    let job = core.resolve_name("a", run, "tag", Some(version(1))).first_job();
    assert_eq!(orders(&refuse(&mut core, &job, ImageMissing)), ["a: pull"]);
    let first = core.resolve_name("a", run, "tag", Some(version(2))).first_job();
    assert_eq!(third_job(&mut core, run, &first).base.image(), Some(version(2)));
}

#[test]
fn p24_a_row_does_not_run_on_an_image_that_was_found_late_before_it_is_pinned() {
    let (mut core, run, _) = submit(ROWS);
    let job = core.resolve_name("a", run, "tag", None).first_job();
    assert!(job.images.unresolved.contains("tag"));
    assert_eq!(orders(&refuse(&mut core, &job, ImageDiffers)), ["a: pull"]);
    let first = core.resolve_name("a", run, "tag", Some(version(1))).first_job();
    assert_eq!(third_job(&mut core, run, &first).base.image(), Some(version(1)));
}
