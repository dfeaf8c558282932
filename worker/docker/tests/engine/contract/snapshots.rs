//! Tests committing a container's files as a snapshot image, and using and removing snapshots.

use longshore_engine::{ContainerName, Engine, EngineError, ErrorClass, SnapshotChange, SnapshotWatch};
use tokio::time::timeout;

use crate::contract::bench::{Bench, PATIENCE, read, read_until};

pub async fn a_child_gets_the_files_of_a_snapshot<E: Engine>(bench: Bench<E>) {
    let snapshot = bench.committed("mkdir -p /data/sub; echo one > /data/sub/file; rm -rf /tmp/x").await;
    // Two children of one parent do not see each other.
    for child in ["two", "three"] {
        let script = format!("echo {child} >> /data/sub/file; cat /data/sub/file");
        let spec = bench.spec_on(snapshot.as_str(), &script);
        assert_eq!(bench.run(&spec).await.text(), format!("one\n{child}\n"));
    }
    bench.clean().await;
}

pub async fn a_chain_of_snapshots_keeps_the_images_own_environment<E: Engine>(bench: Bench<E>) {
    let mut spec = bench.spec("echo $TOKEN > /t1; cd / || true");
    spec.command.env =
        vec![("TOKEN".to_owned(), "secret".to_owned()), ("PATH".to_owned(), "/usr/bin:/bin:/x".to_owned())];
    spec.command.workdir = Some("/elsewhere".to_owned());
    // `cd` is a builtin of real shells only; the fake says "not found", and goes on behind the `||`.
    assert_eq!(bench.run(&spec).await.code(), 0);
    let first = bench.snapshot();
    let committed = bench.engine.commit(&spec.name, &first).await.unwrap();
    assert!(committed.bytes.is_some_and(|bytes| (7..100_000).contains(&bytes)), "{committed:?}");

    let show = "echo \"[$TOKEN] [$PATH]\"; pwd; cat /t1";
    let mut second = bench.spec(show);
    second.image = first.0;
    assert_eq!(bench.run(&second).await.text(), "[] [/usr/bin:/bin]\n/\nsecret\n");
    let snapshot = bench.snapshot();
    bench.engine.commit(&second.name, &snapshot).await.unwrap();

    let mut third = bench.spec(show);
    third.image = snapshot.0;
    third.command.env = vec![("TOKEN".to_owned(), "another".to_owned())];
    assert_eq!(bench.run(&third).await.text(), "[another] [/usr/bin:/bin]\n/\nsecret\n");
    bench.clean().await;
}

pub async fn a_snapshot_is_found_listed_and_removed<E: Engine>(bench: Bench<E>) {
    let absent = bench.snapshot();
    assert!(!bench.begun().await.snapshot_exists(&absent).await.unwrap());
    bench.engine.remove_snapshot(&absent).await.unwrap();
    let first = bench.committed("echo 1 > /first").await;
    assert!(bench.engine.snapshot_exists(&first).await.unwrap());
    assert_eq!(bench.snapshots().await, std::slice::from_ref(&first));
    bench.engine.remove_snapshot(&first).await.unwrap();
    assert!(!bench.engine.snapshot_exists(&first).await.unwrap());
    bench.clean().await;
}

pub async fn a_snapshot_in_use_can_be_removed<E: Engine>(bench: Bench<E>) {
    let snapshot = bench.committed("echo kept > /file").await;
    let mut spec = bench.spec("cat /file");
    spec.image = snapshot.0.clone();
    bench.create(&spec).await;
    bench.engine.remove_snapshot(&snapshot).await.unwrap();
    assert!(!bench.engine.snapshot_exists(&snapshot).await.unwrap());
    assert_eq!(bench.snapshots().await, []);
    // The container still has the snapshot's files, and can be committed.
    let ran = read(bench.start(&spec).await).await;
    assert_eq!((ran.text().as_str(), ran.code()), ("kept\n", 0));
    bench.engine.commit(&spec.name, &bench.snapshot()).await.unwrap();
    bench.clean().await;
}

pub async fn a_snapshot_can_be_replaced<E: Engine>(bench: Bench<E>) {
    let snapshot = bench.committed("echo old > /file").await;
    let spec = bench.spec("echo new > /file");
    bench.run(&spec).await;
    bench.engine.commit(&spec.name, &snapshot).await.unwrap();
    assert_eq!(bench.snapshots().await, std::slice::from_ref(&snapshot));
    let mut child = bench.spec("cat /file");
    child.image = snapshot.0;
    assert_eq!(bench.run(&child).await.text(), "new\n");
    bench.clean().await;
}

