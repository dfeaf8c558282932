//! Transfers between two Docker Engines, and through a real registry. The services are this test's own: it needs an
//! empty Engine, and a registry that both Engines and the workers reach.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use longshore_engine::prelude::*;
use longshore_protocol::SnapshotId;
use longshore_protocol::transfer::{Location, Transfer, TransferEnd, TransferFault};
use longshore_test_kit::services;
use longshore_worker::{BlobSource, Config};
use longshore_worker_docker::DockerEngine;

use crate::host::{Host, fault, location, snapshot};
use crate::server::Server;

/// An image that only the first Docker Engine has.
const IMAGE: &str = "longshore-test/busybox:latest";

const WRITE: &str = r#"mkdir -p /d/old; cd /d; head -c 3000000 /dev/urandom > noise; seq 500000 > text; ln text hard
    ln -s text soft; mkfifo pipe; echo x > "$(printf 'a\377')"; echo y > $(seq -s_ 70); touch empty old/file"#;
const CHANGE: &str = "cd /d; rm -r old empty; mkdir old; echo new > old/other; chown 7:8 noise; chmod 4711 noise";
const SHOW: &str = "cd /d; (find . -type f -exec md5sum {} +; stat -c '%n %f %u %g %Y' * old/*) | sort | md5sum";

struct Services(BTreeMap<String, String>);

impl Services {
    fn start() -> Self {
        let pid = std::process::id().to_string();
        let dir = services::target_dir().join("test-transfers");
        let only = "docker-1,docker-2,registry";
        services::script(&["up", dir.to_str().unwrap(), "--while", &pid, "--host-network", "--only", only]);
        let started = Self(services::read_env(&dir));
        started.run(1, Command::new(services::root().join("scripts/base-image.sh")).args(["busybox", IMAGE]));
        started
    }

    fn address(&self, engine: u8) -> &str {
        &self.0[&format!("LONGSHORE_TEST_DOCKER_{engine}")]
    }

