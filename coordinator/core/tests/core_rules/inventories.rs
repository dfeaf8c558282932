//! P7: heartbeats carry the changes of a worker's snapshots and images.

use std::collections::BTreeSet;

use longshore_core::journal::Input;
use longshore_core::{CoreConfig, Decision};
use longshore_pipeline::PlannedStep;
use longshore_protocol::control::Control;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::heartbeat::{Heartbeat, SNAPSHOTS_MAX};
use longshore_protocol::inventory::InventoryReporter;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::pull::{ImageKey, PullPolicy};
use longshore_protocol::{RunId, SnapshotId};

use crate::harness::{ReadDecision, TestCore, cached, child, claim, orders, own_queue, snapshot, step, to};
use crate::locality::{create, fleet};
use crate::sandboxes::sandbox;

/// More snapshots than heartbeats may repeat.
const MANY: usize = 20;

fn named(numbers: impl IntoIterator<Item = usize>) -> Vec<SnapshotId> {
    numbers.into_iter().map(|number| SnapshotId(format!("longshore/cache:{number:04}"))).collect()
}

fn heartbeat_of(core: &TestCore, worker: &'static str, reporter: &InventoryReporter) -> Heartbeat {
    let mut heartbeat = Heartbeat { pull: Some(PullPolicy::Missing), ..core.new_heartbeat(worker, Vec::new()) };
    reporter.fill(&mut heartbeat);
    heartbeat
}

/// The worker sends a heartbeat, and gets the answers.
fn beat(core: &mut TestCore, worker: &'static str, reporter: &mut InventoryReporter) -> Decision {
    let decision = core.input(&Input::Heartbeat(heartbeat_of(core, worker, reporter)));
    for (_, control) in decision.commands() {
        reporter.hear(&control);
    }
    decision
}

/// A worker whose many snapshots the leader has acknowledged.
fn acknowledged(core: &mut TestCore, worker: &'static str, more: &[SnapshotId]) -> InventoryReporter {
    let mut reporter = InventoryReporter::default();
    reporter.set([&named(0..MANY), more].concat(), Vec::new());
    beat(core, worker, &mut reporter);
    assert_eq!(heartbeat_of(core, worker, &reporter).snapshots, []);
    reporter
}

fn known(core: &TestCore) -> Vec<SnapshotId> {
    core.snapshots().into_iter().map(|view| view.snapshot).collect()
}

#[test]
fn p7_long_lists_are_acknowledged_once_and_few_changes_not_at_all() {
    let mut core = fleet(8);
    let mut reporter = InventoryReporter::default();
    reporter.set(named(0..3), Vec::new());
    assert_eq!(beat(&mut core, "a", &mut reporter).commands(), []);
    reporter.set(named(0..MANY), Vec::new());
    assert_eq!(beat(&mut core, "a", &mut reporter).commands(), [to("a", Control::Listed { version: 2 })]);
    assert_eq!(beat(&mut core, "a", &mut reporter), Decision::default());

    reporter.set(named(1..=MANY), Vec::new());
    assert_eq!(beat(&mut core, "a", &mut reporter), Decision::default());
    assert_eq!(known(&core), named(1..=MANY));
    reporter.set(named(MANY..2 * MANY), Vec::new());
    assert_eq!(beat(&mut core, "a", &mut reporter).commands(), [to("a", Control::Listed { version: 4 })]);
    assert!(heartbeat_of(&core, "a", &reporter).inventory.unwrap().snapshots.is_empty());
    assert_eq!(known(&core), named(MANY..2 * MANY));
}

#[test]
fn p7_changes_that_no_leader_acknowledges_do_not_pile_up() {
    let mut core = fleet(8);
    let mut reporter = acknowledged(&mut core, "a", &[]);
    for first in 0..SNAPSHOTS_MAX {
        reporter.set(named(first..first + MANY), Vec::new());
    }
    let heartbeat = heartbeat_of(&core, "a", &reporter);
    assert_eq!((heartbeat.snapshots.len(), heartbeat.inventory.unwrap().since), (MANY, None));
}

