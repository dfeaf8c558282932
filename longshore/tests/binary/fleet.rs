//! Client commands with a coordinator and a worker over RabbitMQ.

use std::path::PathBuf;
use std::process::Command;

use longshore_protocol::RunId;
use longshore_protocol::metric::{MetricDoc, MetricKind};
use longshore_test_kit::services;
use rustix::process::Signal;

use crate::harness::{BUSYBOX, Daemon, Process, Sandbox, ends_with, exit_code, finish, objects, stderr, stdout};

const TOKEN: &str = "s3cret";

struct Fleet {
    sandbox: Sandbox,
    address: String,
    // This field is dropped first, so that the coordinator is still running when the worker leaves.
    worker: Daemon,
    _coordinator: Daemon,
}

impl Fleet {
    fn new() -> Self {
        Self::behind(|_, address| (address, None))
    }

    /// `proxy` gets the coordinator's address, and returns the address that the worker and the clients use, with a
    /// certificate to trust.
    fn behind(proxy: impl FnOnce(&Sandbox, String) -> (String, Option<PathBuf>)) -> Self {
        let sandbox = Sandbox::new();
        // Other tests use the same broker.
        let prefix = format!("cli-{}", RunId::new());
        let daemon = |role: &str, args: &[&str]| {
            let mut command = sandbox.with_docker(&[role]);
            command.args(args).env("LONGSHORE_AMQP", services::env("LONGSHORE_TEST_AMQP"));
            command.env("LONGSHORE_PREFIX", &prefix).env("LONGSHORE_TOKEN", TOKEN);
            command.env("LONGSHORE_STATE", sandbox.path(role));
            command
        };
        sandbox.file("key", &RunId::new().to_string());
        let coordinator = Daemon::start(daemon("coordinator", &["--listen", "127.0.0.1:0", "--secrets-key", "key"]));
        let (address, trusted) = proxy(&sandbox, coordinator.ready.split_whitespace().last().unwrap().to_owned());
        let mut worker = daemon("worker", &["--coordinator", &address, "--slots", "2", "--metrics", "127.0.0.1:0"]);
        worker.args(["--host-name", "build-7"]);
        worker.envs(trusted.map(|file| ("SSL_CERT_FILE", file)));
        let worker = Daemon::start(worker);
        assert!(worker.ready.contains("slots 2"), "{}", worker.ready);
        Self { sandbox, address, worker, _coordinator: coordinator }
    }

    /// The binary as this fleet's client.
    fn client(&self, args: &[&str]) -> Command {
        let mut command = self.sandbox.longshore(args);
        command.env("LONGSHORE_COORDINATOR", &self.address).env("LONGSHORE_TOKEN", TOKEN);
        command
    }
}

#[test]
fn the_same_pipeline_file_runs_on_a_fleet() {
    let fleet = Fleet::new();
    fleet.sandbox.file("src/words", "from the submitter\n");
    let text = format!(
        "name: fleet\nsteps:\n  - name: take\n    image: {BUSYBOX}\n    sources: [{{path: src, target: /in}}]\n    \
         run: cat /in/words\n  - name: fail\n    from: take\n    run: cat /in/words; exit 4\n"
    );
    fleet.sandbox.file("p.yaml", &text);
    let id = RunId::new().to_string();
    let watched = finish(fleet.client(&["submit", "p.yaml", "--watch", "--run-id", &id]));
    let printed = stdout(&watched);
    assert_eq!(exit_code(&watched), 1, "{printed}{}", stderr(&watched));
    assert!(printed.contains("take | from the submitter\n✓ take"), "{printed}");
    assert!(printed.lines().last().unwrap().starts_with(&format!("{id} failed in ")), "{printed}");

    // Submitting twice with the same id starts one run.
    let again = finish(fleet.client(&["submit", "p.yaml", "--run-id", &id]));
    assert_eq!((exit_code(&again), stdout(&again)), (0, format!("{id}\n")), "{}", stderr(&again));
    let listed = objects(&stdout(&finish(fleet.client(&["--output", "json", "ls"]))));
    assert_eq!(listed.len(), 1, "{listed:?}");
    // Another pipeline with that id is refused.
    let other = finish(fleet.client(&["submit", "p.yaml", "--name", "other", "--run-id", &id]));
    assert_eq!(exit_code(&other), 2, "{}", stderr(&other));

    assert_eq!(stdout(&finish(fleet.client(&["logs", &id[..13], "fail"]))), "from the submitter\n");
    let replayed = finish(fleet.client(&["watch", "last"]));
    assert_eq!((exit_code(&replayed), stdout(&replayed).lines().last()), (1, printed.lines().last()));
    assert!(stdout(&finish(fleet.client(&["show"]))).contains("exit code 4"));
    let cancelled = stdout(&finish(fleet.client(&["cancel", &id])));
    assert_eq!(cancelled, format!("{id} is settled: failed\n"));
    let workers = objects(&stdout(&finish(fleet.client(&["--output", "json", "workers"]))));
    assert_eq!((&workers[0]["slots"], &workers[0]["alive"]), (&2.into(), &true.into()), "{workers:?}");
    let stranger = finish(fleet.client(&["ls", "--token", "wrong"]));
    assert_eq!(exit_code(&stranger), 2, "{}", stderr(&stranger));
    let mut doctor = fleet.client(&["doctor"]);
    doctor.env("LONGSHORE_AMQP", services::env("LONGSHORE_TEST_AMQP"));
    doctor.env("DOCKER_HOST", services::env("LONGSHORE_TEST_DOCKER_1"));
    let doctor = finish(doctor);
    assert_eq!(exit_code(&doctor), 0, "{}", stdout(&doctor));
    assert!(stdout(&doctor).contains("by a supervisor in each container"), "{}", stdout(&doctor));
}

