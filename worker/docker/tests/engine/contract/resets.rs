//! A container returns to its baseline, or says that it cannot.

use std::io::Cursor;

use longshore_engine::prelude::*;
use longshore_engine::{Cleaned, ContainerName, Engine};
use longshore_protocol::job::Network;

use crate::contract::bench::{Bench, read, tar_of};
use crate::contract::snapshots::{SHOW_OWN_PATHS, WRITE_OWN_PATHS};

const PARENT: &str = "mkdir -p /p/sub /p/empty; echo parent > /p/sub/f";

/// Runs a rule on the fake and on Docker.
macro_rules! on_both {
    ($($rule:ident),*) => {
        $(mod $rule {
            #[tokio::test]
            async fn on_the_fake() {
                super::$rule(super::Bench::new(crate::contract::fake::kit(false)).await).await;
            }
            #[tokio::test]
            async fn on_docker() {
                super::$rule(super::Bench::new(crate::contract::docker_kit::kit(false)).await).await;
            }
        })*
    };
}

on_both!(added_files_are_removed, other_changes_are_found, a_reset_needs_a_baseline);

async fn added_files_are_removed<E: Engine>(bench: Bench<E>) {
    let image = bench.image(&[("/data/of-the-image", "image\n")], &["/volume", "/var/cache"]).await;
    let look = format!("{SHOW_OWN_PATHS} || true; cat /p/sub/f /p/sub/new /in/a /made/here/f 2> /dev/null || true");
    for container in forked(&bench, &image, PARENT).await {
        let before = bench.run_in(&container, &look).await.text();
        assert!(before.ends_with("parent\n"), "{before}");
        for _ in 0..2 {
            assert_eq!(bench.engine.reset(&container).await.unwrap(), Cleaned::Ready);
            bench.engine.ping(&container).await.unwrap();
            bench.engine.inject(&container, None, "/in", Cursor::new(tar_of(&[("a", "source\n")]))).await.unwrap();
            let mut command = bench.command(&format!("echo new > f; echo new > /p/sub/new; {WRITE_OWN_PATHS}"));
            command.workdir = Some("/made/here".to_owned());
            assert_eq!(read(bench.engine.start(&container, &command).await.unwrap()).await.code(), 0);
            assert_eq!(bench.engine.reset(&container).await.unwrap(), Cleaned::Ready);
            assert_eq!(bench.run_in(&container, &look).await.text(), before);
        }
    }
    bench.clean().await;
}

async fn other_changes_are_found<E: Engine>(bench: Bench<E>) {
    let changes = ["echo PARENT > /p/sub/f", "rm -f /p/sub/f", "rm -rf /p/empty", "rm -rf /p/sub; mkdir -p /p/sub"];
    none_is_reset(bench, &changes).await;
}

async fn a_reset_needs_a_baseline<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("true");
    bench.run(&spec).await;
    assert!(matches!(bench.engine.reset(&spec.name).await.unwrap(), Cleaned::Unfit { .. }));
    bench.engine.destroy(&spec.name).await.unwrap();
    assert!(bench.engine.ping(&spec.name).await.is_err());
    bench.clean().await;
}

#[tokio::test]
async fn on_docker_metadata_and_huge_trees_prevent_a_reset() {
    let changes = [
        "touch -r /p/sub/f /time; echo PARENT > /p/sub/f; touch -r /time /p/sub/f",
        "chmod 600 /p/sub/f",
        "chmod 700 /p/sub",
        "chown 7 /",
        "ln /p/sub/f /link",
        "mv /p/sub /moved; ln -s /moved /p/sub",
        "mkdir /many; cd /many; seq 10001 | xargs touch",
    ];
    none_is_reset(Bench::new(crate::contract::docker_kit::kit(false)).await, &changes).await;
}

#[tokio::test]
async fn on_docker_a_port_that_is_still_held_prevents_a_reset() {
    let bench = Bench::new(crate::contract::docker_kit::kit(false)).await;
    let mut spec = bench.spec("httpd -p 127.0.0.1:8080 -h /etc; wget -q -O /dev/null http://127.0.0.1:8080/passwd");
    spec.network = Network::Bridge;
    bench.create(&spec).await;
    assert!(bench.engine.set_baseline(&spec.name).await.unwrap());
    assert_eq!(bench.engine.reset(&spec.name).await.unwrap(), Cleaned::Ready);
    assert_eq!(read(bench.start(&spec).await).await.code(), 0);
    let reset = bench.engine.reset(&spec.name).await.unwrap();
    assert!(matches!(&reset, Cleaned::Unfit { because } if because.contains("TCP")), "{reset:?}");
    bench.clean().await;
}

/// The image's lower layer still has the files that the parent hid.
#[tokio::test]
async fn on_docker_directories_get_their_times_back_and_hidden_files_stay_hidden() {
    const LOOK: &str = "stat -c '%n %y %a %u' / /tmp $(find /p | sort)";
    let bench = Bench::new(crate::contract::docker_kit::kit(false)).await;
    let grandparent = bench.committed(PARENT).await;
    for container in forked(&bench, grandparent.as_str(), "rm -r /p/sub; mkdir /p/sub; chown 7 /p/sub").await {
        let script =
            format!("{LOOK}; touch /p/sub/f /new /tmp/gone; rm /tmp/gone; touch -d @1 /p; ln -s /p /p/empty/l");
        let before = bench.run_in(&container, &script).await;
        assert_eq!((before.code(), bench.engine.reset(&container).await.unwrap()), (0, Cleaned::Ready));
        assert_eq!(bench.run_in(&container, LOOK).await.text(), before.text());
    }
    bench.clean().await;
}

async fn none_is_reset<E: Engine>(bench: Bench<E>, changes: &[&str]) {
    for change in changes {
        for container in forked(&bench, crate::contract::bench::IMAGE, PARENT).await {
            let ran = bench.run_in(&container, change).await;
            assert_eq!(ran.code(), 0, "{change}: {}", String::from_utf8_lossy(&ran.stderr));
            assert!(matches!(bench.engine.reset(&container).await.unwrap(), Cleaned::Unfit { .. }), "{change}");
            bench.engine.destroy(&container).await.unwrap();
        }
    }
    bench.clean().await;
}

/// Runs a parent. Returns its own container and one from its snapshot, each with a baseline.
async fn forked<E: Engine>(bench: &Bench<E>, image: &str, script: &str) -> [ContainerName; 2] {
    let (parent, snapshot) = (bench.spec_on(image, script), bench.snapshot());
    assert_eq!(bench.run(&parent).await.code(), 0);
    bench.engine.clean(&parent.name).await.unwrap();
    bench.engine.commit(&parent.name, &snapshot).await.unwrap();
    let restored = bench.spec_on(snapshot.as_str(), "true");
    bench.create(&restored).await;
    let containers = [parent.name, restored.name];
    for container in &containers {
        assert!(bench.engine.set_baseline(container).await.unwrap());
    }
    containers
}