#[test]
fn p7_the_leader_holds_a_true_list_whichever_messages_are_lost_repeated_or_late() {
    let seed = std::env::var("SEED").map_or_else(|_| RunId::new().0.as_u64_pair().1, |seed| seed.parse().unwrap());
    println!("SEED={seed}");
    let mut state: u64 = seed;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(state >> 33).unwrap() % bound
    };
    let mut core =
        TestCore::with_config(CoreConfig { repeated_entries_max: 2, resend_ticks: 0, ..CoreConfig::default() });
    core.join("a", "a", 1);
    let mut reporter = InventoryReporter::default();
    let mut own = BTreeSet::new();
    // Each heartbeat that was ever sent, with the worker's snapshots at that moment.
    let mut sent = vec![(heartbeat_of(&core, "a", &reporter), Vec::new())];
    let mut answers = vec![Control::List];
    let mut expected = (0, Vec::new());
    for _ in 0..5_000 {
        match below(20) {
            0 => {
                core.restart();
                expected = (0, Vec::new());
            }
            1..6 => {
                own = &own ^ &BTreeSet::from([below(8)]);
                reporter.set(named(own.clone()), Vec::new());
            }
            6..10 => sent.push((heartbeat_of(&core, "a", &reporter), named(own.clone()))),
            10..14 => _ = reporter.hear(&answers[answers.len() - 1 - below(answers.len().min(3))]),
            _ => {
                let (heartbeat, snapshots) = sent[sent.len() - 1 - below(sent.len().min(4))].clone();
                let version = heartbeat.inventory.as_ref().unwrap().version;
                let commands = core.input(&Input::Heartbeat(heartbeat)).commands();
                if version >= expected.0 && commands != [to("a", Control::List)] {
                    expected = (version, snapshots);
                }
                answers.extend(commands.into_iter().map(|(_, control)| control));
                assert_eq!(known(&core), expected.1);
            }
        }
    }
}

#[test]
fn p7_a_new_leader_asks_a_limited_number_of_workers_in_each_tick() {
    let mut core = TestCore::without_replay();
    let join = |number: usize| {
        let worker: &'static str = format!("w{number}").leak();
        core.join_newest(worker, 1);
        (worker, acknowledged(&mut core, worker, &[]))
    };
    let mut workers: Vec<_> = (0..100).map(join).collect();
    core.restart();
    let mut asked = |core: &mut TestCore| {
        let answers = workers.iter_mut().flat_map(|(worker, reporter)| beat(core, worker, reporter).commands());
        answers.filter(|(_, control)| *control == Control::List).count()
    };
    assert_eq!([asked(&mut core), asked(&mut core)], [64, 0]);
    core.ticks(1);
    assert_eq!([asked(&mut core), asked(&mut core)], [36, 0]);
    assert_eq!(core.snapshots()[0].workers.len(), 100);
}

#[test]
fn p7_an_image_stays_known_without_being_listed_again_until_it_is_removed() {
    let mut core = fleet(8);
    let mut reporter = acknowledged(&mut core, "b", &[]);
    reporter.set(named(0..MANY), vec![ImageKey::of("base")]);
    beat(&mut core, "b", &mut reporter);
    core.ticks(20);
    beat(&mut core, "b", &mut reporter);
    assert_eq!(create(&mut core, "base").1.queues(), [own_queue("b")]);

    reporter.set(named(0..MANY), Vec::new());
    beat(&mut core, "b", &mut reporter);
    assert_eq!(orders(&create(&mut core, "base").1), ["a: pull"]);
}

#[test]
fn p7_a_worker_that_returns_lists_its_images_again() {
    let mut core = fleet(8);
    let mut reporter = acknowledged(&mut core, "b", &[]);
    assert!(core.ticks(CoreConfig::default().lease_ticks).has("lease_ended"));
    assert_eq!(beat(&mut core, "b", &mut reporter).commands(), [to("b", Control::List)]);
}