#[test]
fn every_metric_exists_from_the_first_scrape() {
    let fleet = Fleet::new();
    let page = |url: &str| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let client = longshore_protocol::http::plain().no_proxy().build().unwrap();
        runtime.block_on(async { client.get(url).bearer_auth(TOKEN).send().await.unwrap().text().await.unwrap() })
    };
    let workers = fleet.worker.said.lines().find_map(|line| line.split_once("metrics on ")).unwrap().1;
    let pages = [
        (page(&format!("{}/metrics", fleet.address)), longshore_driver::metrics::METRICS),
        (page(workers), longshore_worker::METRICS),
    ];
    for (page, table) in pages {
        // A metric whose label values are not known in advance has no series at first.
        let known = |metric: &&MetricDoc| metric.labels.iter().all(|(_, values)| !values.is_empty());
        for metric in table.iter().filter(known) {
            let sample = match metric.kind {
                MetricKind::Histogram => format!("{}_bucket", metric.name),
                MetricKind::Counter | MetricKind::Gauge => metric.name.to_owned(),
            };
            assert!(page.lines().any(|line| line.starts_with(&sample)), "{sample} is not in\n{page}");
        }
    }
}

/// Takes 4 s to end, so that `cancel` still sees it being cancelled.
const ENDS_SLOWLY: &str = "trap 'sleep 4; exit 0' TERM; echo up; while :; do sleep 1 & wait $!; done";

#[test]
fn ctrl_c_only_stops_watching_and_cancel_ends_the_run() {
    let fleet = Fleet::new();
    let text = format!("name: long\nsteps:\n  - name: long\n    image: {BUSYBOX}\n    run: \"{ENDS_SLOWLY}\"\n");
    fleet.sandbox.file("p.yaml", &text);
    let mut watcher = Process::start(fleet.client(&["submit", "p.yaml", "--watch"]));
    watcher.wait_for("long | up");
    watcher.signal(Signal::INT);
    let (status, _, said) = watcher.end();
    assert_eq!(status.code(), Some(130));
    assert!(said.contains("the run goes on"), "{said}");
    let again = Process::start(fleet.client(&["watch"]));
    let cancelled = finish(fleet.client(&["cancel", "last"]));
    assert!(stdout(&cancelled).contains("is being cancelled"), "{}{}", stdout(&cancelled), stderr(&cancelled));
    let (status, printed, said) = again.end();
    assert_eq!(status.code(), Some(130), "{printed}{said}");
}

#[test]
fn steps_are_cancelled_by_name_and_dots_do_not_cancel_the_run() {
    let fleet = Fleet::new();
    let step = |name: &str| format!("  - name: {name}\n    image: {BUSYBOX}\n    run: \"{ENDS_SLOWLY}\"\n");
    fleet.sandbox.file("p.yaml", &format!("name: long\nsteps:\n{}{}", step("one"), step("two")));
    let mut watcher = Process::start(fleet.client(&["submit", "p.yaml", "--watch"]));
    while !(watcher.printed.contains("one | up") && watcher.printed.contains("two | up")) {
        watcher.wait_for(" | up");
    }
    // In a URL path, these step names would address the whole run.
    for typed in ["..", ".", ""] {
        let refused = finish(fleet.client(&["cancel", "last", typed]));
        assert_eq!(exit_code(&refused), 2, "{typed:?}: {}", stdout(&refused));
        assert!(stderr(&refused).contains("its steps are one, two"), "{typed:?}: {}", stderr(&refused));
    }
    let cancel = |step: &str| stdout(&finish(fleet.client(&["cancel", "last", step])));
    assert_eq!(cancel("one"), "one is being cancelled\n");
    watcher.wait_for("one  cancelled");
    assert_eq!(cancel("t?o"), "two is being cancelled\n");
    let (status, printed, said) = watcher.end();
    assert_eq!(status.code(), Some(130), "{printed}{said}");

    let state = fleet.sandbox.path("coordinator").display().to_string();
    let replayed =
        objects(&stdout(&finish(fleet.sandbox.longshore(&["--output", "json", "replay", "--state", &state]))));
    assert_eq!(replayed.len(), 2, "the workers and the run: {replayed:?}");
    assert!(replayed.iter().all(|replayed| replayed["verdict"] == "same"), "{replayed:?}");
}

