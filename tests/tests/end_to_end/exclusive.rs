//! P18: an exclusive step never runs twice at once. When its worker is stopped, killed or cut off from the broker, its
//! processes end before the lease does, and the second attempt starts after that. The tests check this by watching the
//! host's processes.

use std::collections::BTreeMap;
use std::fs;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use longshore_core::view::RunOutcome;
use longshore_protocol::{Outcome, RunId};
use longshore_tests::engine::docker;
use longshore_tests::{Fleet, services};

use self::proxy::{ExecMode, Proxy};

#[path = "../../../protocol/tests/contract/proxy.rs"]
#[allow(dead_code, missing_docs, unreachable_pub)] // written for another crate's tests
mod proxy;

/// The first attempt ignores TERM and never ends by itself; the second one ends when the test has seen it.
const DEPLOY: &str = r#"
name: deploys
steps:
  - name: deploy
    image: "longshore-test/busybox:latest"
    exclusive: true
    run: |
      trap '' TERM
      echo "fence $LONGSHORE_FENCE"
      until test -e /seen; do sleep 1; done
"#;

/// When an attempt had processes, in seconds since the host's start.
#[derive(Clone, Copy, Debug)]
struct Lifetime {
    /// When the attempt's first process started, according to the kernel.
    from: f64,
    /// When a process of the attempt was last seen.
    to: f64,
}

/// Watches the host for the processes of one run. This works because the workers' Docker Engines run on this host, and
/// each process has its run and its attempt's fencing token in its environment.
struct ProcessWatch {
    stop: mpsc::Sender<()>,
    watching: JoinHandle<BTreeMap<u32, Lifetime>>,
}

/// With this lease, a command is stopped after 14 s without a response from the coordinator. That tolerates two late
/// heartbeats of 4 s each. The shortest lease would tolerate only one.
const LEASE_SECS: u32 = 24;

const LOOK_EVERY: Duration = Duration::from_millis(100);

impl ProcessWatch {
    fn start(run: RunId) -> Self {
        let (stop, stopped) = mpsc::channel();
        let watching = std::thread::spawn(move || {
            let run = format!("LONGSHORE_RUN={run}");
            let mut seen = BTreeMap::new();
            loop {
                let is_last_look = stopped.recv_timeout(LOOK_EVERY) != Err(mpsc::RecvTimeoutError::Timeout);
                let now = uptime();
                let mut alive = Vec::new();
                for (fence, began) in processes_of(&run) {
                    let seen = seen.entry(fence).or_insert(Lifetime { from: began, to: now });
                    seen.from = seen.from.min(began);
                    seen.to = now;
                    alive.push(fence);
                }
                alive.dedup();
                assert!(alive.len() < 2, "attempts {alive:?} run at once");
                if is_last_look {
                    return seen;
                }
            }
        });
        Self { stop, watching }
    }

    /// Looks once more, and returns the lifetime of each attempt, by its fencing token.
    fn finish(self) -> BTreeMap<u32, Lifetime> {
        drop(self.stop);
        self.watching.join().expect("never two at once")
    }
}

/// The fencing token and start time of each process of a run.
fn processes_of(run: &str) -> impl Iterator<Item = (u32, f64)> {
    let processes = fs::read_dir("/proc").expect("a /proc").flatten();
    processes.filter_map(move |process| {
        // A process that ends meanwhile has no environment.
        let environment = fs::read(process.path().join("environ")).ok()?;
        let variables: Vec<_> =
            environment.split(|byte| *byte == 0).filter_map(|one| str::from_utf8(one).ok()).collect();
        variables.iter().find(|one| **one == run)?;
        let fence = variables.iter().find_map(|one| one.strip_prefix("LONGSHORE_FENCE="))?.parse().ok()?;
        let stat = fs::read_to_string(process.path().join("stat")).ok()?;
        // Skip past the process's name, which may contain any character. The start time is field 22 of the whole line.
        let ticks: f64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
        Some((fence, ticks / 100.0)) // USER_HZ, 100 on every Linux that Docker runs on
    })
}

/// The clock by which the kernel notes start times.
fn uptime() -> f64 {
    let uptime = fs::read_to_string("/proc/uptime").expect("a /proc");
    uptime.split(' ').next().and_then(|secs| secs.parse().ok()).expect("seconds")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Stopped,
    Killed,
    CutOff,
}

