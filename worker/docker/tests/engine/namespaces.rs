//! Network namespaces that the worker keeps, on a real Engine (`docs/internals/decisions/namespaces.md`).

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::query_parameters::{EventsOptionsBuilder, KillContainerOptions, ListContainersOptionsBuilder};
use bollard::{API_DEFAULT_VERSION, Docker};
use futures_util::{Stream, StreamExt, future};
use longshore_engine::prelude::*;
use longshore_engine::{CommandSpec, ContainerName, ContainerSpec, ExecMode, ExitStatus, Provided, WorkerSetup};
use longshore_protocol::features::Shape;
use longshore_protocol::job::{Network, Resources};
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, ExecutionId, Fence, RunId, SnapshotId, WorkerId};
use longshore_test_kit::services;
use longshore_worker_docker::DockerEngine;
use tempfile::TempDir;
use uuid::Uuid;

const IMAGE: &str = "longshore-test/busybox:latest";

/// The most containers that a test creates while it waits for one to join a pooled namespace. Each takes at least 0.1
/// s, and a container that holds a namespace is ready after 0.3 s.
const TRIES: usize = 100;

/// A worker that keeps namespaces.
struct Rig {
    namespaces: usize,
    engine: DockerEngine,
    docker: Docker,
    worker: WorkerId,
    dir: TempDir,
}

async fn address() -> String {
    tokio::task::spawn_blocking(|| services::env("LONGSHORE_TEST_DOCKER_1")).await.unwrap()
}

impl Rig {
    async fn new() -> Self {
        Self::keeping(1).await
    }

    async fn keeping(namespaces: usize) -> Self {
        let docker = Docker::connect_with_unix(&address().await, 60, API_DEFAULT_VERSION).unwrap();
        let worker: WorkerId = format!("Net-{}", Uuid::new_v4().simple()).parse().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let engine = DockerEngine::connect(Some(&address().await)).await.unwrap();
        let rig = Self { namespaces, engine, docker: docker.negotiate_version().await.unwrap(), worker, dir };
        rig.begin().await;
        rig
    }

    async fn begin(&self) {
        let worker = self.worker.clone();
        let dir = self.dir.path().to_owned();
        let namespaces = self.namespaces;
        let duty = WorkerSetup { namespaces, ..WorkerSetup::new(worker, dir, Duration::from_mins(10)) };
        self.engine.begin(duty).await.unwrap();
        // Starting the first namespace's container detects that supervisors work.
        assert_eq!(self.engine.exec_mode().await.unwrap(), ExecMode::Supervised);
    }

    /// Starts another process of the same worker. The connections of the old one end first.
    async fn restart(&mut self) {
        self.engine = DockerEngine::connect(Some(&address().await)).await.unwrap();
        self.begin().await;
    }

    async fn create(&self, tenant: &str) -> ContainerName {
        self.create_from(IMAGE, tenant).await
    }

    async fn create_from(&self, image: &str, tenant: &str) -> ContainerName {
        let execution = ExecutionId::of_step(RunId::new(), &"step".into());
        let name = ContainerName::of(&Fence { execution, attempt: Attempt::FIRST, owner: self.worker.clone() });
        let spec = ContainerSpec {
            name: name.clone(),
            image: image.to_owned(),
            command: sh("unused"),
            resources: Resources::default(),
            network: Network::None,
            tenant: tenant.to_owned(),
            shape: Shape::default(),
            hosts: Vec::new(),
            wants_root: false,
        };
        self.engine.create(&spec).await.unwrap();
        name
    }

    /// The id of the helper container whose network namespace this container has joined. `None` if it has its own
    /// network.
    async fn joined(&self, container: &ContainerName) -> Option<String> {
        let inspected = self.docker.inspect_container(container.as_str(), None).await.unwrap();
        let mode = inspected.host_config.unwrap().network_mode.unwrap();
        mode.strip_prefix("container:").map(str::to_owned)
    }

    /// Runs a script that must pass, and returns its output.
    async fn run(&self, container: &ContainerName, script: &str) -> String {
        let mut running = self.engine.start(container, &sh(script)).await.unwrap();
        let mut text = Vec::new();
        while let Some(piece) = running.output.recv().await {
            text.extend_from_slice(&piece.bytes);
            running.spooled.send_modify(|upto| *upto.of_mut(piece.stream) += piece.bytes.len() as u64);
        }
        let text = String::from_utf8(text).unwrap();
        assert_eq!(running.exit.await.unwrap().unwrap().status, ExitStatus::Code(0), "{script}: {text}");
        text
    }

    /// Creates containers until one joins a pooled namespace. Returns that container, and the id of the container that
    /// holds the namespace.
    async fn until_joined(&self, tenant: &str) -> (ContainerName, String) {
        for _ in 0..TRIES {
            let container = self.create(tenant).await;
            if let Some(holder) = self.joined(&container).await {
                return (container, holder);
            }
            self.engine.destroy(&container).await.unwrap();
        }
        panic!("no container of {tenant}'s has joined a pooled namespace");
    }