#[test]
fn a_secret_is_set_used_and_removed_and_outputs_come_back() {
    let fleet = Fleet::new();
    let mut set = fleet.client(&["secret", "set", "TOKEN"]);
    set.stdin(std::fs::File::open(fleet.sandbox.file("value", "correct horse\n")).unwrap());
    assert_eq!(stdout(&finish(set)), "secret TOKEN is set\n");
    let listed = stdout(&finish(fleet.client(&["--output", "json", "secret", "list"])));
    assert!(objects(&listed)[0]["name"] == "TOKEN" && !listed.contains("horse"), "{listed}");

    let step =
        format!("{{name: a, image: '{BUSYBOX}', secrets: [TOKEN], outputs: [/n], run: 'echo ${{#TOKEN}} > /n'}}");
    fleet.sandbox.file("p.yaml", &format!("{{name: p, steps: [{step}]}}"));
    let submit = || finish(fleet.client(&["submit", "p.yaml", "--watch"]));
    let passed = submit();
    assert_eq!(exit_code(&passed), 0, "{passed:?}");
    assert_eq!(stdout(&finish(fleet.client(&["get", "last", "a", "/n", "-o", "out"]))), "a: 1 file, 3 B in out\n");
    assert_eq!(std::fs::read_to_string(fleet.sandbox.path("out/n")).unwrap(), "13\n");

    let remove = || finish(fleet.client(&["secret", "remove", "TOKEN"]));
    assert_eq!((stdout(&remove()).as_str(), exit_code(&remove())), ("secret TOKEN is removed\n", 2));
    assert!(stdout(&finish(fleet.client(&["secret", "list"]))).starts_with("no secrets yet"));
    let failed = submit();
    assert!(exit_code(&failed) == 1 && stdout(&failed).contains("✗ a  error: "), "{failed:?}");
}

#[test]
fn client_and_worker_reach_the_coordinator_through_a_proxy_with_tls() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let fleet = Fleet::behind(|sandbox, address| {
        let (address, certificate) = crate::tls::behind_tls(&runtime, sandbox, &address);
        (address, Some(certificate))
    });
    fleet.sandbox.file("src/words", "there and back\n");
    let step =
        format!("name: a, image: '{BUSYBOX}', sources: [{{path: src, target: /in}}], outputs: [/in], run: 'true'");
    fleet.sandbox.file("p.yaml", &format!("{{name: p, steps: [{{{step}}}]}}"));
    assert!(ends_with(3, fleet.client(&["workers"])).contains("SSL_CERT_FILE"));
    for args in [&["submit", "p.yaml", "--watch"], &["get", "last", "a"]] {
        let mut trusting = fleet.client(args);
        trusting.env("SSL_CERT_FILE", "certificate.pem");
        ends_with(0, trusting);
    }
    assert_eq!(std::fs::read_to_string(fleet.sandbox.path("in/words")).unwrap(), "there and back\n");
}

#[test]
fn a_worker_is_draining_until_its_last_step_has_ended() {
    let fleet = Fleet::new();
    fleet.sandbox.file(
        "p.yaml",
        &format!("{{name: p, steps: [{{name: a, image: '{BUSYBOX}', run: 'echo up; exec sleep 600'}}]}}"),
    );
    let mut watched = Process::start(fleet.client(&["submit", "p.yaml", "--watch"]));
    watched.wait_for("| up");
    let listed = objects(&ends_with(0, fleet.client(&["--output", "json", "workers"])));
    let id = listed[0]["worker"].as_str().unwrap();
    let mut waiting = Process::start(fleet.client(&["drain", id, "--wait"]));
    ends_with(0, fleet.client(&["drain", id]));
    assert!(ends_with(0, fleet.client(&["workers"])).contains("draining, 1 step left"));
    assert!(waiting.child.try_wait().unwrap().is_none());
    ends_with(0, fleet.client(&["cancel", "last"]));
    assert_eq!(waiting.end().1, format!("worker {id} is drained\n"));
    assert!(ends_with(0, fleet.client(&["workers"])).contains("drained"));
    watched.end();
}

#[test]
fn a_stopped_worker_has_left_and_goes_by_its_given_host_name() {
    let Fleet { sandbox, address, worker, _coordinator } = Fleet::new();
    let client = |args: &[&str]| {
        let mut command = sandbox.longshore(args);
        command.env("LONGSHORE_COORDINATOR", &address).env("LONGSHORE_TOKEN", TOKEN);
        command
    };
    drop(worker);
    // Each call waits some seconds for an answer, during which the coordinator reads the worker's messages.
    let has_left = || stderr(&finish(client(&["drain", "build-7"]))).contains("worker build-7 has left");
    assert!((0..1000).any(|_| has_left()));
    let listed = ends_with(0, client(&["workers"]));
    assert!(listed.contains("build-7") && listed.contains(" left "), "{listed}");
    assert!(stderr(&finish(sandbox.longshore(&["worker", "--host-name", "a b"]))).contains("no spaces"));
}
