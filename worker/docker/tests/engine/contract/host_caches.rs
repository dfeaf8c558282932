//! Tests cache directories and built images. Each test has its worker's id as its tenant or key.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::time::Duration;

use longshore_engine::{CacheMount, Cleaned, ContainerSpec, Engine, EngineError, HostCache, Image};
use longshore_protocol::features::{Build, CacheDir};
use tokio::sync::mpsc;

use crate::contract::bench::{Bench, IMAGE, read, tar_of};

/// A container with the test's cache at this path.
pub fn cached<E: Engine>(bench: &Bench<E>, path: &str, exclusive: bool, script: &str) -> ContainerSpec {
    let mut spec = bench.spec(script);
    spec.shape.caches = vec![CacheDir { path: path.to_owned(), key: bench.duty.worker.to_string(), exclusive }];
    spec.command.provided.caches = vec![CacheMount { path: path.to_owned(), exclusive }];
    spec
}

/// Like [`Bench::clean`], but also removes the test's caches.
pub async fn clean<E: Engine>(bench: Bench<E>) {
    let engine = bench.engine.clone();
    let key = bench.duty.worker.to_string();
    bench.clean().await;
    for cache in ["test", "other"].map(|tenant| HostCache::volume(tenant, &key)) {
        assert!(engine.remove_host_cache(&cache).await.unwrap());
        assert!(!engine.host_caches().await.unwrap().contains(&cache));
    }
}

pub async fn a_cache_stays_for_its_tenant_and_is_in_no_snapshot<E: Engine>(bench: Bench<E>) {
    let first = cached(&bench, "/var/c", false, "echo kept > /var/c/a");
    assert_eq!(bench.run(&first).await.code(), 0);
    let snapshot = bench.snapshot();
    bench.engine.commit(&first.name, &snapshot).await.unwrap();
    assert_eq!(bench.run(&bench.spec_on(snapshot.as_str(), "test ! -e /var/c/a")).await.code(), 0);

    let cache = HostCache::volume("test", bench.duty.worker.as_str());
    assert!(bench.engine.host_caches().await.unwrap().contains(&cache));
    assert!(!bench.engine.remove_host_cache(&cache).await.unwrap(), "a container has it");
    bench.engine.destroy(&first.name).await.unwrap();

    assert_eq!(bench.run(&cached(&bench, "/c", false, "cat /c/a")).await.text(), "kept\n");
    let other = ContainerSpec { tenant: "other".to_owned(), ..cached(&bench, "/c", false, "test ! -e /c/a") };
    assert_eq!(bench.run(&other).await.code(), 0);
    clean(bench).await;
}

pub async fn an_exclusive_cache_has_one_command_at_a_time<E: Engine>(bench: Bench<E>) {
    let shared = cached(&bench, "/a", false, "sleep 1000");
    let alone = cached(&bench, "/b", true, "echo 1 > /b/f");
    bench.create(&shared).await;
    let _running = bench.start(&shared).await;
    assert_eq!(bench.run(&cached(&bench, "/c", false, "true")).await.code(), 0);

    bench.create(&alone).await;
    let busy = bench.engine.start(&alone.name, &alone.command).await;
    assert!(matches!(&busy, Err(EngineError::Busy { path }) if path == "/b"), "{busy:?}");
    bench.engine.stop(&shared.name, Duration::ZERO).await.unwrap();
    assert_eq!(read(bench.start(&alone).await).await.code(), 0);

    assert_eq!(bench.engine.clean(&alone.name).await.unwrap(), Cleaned::Ready);
    assert_eq!(bench.run_in(&alone.name, "cat /b/f").await.text(), "1\n");
    clean(bench).await;
}

/// A build with the argument `WORD`, and a Dockerfile that does not have the usual name.
pub fn description() -> Build {
    let args = [("WORD".to_owned(), "a&b c".to_owned())].into();
    Build { path: ".".to_owned(), file: "d/File".to_owned(), args, ..Build::default() }
}

/// Builds a Dockerfile beside the file `copied`. Returns the progress too.
pub async fn build<E: Engine>(
    bench: &Bench<E>,
    build: &Build,
    dockerfile: &str,
) -> (Result<Image, EngineError>, String) {
    let context = Cursor::new(tar_of(&[("d/", ""), ("d/File", dockerfile), ("copied", "content\n")]));
    let (progress, mut lines) = mpsc::channel::<String>(1);
    let reading = async {
        let mut text = String::new();
        while let Some(line) = lines.recv().await {
            text.extend([line.as_str(), "\n"]);
        }
        text
    };
    let reference = build.reference(bench.duty.worker.as_str());
    let parents = BTreeMap::new();
    tokio::join!(bench.begun().await.build_image(&reference, build, &parents, context, progress), reading)
}

pub async fn an_image_is_built_once_and_removed<E: Engine>(bench: Bench<E>) {
    let engine = &bench.engine;
    let worker = bench.duty.worker.as_str();
    let reference = description().reference(worker);
    assert!(matches!(engine.ensure_image(&reference).await, Err(EngineError::NoImage { .. })));

    let dockerfile = format!(
        "FROM {IMAGE}\nARG WORD=default\nRUN echo \"{worker} $WORD\"; echo \"$WORD\" > /word\nCOPY copied /copied\n\
         ENTRYPOINT [\"echo\"]\nCMD [\"own\"]\n"
    );
    let (image, progress) = build(&bench, &description(), &dockerfile).await;
    let image = image.unwrap();
    assert!(progress.contains(&format!("{worker} a&b c\n")), "{progress}");
    let (again, progress) = build(&bench, &description(), &dockerfile).await;
    assert_eq!((again.unwrap(), progress.as_str()), (image.clone(), ""));
    assert_eq!(engine.ensure_image(&reference).await.unwrap(), image);
    assert!(engine.snapshots().await.unwrap().iter().all(|snapshot| snapshot.as_str() != reference));

    let spec = bench.spec_on(&image.id.0, "cat /word /copied");
    let snapshot = bench.snapshot();
    assert_eq!(bench.run(&spec).await.text(), "a&b c\ncontent\n");
    engine.commit(&spec.name, &snapshot).await.unwrap();
    let entrypoint = engine.entrypoint(snapshot.as_str()).await.unwrap();
    assert_eq!(entrypoint.argv(&[]), ["echo", "own"]);
    assert_eq!(entrypoint.argv(&["given".to_owned()]), ["echo", "given"]);

    let engine = engine.clone();
    let kept = HostCache::Image(reference);
    assert!(engine.host_caches().await.unwrap().contains(&kept));
    assert!(!engine.remove_host_cache(&kept).await.unwrap(), "a container has it");
    bench.clean().await;
    assert!(engine.remove_host_cache(&kept).await.unwrap());
    assert!(!engine.host_caches().await.unwrap().contains(&kept));
}

pub async fn a_failed_build_says_why<E: Engine>(bench: Bench<E>) {
    let (failed, progress) = build(&bench, &description(), &format!("FROM {IMAGE}\nRUN seq 3; exit 7\n")).await;
    let has_code = |reason: &str| reason.contains("exit code: 7") || reason.contains("exit status 7");
    assert!(matches!(&failed, Err(EngineError::BuildFailed { reason }) if has_code(reason)), "{failed:?}");
    assert!(progress.contains("2\n"), "{progress}");
    let (failed, _) = build(&bench, &Build { file: "none".to_owned(), ..description() }, "").await;
    assert!(matches!(&failed, Err(EngineError::BuildFailed { reason }) if reason.contains("none")), "{failed:?}");
    bench.clean().await;
}
