//! Snapshots and images move between hosts (P23, P24), here through a blob directory.

use longshore_engine::EngineError;
use longshore_protocol::control::Control;
use longshore_protocol::event::Event;
use longshore_protocol::job::{Base, Job};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::transfer::{TransferEnd, TransferFault};
use longshore_protocol::{ImageHash, Outcome, SnapshotId};
use longshore_worker::BlobSource;

use crate::host::{Host, fault, location, snapshot};

async fn hosts() -> (Host, Host) {
    let one = Host::fake(|_| {}).await;
    let other = Host::fake(|config| config.blobs = BlobSource::Dir(one.fleet.blobs())).await;
    (one, other)
}

#[tokio::test]
async fn p23_a_child_runs_on_another_host_and_repeated_orders_move_nothing() {
    let (mut one, mut other) = hosts().await;
    let parent = one.commit(None, "echo hello > /file").await;
    let pushed = one.push(&parent).await;
    assert_eq!(location(&pushed).blobs().len(), 3, "manifest, configuration and the top layer");
    let fetched = other.fetch(&pushed).await;
    assert_eq!((fetched.end, fetched.bytes, other.fleet.engine.pulls()), (TransferEnd::Fetched, pushed.bytes, 1));
    assert_eq!(other.fleet.heartbeat_where(|hb| hb.transfers).await.snapshots, [snapshot(&parent)]);
    assert_eq!(other.output(&parent, "cat /file").await, "hello\n");

    for again in [one.push(&parent).await, other.push(&parent).await] {
        assert_eq!((&again.end, again.bytes), (&pushed.end, 0));
    }
    assert_eq!(other.fetch(&pushed).await.end, TransferEnd::Fetched);
    assert_eq!((one.fleet.engine.calls("read_layers"), other.fleet.engine.calls("load")), (1, 1));
}

#[tokio::test]
async fn p23_a_shared_layer_moves_once_and_an_order_in_progress_is_ignored() {
    let (mut one, mut other) = hosts().await;
    let parent = one.commit(None, &format!("echo {} > /big", "x".repeat(3_000_000))).await;
    for child in [one.commit(Some(&parent), "echo a > /a").await, one.commit(Some(&parent), "echo b > /b").await] {
        one.order_push(snapshot(&child), false).await;
    }
    let pushed = [one.answer().await, one.answer().await];
    assert_eq!((pushed[0].bytes + pushed[1].bytes) / 1_000_000, 3);
    let load = other.fleet.engine.hold("load");
    for pushed in pushed.iter().chain(&pushed) {
        other.order_fetch(pushed).await;
    }
    load.reached().await;
    other.sync().await;
    drop(load);
    assert_eq!(other.answer().await.bytes + other.answer().await.bytes, pushed[0].bytes + pushed[1].bytes);
    other.sync().await;
    assert_eq!(other.fleet.engine.calls("load"), 2);
}

#[tokio::test]
async fn p23_a_blob_that_was_removed_or_damaged_is_lost_and_the_next_push_restores_it() {
    let (mut one, mut other) = hosts().await;
    let parent = one.commit(None, "echo hello > /file").await;
    let pushed = one.push(&parent).await;
    for hash in location(&pushed).blobs() {
        let path = one.fleet.blobs().join(&hash.as_str()[..2]).join(hash.as_str());
        let good = std::fs::read(&path).unwrap();
        for bad in [None, Some(good[..good.len() - 1].to_vec()), Some(good.repeat(2)), Some(vec![0; good.len()])] {
            bad.map_or_else(|| std::fs::remove_file(&path), |bad| std::fs::write(&path, bad)).unwrap();
            assert_eq!(fault(&other.fetch(&pushed).await), TransferFault::BlobLost);
            assert_eq!(one.push(&parent).await.end, pushed.end);
            assert_eq!(std::fs::read(&path).unwrap(), good);
        }
    }
}

