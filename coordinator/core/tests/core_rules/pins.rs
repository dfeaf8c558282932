//! P24: the steps of a run get one content, also if it is lost, found late, or on one host only.

use longshore_core::Decision;
use longshore_core::journal::{Entry, Input, JobQueue};
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptResult, Event, Finished, Hello};
use longshore_protocol::job::Job;
use longshore_protocol::outcome::InfraCause::{self, ImageDiffers, ImageMissing};
use longshore_protocol::pull::PullPolicy;
use longshore_protocol::{ImageHash, InfraStage, Outcome, RunId, SnapshotId};

use crate::harness::{ReadDecision, TestCore, claim_of, hello, image, orders, own_queue};

const IN_TURN: &str = "steps:\n- {name: x}\n- {name: y, needs: [x]}";
const DB: &str = "services: [{name: db, image: db}]";

fn fleet(hosts: &[&'static str]) -> TestCore {
    let mut core = TestCore::new();
    for host in hosts {
        let capabilities = Capabilities::of_this_version();
        core.join_saying(host, Hello { capabilities, pull: Some(PullPolicy::Missing), ..hello(host, 1, Vec::new()) });
    }
    core
}

fn content(name: &str) -> ImageHash {
    ImageHash::of(name.as_bytes())
}

/// A host cannot start a job, and has these of its other images. Returns what follows once the backoff is over.
fn refuse(core: &mut TestCore, host: &'static str, job: &Job, cause: InfraCause, has: &[&str]) -> Decision {
    let other_images = has.iter().map(|name| ((*name).to_owned(), content(name))).collect();
    let result = AttemptResult { other_images, ..AttemptResult::bare(Outcome::infra(InfraStage::Prepare, cause)) };
    core.accept(host, &claim_of(job));
    core.event(host, Event::Finished(Finished { claim: claim_of(job), result }));
    core.now += 60_000;
    core.input(&Input::WakeUp)
}

fn answers(core: &TestCore) -> usize {
    core.journal.iter().filter(|(entry, _)| matches!(entry, Entry::ImageResolved { .. })).count()
}

fn find(core: &mut TestCore, host: &'static str, run: RunId, name: &str) -> Decision {
    core.resolve_name(host, run, name, Some(content(name)))
}

/// Checks that a decision begins to move an image between two hosts, and completes that.
fn travel(core: &mut TestCore, begun: &Decision, name: &str, from: &'static str, to: &'static str) -> Decision {
    let snapshot = SnapshotId::of_image(content(name));
    let commands = begun.commands();
    let is_push = |order: &Control| matches!(order, Control::Push(it) if it.snapshot == snapshot && it.base == name);
    assert!(commands.iter().any(|(host, order)| host == from && is_push(order)), "{commands:?}");
    assert_eq!(orders(&core.pushed(from, &snapshot)), [format!("{to}: fetch")]);
    core.fetched(to, &snapshot)
}

#[test]
fn content_that_a_step_or_a_closed_row_has_used_is_never_given_up() {
    for first in ["{name: x}", "{name: x, for_each: {range: 1}}"] {
        let mut core = fleet(&["a"]);
        let (run, _) = core.submit_file(&format!("steps:\n- {first}\n- {{name: y, needs: [x]}}"));
        let resolved = find(&mut core, "a", run, "base");
        let mut next = core.pass_first("a", &resolved);
        while core.run_outcome(run).is_none() {
            assert_eq!(next.first_job().base.image(), Some(image()));
            next = refuse(&mut core, "a", &next.first_job(), ImageMissing, &[]);
        }
        assert!(core.outcome(run, "y").unwrap().is_infra());
        core.restart();
        assert_eq!(core.retry(run, &[]).first_job().base.image(), Some(image()));
        assert_eq!(answers(&core), 1);
    }
}

#[test]
fn lost_content_is_kept_for_an_open_attempt_and_tried_on_another_host() {
    let mut core = fleet(&["a", "b", "c"]);
    let (run, _) = core.submit_file("steps:\n- {name: x}\n- {name: y}");
    let jobs = find(&mut core, "a", run, "base").jobs();
    core.accept("b", &claim_of(&jobs[0].1));
    let again = refuse(&mut core, "a", &jobs[1].1, ImageMissing, &[]);
    assert_eq!((again.queues(), again.first_job().base.image()), (vec![own_queue("c")], Some(image())));
}

#[test]
fn lost_content_that_nothing_has_used_is_resolved_anew() {
    let mut core = fleet(&["a"]);
    let (run, _) = core.submit_file(IN_TURN);
    let job = find(&mut core, "a", run, "base").first_job();
    let lost = refuse(&mut core, "a", &job, ImageMissing, &[]);
    assert!(lost.jobs().is_empty() && orders(&lost) == ["a: pull"]);
    assert_eq!(core.resolve("a", run, Some(content("new"))).first_job().base.image(), Some(content("new")));
}

#[test]
fn a_missing_image_is_asked_for_before_each_attempt_and_after_a_retry() {
    let mut core = fleet(&["a"]);
    let (run, mut asked) = core.submit_file(IN_TURN);
    while core.run_outcome(run).is_none() {
        assert!(asked.jobs().is_empty() && orders(&asked) == ["a: pull"]);
        let job = core.resolve("a", run, None).first_job();
        assert!(job.images.unresolved.contains("base"));
        asked = refuse(&mut core, "a", &job, ImageMissing, &[]);
    }
    assert_eq!(answers(&core), 1, "the journal does not grow with the questions");
    assert_eq!(orders(&core.retry(run, &[])), ["a: pull"]);
    let job = find(&mut core, "a", run, "base").first_job();
    assert!(job.base.image() == Some(image()) && job.images.unresolved.is_empty());
}

#[test]
fn the_host_that_finds_a_missing_image_resolves_it_for_all_steps() {
    let mut core = fleet(&["a", "b"]);
    let (run, _) = core.submit_file(IN_TURN);
    core.resolve("a", run, None);
    let job = core.resolve("b", run, None).first_job();
    core.restart();
    assert_eq!(orders(&refuse(&mut core, "b", &job, ImageDiffers, &[])), ["b: pull"]);
    let resolved = find(&mut core, "b", run, "base");
    assert_eq!(core.pass_first("b", &resolved).first_job().base.image(), Some(image()));
}

#[test]
fn a_step_goes_to_the_image_of_its_service_and_only_what_a_host_lacks_travels() {
    let mut core = fleet(&["a", "b"]);
    let services = "services: [{name: db, image: db}, {name: web, image: web}]";
    let (run, _) = core.submit_file(&format!("steps:\n- {{name: x, {services}}}\n- {{name: y, {services}}}"));
    find(&mut core, "a", run, "base");
    find(&mut core, "a", run, "web");
    let jobs = find(&mut core, "a", run, "db").jobs();
    assert_eq!(refuse(&mut core, "b", &jobs[0].1, ImageDiffers, &["web"]).queues(), [own_queue("a")]);
    let waits = refuse(&mut core, "b", &jobs[1].1, ImageDiffers, &["web"]);
    assert_eq!(orders(&waits), ["a: push"]);
    assert_eq!(travel(&mut core, &waits, "db", "a", "b").queues(), [own_queue("b")]);
}

#[test]
fn the_image_of_a_service_travels_to_the_files_of_the_parent() {
    let mut core = fleet(&["a", "b", "c"]);
    let (run, _) = core.submit_file(&format!("steps:\n- {{name: x}}\n- {{name: y, from: x, {DB}}}"));
    let resolved = core.resolve("a", run, Some(image()));
    core.pass_first("c", &resolved);
    let job = find(&mut core, "a", run, "db").first_job();
    let waits = refuse(&mut core, "c", &job, ImageDiffers, &[]);
    assert!(waits.jobs().is_empty());
    assert_eq!(travel(&mut core, &waits, "db", "a", "c").queues(), [own_queue("c")]);
}

#[test]
fn images_of_different_hosts_meet_on_one() {
    let mut core = fleet(&["a", "b", "c"]);
    let (run, _) = core.submit_file("steps:\n- {name: x, services: [{name: db, image: db}, {name: web, image: web}]}");
    find(&mut core, "c", run, "db");
    let job = find(&mut core, "b", run, "web").first_job();
    let waits = refuse(&mut core, "a", &job, ImageDiffers, &[]);
    assert_eq!(travel(&mut core, &waits, "web", "b", "c").queues(), [own_queue("c")]);
}

#[test]
fn an_older_worker_in_the_pool_does_not_turn_pins_off() {
    let mut core = fleet(&["new"]);
    core.join("first", "first", 1);
    let (run, asked) = core.submit_file(IN_TURN);
    assert_eq!(orders(&asked), ["new: pull"]);
    let (queue, job) = find(&mut core, "new", run, "base").jobs().remove(0);
    assert_eq!(job.images.pinned["base"].image, content("base"));
    assert!(matches!(queue, JobQueue::Pool2(_)), "a worker of 0.1.0 would ignore the pin");
}

#[test]
fn a_pinned_service_avoids_older_workers_until_the_upgrade_is_rolled_back() {
    let mut core = fleet(&["new"]);
    core.join_current("old", "old", 4);
    let (run, _) = core.submit_file(&format!("steps:\n- {{name: x, {DB}}}\n- {{name: y, {DB}}}"));
    find(&mut core, "new", run, "base");
    let jobs = find(&mut core, "new", run, "db").jobs();
    assert_eq!(jobs.iter().map(|(queue, _)| queue).collect::<Vec<_>>(), [&own_queue("new")]);
    core.accept("new", &claim_of(&jobs[0].1));

    let is_sent = (0..200).any(|_| {
        core.heartbeat("old", Vec::new());
        core.ticks(1).jobs().iter().any(|(_, job)| job.step != jobs[0].1.step)
    });
    assert!(is_sent, "the second step still waits for the lost worker");
}