    fn run(&self, engine: u8, command: &mut Command) -> String {
        let output = command.env("DOCKER_HOST", self.address(engine)).output().unwrap();
        assert!(output.status.success(), "{command:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn docker(&self, engine: u8, args: &[&str]) -> String {
        self.run(engine, Command::new("docker").args(args))
    }

    async fn engine(&self, engine: u8) -> DockerEngine {
        DockerEngine::connect(Some(self.address(engine))).await.unwrap()
    }

    async fn host(&self, engine: u8, blobs: BlobSource, registry: Option<String>) -> Host {
        let configure = |config: &mut Config| {
            config.blobs = blobs;
            config.registry = registry;
            config.heartbeat = Duration::from_secs(1);
        };
        let mut host = Host::start(self.engine(engine).await, configure).await;
        host.base = IMAGE;
        host
    }

    /// Stops the second host and removes its snapshots, parents first.
    async fn clear(&self, host: Host) {
        host.stop().await;
        let engine = self.engine(2).await;
        for snapshot in engine.snapshots().await.unwrap().iter().rev() {
            engine.remove_snapshot(snapshot).await.unwrap();
        }
        let left = self.docker(2, &["images", "--all", "--format", "{{.Repository}}"]);
        assert!(left.lines().all(|name| name.starts_with("longshore-") && name != "longshore-removed"), "{left}");
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        services::script(&["down", &self.0["LONGSHORE_TEST_DIR"]]);
    }
}

/// Fetches what was pushed. Both must work at the first try.
async fn arrives(pushed: &Transfer, to: &mut Host) -> u64 {
    let fetched = to.fetch(pushed).await;
    assert!(fetched.end == TransferEnd::Fetched && fetched.retried.is_empty(), "{fetched:?}");
    assert!(pushed.retried.is_empty(), "{pushed:?}");
    println!("{} bytes: pushed in {} ms, fetched in {} ms", fetched.bytes, pushed.took_ms, fetched.took_ms);
    fetched.bytes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: starts two Engines and a registry of its own"]
async fn p23_snapshots_move_between_engines_and_docker_pulls_them() {
    let services = Services::start();
    let server = Server::start().await;
    let mut one = services.host(1, server.blobs(), None).await;
    let mut other = services.host(2, server.blobs(), None).await;
    let parent = one.commit(None, WRITE).await;
    let child = one.commit(Some(&parent), CHANGE).await;
    let files = one.output(&child, SHOW).await;

    // Transfer the base image first, then one layer at a time.
    let hash = parent.result.image.unwrap();
    let engine = services.engine(2).await;
    one.order_push(SnapshotId::of_image(hash), true).await;
    arrives(&one.answer().await, &mut other).await;
    assert_eq!(engine.find_image(SnapshotId::of_image(hash).as_str()).await.unwrap().unwrap().image.hash, hash);
    assert_eq!(arrives(&one.push(&parent).await, &mut other).await / 1_000_000, 6);
    assert_eq!(arrives(&one.push(&child).await, &mut other).await / 1_000_000, 3);
    assert_eq!(other.output(&child, SHOW).await, files);

    // The first Engine recognizes its own layers in a snapshot that comes back.
    let grandchild = other.commit(Some(&child), "head -c 1000000 /dev/urandom > /more").await;
    assert_eq!(arrives(&other.push(&grandchild).await, &mut one).await / 1_000_000, 1);
    one.order_push(SnapshotId(format!("{}0", snapshot(&child))), false).await;
    assert_eq!(fault(&one.answer().await), TransferFault::NotHere);
    services.clear(other).await;
    one.stop().await;

    Box::pin(a_base_that_came_with_a_snapshot_stays_whole(&services, &server)).await;

    let registry = Some(format!("{}/ci/snapshots", services.0["LONGSHORE_TEST_REGISTRY"]));
    let mut one = services.host(1, server.blobs(), registry.clone()).await;
    let mut other = services.host(2, server.blobs(), registry).await;
    let pushed = one.push(&child).await;
    arrives(&pushed, &mut other).await;
    assert_eq!(other.output(&child, SHOW).await, files);
    services.clear(other).await;
    let Location::Registry { reference } = location(&pushed) else { panic!("{pushed:?}") };
    services.docker(2, &["pull", &reference]);
    assert_eq!(services.docker(2, &["run", "--rm", "--network", "none", &reference, "sh", "-c", SHOW]), files);
    one.stop().await;
}

/// On the containerd store, a pull after the load would leave the base without its layers' blobs (moby#49473).
async fn a_base_that_came_with_a_snapshot_stays_whole(services: &Services, server: &Server) {
    let registry = &services.0["LONGSHORE_TEST_REGISTRY"];
    let base = &*format!("{registry}/ci/base:1").leak();
    let other_child = &format!("{registry}/ci/child:1");
    services.docker(1, &["tag", IMAGE, base]);
    services.docker(1, &["push", base]);
    let host = async |engine| {
        let mut host = services.host(engine, server.blobs(), Some(format!("{registry}/ci/whole"))).await;
        host.base = base;
        host
    };
    let mut one = host(1).await;
    let mut other = host(2).await;
    let step = one.commit(None, "echo 1 > /file").await;
    arrives(&one.push(&step).await, &mut other).await;
    assert_eq!(other.output(&step, "cat /file").await, "1\n");

    services.docker(2, &["pull", base]);
    services.docker(2, &["run", "--name", "child", "--network", "none", base, "touch", "/child"]);
    services.docker(2, &["commit", "child", other_child]);
    for image in [base, other_child] {
        let saved = tempfile::NamedTempFile::new().unwrap();
        services.docker(2, &["save", "--output", saved.path().to_str().unwrap(), image]);
        assert!(std::fs::metadata(&saved).unwrap().len() > 500_000, "{image} is saved without its layers");
        services.docker(2, &["push", image]);
    }
    services.docker(2, &["rm", "child"]);
    services.docker(2, &["rmi", other_child, base]);
    services.clear(other).await;
    one.stop().await;
}
