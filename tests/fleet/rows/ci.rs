//! `examples/ci.yaml`, unchanged: once with tests that fail, and once to its end.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use longshore_tests::engine::{docker, try_docker};
use longshore_tests::examples::{example, make_image};
use longshore_tests::host::run_command;
use longshore_tests::process::Process;
use longshore_tests::proxy::Proxy;
use longshore_tests::{Fleet, services};
use tempfile::TempDir;
use uuid::Uuid;

use crate::engines;
use crate::index::Index;
use crate::scenario::{HOSTS, Scenario, hosts};

const PASSWORD: &str = "the-registry's password";
const VERSION: &str = "1.31.8";
const SUITES: [&str; 3] = ["copy", "prepared_statement", "typeconversion"];

/// A run takes less than a minute on an idle machine.
const PATIENCE: Duration = Duration::from_mins(8);

pub(super) async fn locally() -> String {
    let ci = Ci::set_up(1, None).await;
    let failed = ci.fails().await;
    let downloads = ci.index.take_downloads();
    let passed = ci.passes().await;
    assert!(downloads > 0);
    assert_eq!(ci.index.take_downloads(), 0, "downloads despite the cache");
    format!("{failed}; {passed}; {downloads} downloads, then none")
}

pub(super) async fn on_a_fleet() -> String {
    let scenario = Scenario::start(hosts(&["default"; 2], &[]).with_secrets().prepare(), &HOSTS[..2]).await;
    scenario.fleet.set_secret("REGISTRY_PASSWORD", PASSWORD).await;
    let ci = Ci::set_up(2, Some(&scenario.fleet)).await;
    let evidence = format!("{}; {}", ci.fails().await, ci.passes().await);
    scenario.finish(evidence).await
}

/// The services that the example pipeline needs.
struct Ci<'a> {
    /// The fleet to submit to. If `None`, the pipeline runs locally with `longshore run`.
    fleet: Option<&'a Fleet>,
    engine: String,
    index: Index,
    /// The proxy through which steps reach the registry. It requires a login.
    registry: Proxy,
    /// The path in the registry that only this test uses.
    folder: String,
    dir: TempDir,
}

impl<'a> Ci<'a> {
    async fn set_up(hosts: usize, fleet: Option<&'a Fleet>) -> Self {
        let engines = engines::shared();
        for image in ["python", "postgres", "crane"] {
            make_image(&engines[0], image);
        }
        let engine = engines[0].clone();
        let folder = Uuid::new_v4().simple().to_string();
        // Give all hosts the same images, as if they had pulled them.
        let dir = tempfile::tempdir().expect("a directory");
        let archive = dir.path().join("images.tar").display().to_string();
        for other in &engines[1..hosts] {
            docker(&engine, &["save", "--output", &archive, "python:3.15-slim", "postgres:15", "alpine/crane:latest"]);
            docker(other, &["load", "--input", &archive]);
        }
        let base = format!("{}/{folder}/python", services::env("LONGSHORE_TEST_REGISTRY"));
        docker(&engine, &["tag", "python:3.15-slim", &base]);
        docker(&engine, &["push", &base]);

        // The address of this machine for containers.
        let host = docker(&engine, &["network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", "bridge"]);
        let registry = Proxy::start_on(&host, &services::env("LONGSHORE_TEST_REGISTRY")).await;
        registry.require(&format!("Basic {}", STANDARD.encode(format!("ci:{PASSWORD}"))));
        Self { fleet, engine, index: Index::start_on(&host).await, registry, folder, dir }
    }

    async fn fails(&self) -> String {
        self.run("German", 1).await;
        let [copy, prepared, types] = self.reports().await;
        assert!(copy.failed + prepared.failed == 0 && types.failed > 0, "{copy:?}, {prepared:?}, {types:?}");
        let logs = self.get("failure-logs").await.join("logs.tar.gz").display().to_string();
        let log = run_command("tar", &["-xzOf", &logs, "suite=typeconversion/db.log"]);
        assert!(log.contains("ready to accept connections"), "{log}");
        assert!(!try_docker(&self.engine, &["pull", &self.image()]).status.success(), "published despite failures");
        format!("{} tests fail with German dates, and leave reports and logs", types.failed)
    }

    async fn passes(&self) -> String {
        self.run("ISO", 0).await;
        let reports = self.reports().await;
        assert!(reports.iter().all(|report| report.tests > 0 && report.failed == 0), "{reports:?}");
        let code = "import pg8000; print(pg8000.__version__)";
        assert_eq!(
            docker(&self.engine, &["run", "--rm", "--network=none", &self.image(), "python", "-c", code]),
            VERSION
        );
        let tests: u32 = reports.iter().map(|report| report.tests).sum();
        format!("{tests} pass with ISO dates, and the published image runs")
    }

    /// The published image, as Engines reach it.
    fn image(&self) -> String {
        format!("{}/{}/pg8000:{VERSION}", services::env("LONGSHORE_TEST_REGISTRY"), self.folder)
    }

    async fn run(&self, datestyle: &str, exit: i32) {
        let registry = self.registry.address();
        let folder = &self.folder;
        let index = &self.index.address;
        let set = [
            format!("--set=registry={registry}"),
            format!("--set=repository={folder}/pg8000"),
            format!("--set=base={registry}/{folder}/python"),
            format!("--set=pip_options=--index-url http://{index}/simple --trusted-host {index}"),
            format!("--set=datestyle={datestyle}"),
        ];
        let set = set.each_ref().map(String::as_str);
        let file = example("ci");
        let process = match self.fleet {
            Some(fleet) => fleet.submit_by_command(&file, &[&["--watch"], &set[..]].concat()).1,
            None => self.longshore(&[&["run", &file.display().to_string()], &set[..]].concat()),
        };
        let (code, output) = process.exits_within(PATIENCE).await;
        assert_eq!(code, exit, "ci.yaml with {datestyle} dates:\n{}", output.join("\n"));
    }

    async fn reports(&self) -> [Report; 3] {
        let dir = self.get("reports").await;
        SUITES.map(|suite| Report::read(&dir.join(format!("suite={suite}/junit.xml"))))
    }

    /// Downloads the outputs of a step of the last run.
    async fn get(&self, step: &str) -> PathBuf {
        let dir = self.dir.path().join(Uuid::new_v4().to_string());
        let (code, output) = self.longshore(&["get", "last", step, "-o", &dir.display().to_string()]).exits().await;
        assert_eq!(code, 0, "longshore get last {step}: {output:?}");
        dir
    }

    fn longshore(&self, args: &[&str]) -> Process {
        let env = match self.fleet {
            Some(fleet) => vec![("LONGSHORE_COORDINATOR", fleet.url(""))],
            None => vec![
                ("LONGSHORE_DOCKER", self.engine.clone()),
                ("LONGSHORE_STATE", self.dir.path().join("state").display().to_string()),
                ("REGISTRY_PASSWORD", PASSWORD.to_owned()),
            ],
        };
        let env: Vec<_> = env.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Process::start_with(args[0], &args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>(), &env, &[])
    }
}

/// The totals of a `junit.xml`.
#[derive(Debug)]
struct Report {
    tests: u32,
    failed: u32,
}

impl Report {
    fn read(file: &Path) -> Self {
        let xml = std::fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
        let count = |name: &str| -> u32 {
            let text = xml.split_once(&format!(" {name}=\"")).and_then(|(_, rest)| rest.split('"').next());
            text.and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("no {name} in {xml}"))
        };
        Self { tests: count("tests"), failed: count("failures") + count("errors") }
    }
}