#[test]
fn p27_the_removal_of_a_copy_is_repeated_until_the_changes_confirm_it() {
    let mut core = fleet(8);
    let mut reporter = acknowledged(&mut core, "b", &[]);
    reporter.set([named(0..MANY), vec![SnapshotId("longshore/a:stale".to_owned())]].concat(), Vec::new());
    for _ in 0..2 {
        assert_eq!(orders(&beat(&mut core, "b", &mut reporter)), ["b: remove"]);
    }
    reporter.set(named(0..MANY), Vec::new());
    assert_eq!(beat(&mut core, "b", &mut reporter).commands(), []);
}

#[test]
fn p7_a_new_leader_gives_up_no_files_before_it_has_all_lists() {
    for has_copy in [true, false] {
        let mut core = fleet(8);
        let made_by = claim(RunId::new(), "s", 1);
        let files = KeptFiles { snapshot: snapshot(&made_by), made_by, engine: "a".into(), image: None, bytes: 1 };
        let copies = if has_copy { vec![files.snapshot.clone()] } else { Vec::new() };
        let mut reporter = acknowledged(&mut core, "b", &copies);
        core.restart();
        core.heartbeat("a", Vec::new());
        assert_eq!(beat(&mut core, "b", &mut reporter).commands(), [to("b", Control::List)]);

        let (run, _) = core.submit(sandbox(Some(files)));
        core.files_not_found("a", &claim(run, "s", 1));
        core.ticks(5);
        assert_eq!(core.outcome(run, "s"), None);

        let listed = beat(&mut core, "b", &mut reporter);
        let cause = core.outcome(run, "s").and_then(|outcome| outcome.cause());
        let expected =
            if has_copy { (vec![own_queue("b")], None) } else { (Vec::new(), Some(InfraCause::SnapshotLost)) };
        assert_eq!((listed.queues(), cause), expected);
    }
}

/// A new leader. The run of `steps` has left a cached snapshot on host `a`, which has lost it. Host `b` has not sent its
/// lists yet.
fn after_a_fail_over(steps: &[PlannedStep], has_copy: bool) -> (TestCore, InventoryReporter) {
    let mut core = TestCore::with_two_hosts(1);
    let (run, first) = core.submit_resolved(steps.to_vec());
    let second = core.pass_first("a", &first);
    core.pass_first("a", &second);
    let copies = if has_copy { vec![core.snapshot_of(run, "s")] } else { Vec::new() };
    let mut reporter = acknowledged(&mut core, "b", &copies);
    core.now += 10_000;
    core.restart();
    core.heartbeat("a", Vec::new());
    assert_eq!(beat(&mut core, "b", &mut reporter).commands(), [to("b", Control::List)]);
    (core, reporter)
}

#[test]
fn p7_a_cached_exclusive_step_does_not_run_again_because_a_new_leader_lacks_a_list() {
    let mut steps = vec![cached(step("s")), child("t", "s")];
    steps[0].spec.exclusive = true;
    for has_copy in [true, false] {
        let (mut core, mut reporter) = after_a_fail_over(&steps, has_copy);
        let (run, resolved) = core.submit_resolved(steps.clone());
        assert_eq!(
            (resolved.dispatched(), core.outcome(run, "s"), core.snapshots_named(&[])),
            (Vec::new(), None, None)
        );
        let next = if has_copy { "t" } else { "s" };
        assert_eq!(beat(&mut core, "b", &mut reporter).dispatched(), [claim(run, next, 1)]);
    }
}

#[test]
fn p7_a_new_leader_rebuilds_no_cached_snapshot_before_it_has_all_lists() {
    let steps = vec![cached(step("s")), child("t", "s")];
    for has_copy in [true, false] {
        let (mut core, mut reporter) = after_a_fail_over(&steps, has_copy);
        let (run, _) = core.submit_resolved(steps.clone());
        assert!(!core.files_not_found("a", &claim(run, "t", 1)).has("left_lost"));
        assert_eq!(core.ticks(2).dispatched(), []);
        let listed = beat(&mut core, "b", &mut reporter);
        assert_eq!((listed.has("left_lost"), listed.queues() == [own_queue("b")]), (!has_copy, has_copy));
    }
}