    /// The names of the containers that hold the worker's network namespaces, by container id.
    async fn holders(&self) -> HashMap<String, String> {
        let prefix = format!("longshore.{}.net.", self.worker);
        let filters = HashMap::from([("name", vec![prefix.as_str()])]);
        let options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
        let found = self.docker.list_containers(Some(options)).await.unwrap();
        let name = |names: Option<Vec<String>>| names.unwrap().remove(0);
        found.into_iter().map(|container| (container.id.unwrap(), name(container.names))).collect()
    }

    /// Streams the `start`, `die` and `destroy` events since `since` for the containers that hold the worker's
    /// namespaces.
    fn holder_events(&self, since: SystemTime) -> impl Stream<Item = String> + use<> {
        let prefix = format!("longshore.{}.net.", self.worker);
        let filters = HashMap::from([("type", vec!["container"]), ("event", vec!["start", "die", "destroy"])]);
        let since = since.duration_since(UNIX_EPOCH).unwrap().as_secs().to_string();
        let options = EventsOptionsBuilder::new().since(&since).filters(&filters).build();
        self.docker.events(Some(options)).filter_map(move |event| {
            let event = event.unwrap();
            let is_ours = event.actor.unwrap().attributes.unwrap()["name"].starts_with(&prefix);
            future::ready(event.action.filter(|_| is_ours))
        })
    }

    /// Removes the containers and stops the worker gracefully.
    async fn clean(self) {
        let own = self.engine.containers().await.unwrap().into_iter().filter(|name| name.owner() == self.worker);
        for name in own {
            self.engine.destroy(&name).await.unwrap();
        }
        self.engine.end().await;
        assert_eq!(self.holders().await, HashMap::new());
    }
}

fn sh(script: &str) -> CommandSpec {
    CommandSpec {
        attempt: format!("attempt-{}", Uuid::new_v4().simple()),
        argv: ["/bin/sh", "-e", "-c", script].map(str::to_owned).to_vec(),
        env: Vec::new(),
        workdir: None,
        user: None,
        limit: Duration::from_mins(2),
        lease: None,
        provided: Provided::default(),
    }
}