#[tokio::test]
async fn p23_a_base_that_no_registry_has_needs_a_whole_push() {
    let (mut one, mut other) = hosts().await;
    one.base = "missing";
    other.base = "missing";
    one.fleet.engine.add_image("missing:latest", &[("/base", "local\n")], &[]);
    let parent = one.commit(None, "echo hello > /file").await;
    assert_eq!(fault(&other.fetch(&one.push(&parent).await).await), TransferFault::BaseMissing);
    one.order_push(snapshot(&parent), true).await;
    other.fetch(&one.answer().await).await;
    assert_eq!(other.output(&parent, "cat /base /file").await, "local\nhello\n");
}

#[tokio::test]
async fn p23_faults_of_the_engine_are_retried_or_named() {
    let (mut one, mut other) = hosts().await;
    let parent = one.commit(None, "echo hello > /file").await;
    for (name, expected) in [("longshore/w:absent", TransferFault::NotHere), ("base", TransferFault::CannotPush)] {
        one.order_push(SnapshotId(name.into()), false).await;
        assert_eq!(fault(&one.answer().await), expected);
    }
    (0..3).for_each(|_| one.fleet.engine.damage_next_read());
    assert_eq!(fault(&one.push(&parent).await), TransferFault::NotHere);
    let pushed = one.push(&parent).await;
    assert!(pushed.retried[0].contains("damaged"), "{pushed:?}");

    other.fleet.engine.fail_next("load", EngineError::DiskFull { reason: "full".into() });
    assert_eq!(fault(&other.fetch(&pushed).await), TransferFault::CannotFetch);
    other.fleet.engine.fail_next("load", EngineError::Refused { operation: "load", status: 500, reason: "no".into() });
    let fetched = other.fetch(&pushed).await;
    assert_eq!((fetched.end, fetched.retried.len()), (TransferEnd::Fetched, 1));
}

#[tokio::test]
async fn p23_a_transfer_takes_no_slot_and_ends_with_the_worker() {
    let mut host = Host::fake(|_| {}).await;
    let parent = host.commit(None, "echo hello > /file").await;
    let read = host.fleet.engine.hold("read_layers");
    host.order_push(snapshot(&parent), false).await;
    read.reached().await;
    assert_eq!(host.output(&parent, "cat /file").await, "hello\n");
    host.stop().await;
}

async fn resolve(host: &mut Host, reference: &str, pull: bool) -> Option<ImageHash> {
    host.order(Control::Resolve {
        run: host.fleet.run,
        reference: reference.into(),
        pull,
        images: longshore_protocol::pull::ImageRules::default(),
    })
    .await;
    let Event::Resolved { image, .. } = host.fleet.event().await else { panic!("resolved was expected") };
    image
}

#[tokio::test]
async fn p24_a_pinned_image_travels_under_its_hash_and_leaves_the_name_alone() {
    let (mut one, mut other) = hosts().await;
    one.fleet.engine.add_image("base:latest", &[("/version", "old")], &[]);
    let pinned = resolve(&mut one, "base", false).await;
    assert_eq!((resolve(&mut other, "base", false).await, resolve(&mut other, "missing", true).await), (None, None));
    let newer = resolve(&mut other, "base", true).await;
    let run = async |host: &mut Host, reference: &str, pinned| {
        let job = Job { base: Base::Image { reference: reference.into(), pinned }, ..host.job(None, "cat /version") };
        host.fleet.run_and_read(&job).await
    };
    for (reference, pinned) in [("base", pinned), ("missing", pinned), ("missing", None)] {
        let outcome = run(&mut other, reference, pinned).await.0.result.outcome;
        assert!(matches!(outcome, Outcome::Infra { cause: Some(InfraCause::ImageMissing), .. }), "{outcome:?}");
    }
    one.order_push(SnapshotId::of_image(pinned.unwrap()), true).await;
    other.fetch(&one.answer().await).await;
    let (finished, output) = run(&mut other, "base", pinned).await;
    assert_eq!((finished.result.image, output.as_str()), (pinned, "old"));
    assert_eq!(resolve(&mut other, "base", false).await, newer);
}