async fn never_runs_twice_at_once(fault: Fault) {
    let amqp = services::env("LONGSHORE_TEST_AMQP");
    let (before, rest) = amqp.split_once('@').expect("an address with a user");
    let (broker, path) = rest.split_once('/').unwrap_or((rest, ""));
    let proxy = Proxy::start(broker.to_owned(), ExecMode::Open).await;
    let proxied = format!("{before}@127.0.0.1:{}/{path}", proxy.port());

    let fleet = Fleet::new().lease_secs(LEASE_SECS).worker("one", 1).worker_amqp(proxied.trim_end_matches('/'));
    let mut fleet = fleet.worker("two", 2).prepare();
    fleet.start_coordinator().await;
    fleet.start_worker("one").await;
    let run = fleet.submit(DEPLOY).await.id;
    let watch = ProcessWatch::start(run);
    fleet.run(run).prints("deploy", "fence 1").await;
    // Start the second worker only now, so that the first attempt runs on worker `one`. Start it before the fault, so
    // that the retry does not have to wait.
    fleet.start_worker("two").await;
    match fault {
        Fault::Stopped => fleet.worker("one").signal("STOP").await,
        Fault::Killed => fleet.kill_worker("one").await,
        Fault::CutOff => proxy.set(ExecMode::Frozen),
    }
    let failed = uptime();

    fleet.run(run).prints("deploy", "fence 2").await;
    let seen = watch.finish();
    docker(fleet.engine_of("two"), &["exec", &fleet.run(run).container("deploy").await, "touch", "/seen"]);
    fleet.run(run).settles(RunOutcome::Passed).await;
    let [first, second] = [seen[&1], seen[&2]];
    let ended = first.to - failed;
    let retried = second.from - failed;
    println!(
        "{fault:?}: lease {LEASE_SECS} s; ended after {ended:.1} s, retried after {retried:.1} s: {:.1} s between",
        retried - ended
    );
    assert!(ended < f64::from(LEASE_SECS) - 2.0, "{seen:?}: it must end before the lease can");
    assert!(second.from > first.to, "{seen:?}");
    let step = fleet.run(run).step("deploy").await;
    assert_eq!(step.attempts.len(), 2, "{step:?}");
    assert!(matches!(step.attempts[0].outcome, Some(Outcome::Infra { .. })), "{step:?}");
    assert_eq!(fleet.run(run).log("deploy").await, "fence 2\n");

    match fault {
        Fault::Stopped => fleet.worker("one").signal("CONT").await,
        Fault::Killed => fleet.start_worker("one").await,
        Fault::CutOff => proxy.set(ExecMode::Open),
    }
    fleet.until_workers("both", |seen| seen.iter().filter(|worker| worker.alive).count() == 2).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: waits for a lease"]
async fn p18_an_exclusive_step_of_a_stopped_worker_never_runs_twice_at_once() {
    never_runs_twice_at_once(Fault::Stopped).await;
}

#[tokio::test]
#[ignore = "long: waits for a lease"]
async fn p18_an_exclusive_step_of_a_killed_worker_never_runs_twice_at_once() {
    never_runs_twice_at_once(Fault::Killed).await;
}

#[tokio::test]
#[ignore = "long: waits for a lease"]
async fn p18_an_exclusive_step_of_a_worker_without_broker_never_runs_twice_at_once() {
    never_runs_twice_at_once(Fault::CutOff).await;
}

#[tokio::test]
#[ignore = "long: waits for a lease"]
async fn p18_an_exclusive_step_may_run_longer_than_its_lease() {
    let fleet = Fleet::new().lease_secs(LEASE_SECS).worker("one", 1).start().await;
    let run = fleet
        .submit(
            r#"
name: long
steps:
  - name: deploy
    image: "longshore-test/busybox:latest"
    exclusive: true
    run: sleep 50 # more than two leases
  - name: after
    from: deploy
    run: echo after
"#,
        )
        .await;
    let settled = run.settles_within(Duration::from_mins(5), RunOutcome::Passed).await;
    assert!(settled.steps.iter().all(|step| step.attempts.len() == 1), "{settled:#?}");
    assert!(run.step("deploy").await.attempts[0].snapshot.is_some(), "committed before `finished` is sent");
    fleet.check_and_stop().await;
}