pub async fn a_running_or_missing_container_is_not_committed<E: Engine>(bench: Bench<E>) {
    let snapshot = bench.snapshot();
    let error = bench.begun().await.commit(&ContainerName::of(&bench.fence()), &snapshot).await.unwrap_err();
    assert!(matches!(error, EngineError::Gone { .. }), "{error:?}");
    let spec = bench.spec("echo up; sleep 3600");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "up\n").await;
    let error = bench.engine.commit(&spec.name, &snapshot).await.unwrap_err();
    assert_eq!(error.class(), ErrorClass::Request, "{error:?}");
    assert!(!bench.engine.snapshot_exists(&snapshot).await.unwrap());
    bench.clean().await;
}

/// In an image `.wh.file` means that `file` was deleted: a child would miss both files.
pub async fn files_that_no_image_can_hold_are_refused<E: Engine>(bench: Bench<E>) {
    let spec =
        bench.spec("mkdir -p /data/sub; echo one > /data/file; echo two > /data/.wh.file; echo > /data/sub/.wh.x");
    bench.run(&spec).await;
    let snapshot = bench.snapshot();
    let error = bench.engine.commit(&spec.name, &snapshot).await.unwrap_err();
    let EngineError::ReservedNames { files } = &error else { panic!("{error:?}") };
    let mut files: Vec<_> = files.split(", ").collect();
    files.sort_unstable();
    assert_eq!(files, ["/data/.wh.file", "/data/sub/.wh.x"]);
    assert_eq!(error.class(), ErrorClass::Request);
    assert!(!bench.engine.snapshot_exists(&snapshot).await.unwrap());
    bench.clean().await;
}

/// The watch reports only the state that it finds when it checks, so the test waits for each change before it makes the
/// next.
pub async fn changes_of_snapshots_are_reported<E: Engine>(bench: Bench<E>) {
    let before = bench.committed("echo 1 > /before").await;
    let mut watch = bench.engine.watch_snapshots().await.unwrap();
    assert!(watch.here.contains(&before));
    let after = bench.committed("echo 1 > /after").await;
    told(&mut watch, SnapshotChange::Made(after.clone())).await;
    for snapshot in [before, after] {
        bench.engine.remove_snapshot(&snapshot).await.unwrap();
        told(&mut watch, SnapshotChange::Removed(snapshot)).await;
    }
    bench.clean().await;
}

/// Waits for the expected change. The watch also reports changes to other tests' snapshots.
async fn told(watch: &mut SnapshotWatch, expected: SnapshotChange) {
    let told = async { while watch.changes.recv().await.expect("the watch goes on") != expected {} };
    timeout(PATIENCE, told).await.unwrap_or_else(|_| panic!("{expected:?} is told"));
}

/// Paths that are private to a container, mainly declared VOLUMEs, are left out of commits, so no child step sees them.
pub async fn a_containers_own_paths_are_not_committed<E: Engine>(bench: Bench<E>) {
    let image = bench.image(&[("/data/of-the-image", "image\n")], &["/volume", "/var/cache"]).await;
    let spec = bench.spec_on(&image, &format!("{WRITE_OWN_PATHS}; {SHOW_OWN_PATHS}"));
    let mut volumes = bench.create(&spec).await.volumes;
    volumes.sort();
    assert_eq!(volumes, ["/var/cache", "/volume"]);
    assert_eq!(read(bench.start(&spec).await).await.text(), OWN_PATHS_SHOWN);
    let snapshot = bench.snapshot();
    bench.engine.commit(&spec.name, &snapshot).await.unwrap();
    let child = bench.spec_on(snapshot.as_str(), SHOW_OWN_PATHS);
    // Podman mounts no `/etc/resolv.conf` into a container without a network, so there it is an ordinary file.
    let resolver = if bench.is_direct_on_podman().await { "own\n" } else { "" };
    assert_eq!(bench.run(&child).await.text(), format!("{resolver}image\nkept\n"));
    bench.clean().await;
}

/// A script that writes to the paths that commits leave out, and to one path that is committed.
pub const WRITE_OWN_PATHS: &str = "\
    echo own > /volume/f; echo own > /var/cache/f; echo own > /dev/shm/f; echo own > /dev/f; \
    echo own >> /etc/hosts; echo own >> /etc/resolv.conf; echo kept > /data/kept";

/// A script that prints which of the files from `WRITE_OWN_PATHS` exist.
pub const SHOW_OWN_PATHS: &str = "\
    [ ! -e /volume/f ] || echo a volume; [ ! -e /var/cache/f ] || echo another volume; \
    [ ! -e /dev/shm/f ] || echo shm; [ ! -e /dev/f ] || echo dev; \
    grep own /etc/hosts || :; grep own /etc/resolv.conf || :; cat /data/of-the-image /data/kept";

/// The output of `SHOW_OWN_PATHS` if all the files exist.
pub const OWN_PATHS_SHOWN: &str = "a volume\nanother volume\nshm\ndev\nown\nown\nimage\nkept\n";
