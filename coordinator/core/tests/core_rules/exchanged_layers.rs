//! People, earlier releases and hosts that commit never get exchanged layers.

use longshore_core::Decision;
use longshore_pipeline::{PlannedStep, SnapshotRule};
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::control::Control;
use longshore_protocol::event::Hello;
use longshore_protocol::transfer::{Location, TransferEnd, TransferFault};
use longshore_protocol::{BlobHash, SnapshotId};

use crate::harness::{ReadDecision, TestCore, cached, child, claim, hello, orders, step};

fn kept(step: PlannedStep) -> PlannedStep {
    PlannedStep { snapshot: SnapshotRule::Always, ..step }
}

/// The `may_exchange` of each push that a decision orders.
fn pushes(decision: &Decision) -> Vec<bool> {
    let may_exchange = |control: &Control| match control {
        Control::Push(push) => Some(push.may_exchange),
        _ => None,
    };
    decision.commands().iter().filter_map(|(_, control)| may_exchange(control)).collect()
}

/// Host `a` has pushed the exchanged layers of a step with many children, and `b` is fetching them.
fn pushed_exchanged() -> (TestCore, SnapshotId) {
    let mut core = TestCore::new();
    core.join_newest("a", 1);
    core.join_newest("b", 1);
    let children = (0..9).map(|n| child(&format!("c{n}"), "s"));
    let (run, submitted) = core.submit([step("s")].into_iter().chain(children).collect());
    assert_eq!(pushes(&core.pass_first("a", &submitted)), [true]);
    let snapshot = core.snapshot_of(run, "s");
    let to = Location::Blobs { manifest: BlobHash::of(b"dumps"), parts: Vec::new(), exchanged: true };
    assert_eq!(orders(&core.transfer("a", &snapshot, TransferEnd::Pushed { to })), ["b: fetch"]);
    (core, snapshot)
}

#[test]
fn p23_a_host_that_cannot_take_exchanged_layers_gets_ordinary_ones_at_once() {
    let (mut core, snapshot) = pushed_exchanged();
    assert_eq!(pushes(&core.transfer_failed("b", &snapshot, TransferFault::CannotFetch)), [false]);
    assert_eq!(orders(&core.pushed("a", &snapshot)), ["b: fetch"]);
}

#[test]
fn p28_an_earlier_release_is_never_told_to_fetch_exchanged_layers() {
    let (mut core, snapshot) = pushed_exchanged();
    core.join_host("old", 1, "default");
    let later = core.ticks(1);
    assert_eq!((orders(&later), pushes(&later)), (vec!["a: push".to_owned()], vec![false]));
    assert_eq!(orders(&core.pushed("a", &snapshot)), ["old: fetch"]);
}

#[test]
fn p28_a_step_exchanges_unless_a_person_or_an_earlier_release_may_use_its_image() {
    for (parent, engine_of_old, expected) in
        [(step("s"), "e", true), (step("s"), "a", false), (kept(step("s")), "e", false)]
    {
        let mut core = TestCore::new();
        core.join_newest("a", 1);
        core.join_current("old", engine_of_old, 1);
        assert_eq!(core.submit(vec![parent, child("c", "s")]).1.first_job().may_exchange, expected);
    }
}

#[test]
fn p28_workers_of_one_engine_get_ordinary_images_unless_they_keep_their_layers_in_one_place() {
    let newest = Capabilities::of_this_version();
    let without_store = newest.without([Capability::Confinement].into_iter().collect());
    for (all, expected) in [([newest; 2], true), ([without_store; 2], true), ([newest, without_store], false)] {
        let mut core = TestCore::new();
        for (worker, capabilities) in ["a", "b"].into_iter().zip(all) {
            core.join_saying(worker, Hello { capabilities, ..hello("e", 1, Vec::new()) });
        }
        assert_eq!(core.submit(vec![step("s"), child("c", "s")]).1.first_job().may_exchange, expected);
    }
}

#[test]
fn p25_a_kept_snapshot_comes_neither_from_a_running_exchange_nor_from_its_record() {
    for has_ended in [false, true] {
        let mut core = TestCore::new();
        core.join_newest("a", 4);
        let (_, first) = core.submit_resolved(vec![cached(step("s")), child("c", "s")]);
        if has_ended {
            core.pass_first("a", &first);
            core.records.values_mut().next().unwrap().shared.result.may_be_exchanged = true;
        }
        let (run, second) = core.submit_resolved(vec![kept(cached(step("s"))), child("c", "s")]);
        assert_eq!(second.dispatched(), [claim(run, "s", 1)]);
    }
}

#[test]
fn p25_a_kept_snapshot_is_a_hit_only_while_its_own_host_has_it() {
    for (holder, jobs) in [("a", 0), ("b", 1)] {
        let mut core = TestCore::new();
        core.join_newest("a", 1);
        let (run, first) = core.submit_resolved(vec![kept(cached(step("s")))]);
        core.pass_first("a", &first);
        core.join_newest("b", 1);
        core.has_snapshot(holder, core.snapshot_of(run, "s"));
        core.ticks(3);
        core.heartbeat("a", Vec::new());
        core.heartbeat("b", Vec::new());
        assert_eq!(core.submit_resolved(vec![kept(cached(step("s")))]).1.dispatched().len(), jobs, "{holder}");
    }
}