/// Serves one connection from a client in the same script. The server sends nothing and closes at once, which leaves a
/// `TIME_WAIT` at its port. A client that sees this before it has read its input sends nothing, and is served again.
const SERVE: &str = "rm -f /got; until [ -s /got ]; do nc -l -p 99 > /got & \
                     until echo sent | nc 127.0.0.1 99 2>/dev/null; do :; done; wait; done; cat /got";

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn one_container_at_a_time_has_a_namespace_and_the_next_finds_it_clean() {
    let rig = Rig::new().await;
    let (first, holder) = rig.until_joined("a").await;
    assert!(rig.holders().await.contains_key(&holder));
    assert_eq!(rig.run(&first, "cat /proc/sys/net/ipv4/tcp_max_tw_buckets").await, "0\n");
    rig.engine.clean(&first).await.unwrap();
    assert_eq!(rig.run(&first, &format!("echo 127.0.0.9 forged > /etc/hosts; {SERVE}")).await, "sent\n");

    let beside = rig.create("a").await;
    assert_eq!(rig.joined(&beside).await, None, "it is in use");

    // The first container was not cleaned, so its removal must clean the namespace.
    rig.engine.destroy(&first).await.unwrap();
    let second = rig.create("a").await;
    assert_eq!(rig.joined(&second).await.as_ref(), Some(&holder), "given out again");
    let hosts = rig.run(&second, "cat /etc/hosts").await;
    assert!(hosts.contains("localhost") && !hosts.contains("forged"), "{hosts}");
    rig.engine.clean(&second).await.unwrap();
    assert_eq!(rig.run(&second, SERVE).await, "sent\n", "the port is free");
    rig.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn routes_outlive_the_worker_but_not_their_container() {
    let mut rig = Rig::new().await;
    let state = "ip route; ip -4 address";
    let (first, holder) = rig.until_joined("a").await;
    let before = rig.run(&first, state).await;
    rig.engine.connections(&first).await.unwrap().routed.unwrap();
    rig.engine.destroy(&first).await.unwrap();

    let second = rig.create("a").await;
    assert_eq!(rig.joined(&second).await, Some(holder));
    assert_eq!(rig.run(&second, state).await, before);

    rig.engine.clean(&second).await.unwrap();
    rig.engine.connections(&second).await.unwrap().routed.unwrap();
    rig.restart().await;
    rig.engine.adopt(&second, Offsets::default()).await.unwrap();
    assert_eq!(rig.run(&second, state).await, before, "a command without a network");
    rig.clean().await;
}

/// A container that joins a namespace gets the host name of the container that holds it.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_steps_own_name_resolves_and_ipv6_has_a_loopback_in_a_kept_namespace() {
    const LOOK: &str = "hostname -i; httpd -p '[::1]:99'";
    let mut rig = Rig::new().await;
    let (container, _) = rig.until_joined("a").await;
    assert_eq!(rig.run(&container, LOOK).await, "127.0.0.1\n");
    // Check again after the container was parked, and adopted by the restarted worker.
    rig.engine.clean(&container).await.unwrap();
    rig.restart().await;
    rig.engine.adopt(&container, Offsets::default()).await.unwrap();
    assert_eq!(rig.run(&container, LOOK).await, "127.0.0.1\n");
    // Check again in a container that is restored from a snapshot.
    rig.engine.clean(&container).await.unwrap();
    let fence = Fence {
        execution: ExecutionId::of_step(RunId::new(), &"step".into()),
        attempt: Attempt::FIRST,
        owner: rig.worker.clone(),
    };
    let snapshot = SnapshotId::ephemeral(&fence);
    rig.engine.commit(&container, &snapshot).await.unwrap();
    rig.engine.destroy(&container).await.unwrap();
    let restored = rig.create_from(snapshot.as_str(), "a").await;
    assert_eq!(rig.run(&restored, LOOK).await, "127.0.0.1\n");
    rig.engine.destroy(&restored).await.unwrap();
    rig.engine.remove_snapshot(&snapshot).await.unwrap();
    rig.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn another_tenant_gets_a_new_namespace() {
    let rig = Rig::new().await;
    let (container, holder) = rig.until_joined("a").await;
    rig.engine.destroy(&container).await.unwrap();
    let other = rig.create("b").await;
    assert_eq!(rig.joined(&other).await, None, "the free one belongs to another tenant");
    let (_, new_holder) = rig.until_joined("b").await;
    assert_ne!(new_holder, holder);
    assert!(!rig.holders().await.contains_key(&holder));
    rig.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn after_a_removal_during_a_command_the_namespace_is_clean_or_new() {
    let rig = Rig::new().await;
    let (container, _) = rig.until_joined("a").await;
    let serving = "echo forged > /etc/hosts; nc -l -p 99 & echo up; wait";
    let mut running = rig.engine.start(&container, &sh(serving)).await.unwrap();
    assert_eq!(running.output.recv().await.unwrap().bytes, "up\n");
    rig.engine.destroy(&container).await.unwrap();
    let (next, _) = rig.until_joined("a").await;
    assert!(!rig.run(&next, "cat /etc/hosts").await.contains("forged"));
    rig.engine.clean(&next).await.unwrap();
    assert_eq!(rig.run(&next, SERVE).await, "sent\n");
    rig.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_dead_holder_is_replaced() {
    let rig = Rig::new().await;
    let (container, holder) = rig.until_joined("a").await;
    rig.engine.destroy(&container).await.unwrap();
    rig.docker.kill_container(&holder, None::<KillContainerOptions>).await.unwrap();
    // The death of the container that held the namespace makes no other container fail. The next one gets its own
    // network or joins a new namespace.
    let (next, new_holder) = rig.until_joined("a").await;
    assert_ne!(new_holder, holder);
    assert_eq!(rig.run(&next, "echo works").await, "works\n");
    rig.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn p10_the_next_process_adopts_free_namespaces_and_replaces_used_ones() {
    let mut rig = Rig::new().await;
    let (container, holder) = rig.until_joined("a").await;
    rig.engine.destroy(&container).await.unwrap();
    rig.restart().await;
    let (container, adopted) = rig.until_joined("a").await;
    assert_eq!(adopted, holder, "its record says that it is clean, and whose it is");

    // Now the namespace is in use when the process ends.
    rig.restart().await;
    rig.engine.adopt(&container, Offsets::default()).await.unwrap();
    assert_eq!(rig.run(&container, "echo works").await, "works\n");
    rig.engine.destroy(&container).await.unwrap();
    let (_, new_holder) = rig.until_joined("a").await;
    assert_ne!(new_holder, holder, "its tenant is not known any more");
    rig.clean().await;
}

/// Docker Engine 20.10 can deadlock if the containers that hold namespaces end at the same time. On newer Engines the
/// order does not matter.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_engine_20_10_holders_end_one_after_the_other() {
    const POOLED: usize = 4;
    let since = SystemTime::now();
    let rig = Rig::keeping(POOLED).await;
    let is_20_10 = rig.engine.info().await.unwrap().api_version == "1.41";
    let mut events = Box::pin(rig.holder_events(since));
    // On a kernel without IPv6 the first container for holding a namespace does not start, and is replaced.
    let starts = events.by_ref().filter(|action| future::ready(action == "start"));
    assert_eq!(starts.take(POOLED).count().await, POOLED);

    rig.clean().await;
    let ends: Vec<_> = events.take(2 * POOLED).collect().await;
    assert_eq!(ends.iter().filter(|action| *action == "destroy").count(), POOLED, "{ends:?}");
    if is_20_10 {
        assert_eq!(ends, ["die", "destroy"].repeat(POOLED));
    }
}
