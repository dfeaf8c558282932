//! Sandboxes go to the hosts that have their images.

use longshore_core::Decision;
use longshore_core::journal::Input;
use longshore_pipeline::Parent;
use longshore_protocol::RunId;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::{Event, Hello};
use longshore_protocol::pull::{ImageKey, PullPolicy};

use crate::harness::{ReadDecision, TestCore, claim, hello, image, orders, own_queue};
use crate::sandboxes::sandbox;

/// The hosts `a` and `b`, each with four slots and room for this many sandboxes.
pub(crate) fn fleet(places: u64) -> TestCore {
    let mut core = TestCore::new();
    let capacity = Capacity { memory_bytes: Some(places << 30), millicpus: Some(8000), gpus: 0 };
    for host in ["a", "b"] {
        let capabilities = Capabilities::of_worker(capacity);
        let pull = Some(PullPolicy::Missing);
        core.join_saying(host, Hello { capabilities, capacity, pull, ..hello(host, 4, Vec::new()) });
    }
    core
}

pub(crate) fn create(core: &mut TestCore, image: &str) -> (RunId, Decision) {
    let mut steps = sandbox(None);
    steps[0].parent = Parent::Image(image.to_owned());
    core.submit(steps)
}

fn start_on(core: &mut TestCore, host: &'static str, run: RunId, decision: &Decision) {
    assert_eq!(decision.jobs()[0].0, own_queue(host));
    core.accept(host, &claim(run, "s", 1));
    core.start_in(host, &claim(run, "s", 1), "container");
}

/// Starts a sandbox of `base` on `a`, after a pull of this many seconds.
fn start_first(core: &mut TestCore, seconds: u32) {
    let (run, _) = create(core, "base");
    assert!(!orders(&core.ticks(seconds)).contains(&"b: look".to_owned()));
    let resolved = core.resolve("a", run, Some(image()));
    start_on(core, "a", run, &resolved);
}

#[test]
fn images_spread_and_requests_share_a_pull_that_holds_no_slot() {
    let mut core = fleet(8);
    for (image, order) in [("one", "a: pull"), ("two", "b: pull"), ("two", "b: pull"), ("three", "a: pull")] {
        let (_, submitted) = create(&mut core, image);
        assert_eq!((orders(&submitted), submitted.dispatched()), (vec![order.to_owned()], Vec::new()));
    }
}

#[test]
fn a_heartbeat_tells_where_an_image_is_under_any_spelling() {
    let mut core = fleet(8);
    let mut heartbeat = core.new_heartbeat("b", Vec::new());
    heartbeat.pull = Some(PullPolicy::Missing);
    heartbeat.images = vec![ImageKey::of("docker.io/library/base:latest")];
    core.input(&Input::Heartbeat(heartbeat));
    let (run, submitted) = create(&mut core, "base");
    start_on(&mut core, "b", run, &submitted);
}

#[test]
fn a_sandbox_waits_for_a_full_host_as_long_as_a_pull_takes() {
    for is_in_registry in [true, false] {
        let mut core = fleet(1);
        start_first(&mut core, 3);
        let (run, submitted) = create(&mut core, "base");
        assert!(submitted.dispatched().is_empty() && orders(&core.ticks(3)).is_empty());
        assert_eq!(orders(&core.ticks(1)), ["b: pull"]);
        core.resolve("b", run, is_in_registry.then(image));
        let moved = core.ticks(1);
        start_on(&mut core, "b", run, &moved);
    }
}

#[test]
fn a_crowded_host_shares_a_popular_image_before_it_is_full() {
    let mut core = fleet(100);
    start_first(&mut core, 1);
    for count in 2..=11 {
        let (run, submitted) = create(&mut core, "base");
        assert_eq!(orders(&submitted).len(), usize::from(count == 10));
        start_on(&mut core, "a", run, &submitted);
    }
}

#[test]
fn a_new_image_goes_to_a_host_with_its_family_only_if_that_shares_layers() {
    for (second_base, order) in [("base", "a: pull"), ("other", "b: pull")] {
        let mut core = fleet(8);
        for (name, base) in [("django-11", "base"), ("django-12", second_base)] {
            let resolved = Event::Resolved {
                run: RunId::new(),
                reference: name.to_owned(),
                image: Some(image()),
                digest: None,
                id: None,
                layers: [base, "packages", name].map(ImageKey::of_text).into(),
                pulled: false,
                rate_limited: false,
            };
            core.event("a", resolved);
        }
        assert_eq!(orders(&create(&mut core, "django-13").1), [order]);
    }
}
