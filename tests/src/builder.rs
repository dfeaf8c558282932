//! Describes a fleet before it is started.

use std::path::{Path, PathBuf};

use reqwest::header::AUTHORIZATION;

use crate::fleet::{Fleet, Worker, WorkerSpec};
use crate::pair::{CoordinatorPair, Endpoints};
use crate::ports::free_address;
use crate::{binary, services};

/// The lease of the tests' fleets, in seconds. Short, so that a lost worker is noticed soon; long enough for a machine
/// whose two cores compile something else at the same time.
pub const LEASE_SECS: u32 = 10;

/// A fleet to be started.
#[derive(Debug, Default)]
pub struct FleetBuilder {
    workers: Vec<(String, WorkerSpec)>,
    program: Option<PathBuf>,
    amqp: Option<String>,
    lease_secs: Option<u32>,
    token: Option<String>,
    coordinators: Option<Endpoints>,
    coordinator_args: Vec<String>,
    keeps_secrets: bool,
    has_ordinary_workers: bool,
    env: Vec<(String, String)>,
}

impl FleetBuilder {
    /// Adds a worker with two slots beside Engine 1 or 2.
    #[must_use]
    pub fn worker(self, name: &str, engine: u8) -> Self {
        let engine = services::env(&format!("LONGSHORE_TEST_DOCKER_{engine}"));
        self.worker_at(name, &engine, 2)
    }

    /// Adds a worker beside the Engine at this address.
    #[must_use]
    pub fn worker_at(mut self, name: &str, engine: &str, slots: u32) -> Self {
        let spec = WorkerSpec { engine: engine.to_owned(), slots, args: Vec::new(), namespace: None, amqp: None };
        self.workers.push((name.to_owned(), spec));
        self
    }

    /// Gives the last worker more arguments.
    #[must_use]
    pub fn args(mut self, args: &[&str]) -> Self {
        self.last_worker().args.extend(args.iter().map(|arg| (*arg).to_owned()));
        self
    }

    /// Starts the last worker in this network namespace.
    #[must_use]
    pub fn in_namespace(mut self, path: PathBuf) -> Self {
        self.last_worker().namespace = Some(path);
        self
    }

    /// Lets the last worker reach the broker by this address.
    #[must_use]
    pub fn worker_amqp(mut self, address: &str) -> Self {
        self.last_worker().amqp = Some(address.to_owned());
        self
    }

    fn last_worker(&mut self) -> &mut WorkerSpec {
        &mut self.workers.last_mut().expect("add a worker first").1
    }

    /// Says whether the workers run as an ordinary user, which needs a test that is root.
    #[must_use]
    pub fn ordinary_workers(mut self, are_ordinary: bool) -> Self {
        self.has_ordinary_workers = are_ordinary;
        self
    }

    /// Gives the coordinator more arguments.
    #[must_use]
    pub fn coordinator_args(mut self, args: &[&str]) -> Self {
        self.coordinator_args.extend(args.iter().map(|arg| (*arg).to_owned()));
        self
    }

    /// Gives the coordinator a key for secrets.
    #[must_use]
    pub fn with_secrets(mut self) -> Self {
        self.keeps_secrets = true;
        self
    }

    /// Sets a variable for coordinator and workers.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Makes the coordinator require this token, which the workers and the test's requests then send.
    #[must_use]
    pub fn token(mut self, token: &str) -> Self {
        self.token = Some(token.to_owned());
        self.env("LONGSHORE_TOKEN", token)
    }

    /// Runs another build of `longshore` as the coordinator and the workers, such as an earlier release.
    #[must_use]
    pub fn program(mut self, program: &Path) -> Self {
        self.program = Some(program.to_owned());
        self
    }

    /// Uses another broker than the one that all tests share.
    #[must_use]
    pub fn amqp(mut self, address: &str) -> Self {
        self.amqp = Some(address.to_owned());
        self
    }

    /// Uses these coordinators instead of starting one.
    #[must_use]
    pub fn coordinated_by(mut self, pair: &CoordinatorPair) -> Self {
        self.coordinators = Some(pair.endpoints.clone());
        self
    }

    /// Uses another lease than [`LEASE_SECS`].
    #[must_use]
    pub fn lease_secs(mut self, lease_secs: u32) -> Self {
        self.lease_secs = Some(lease_secs);
        self
    }

    /// Creates the fleet without starting any process.
    pub fn prepare(mut self) -> Fleet {
        let dir = tempfile::tempdir().expect("a directory");
        if self.keeps_secrets {
            let key = dir.path().join("secrets.key");
            std::fs::write(&key, uuid::Uuid::new_v4().to_string()).expect("writable");
            self.coordinator_args.extend(["--secrets-key".to_owned(), key.display().to_string()]);
        }
        let workers = self.workers.into_iter().map(|(name, spec)| {
            let state = dir.path().join(&name);
            (name, Worker { spec, state, metrics: free_address(), coordinator: None, process: None })
        });
        let workers = workers.collect();
        let (prefix, amqp, address, database) = if let Some(coordinators) = self.coordinators {
            let Endpoints { prefix, amqp, address, database } = coordinators;
            (prefix, amqp, address, Some(database))
        } else {
            let amqp = self.amqp.unwrap_or_else(|| services::env("LONGSHORE_TEST_AMQP"));
            (unique_prefix(), amqp, free_address(), None)
        };
        let bearer = self.token.iter().map(|token| (AUTHORIZATION, format!("Bearer {token}").parse().expect("ASCII")));
        let http = longshore_protocol::http::plain().no_proxy().default_headers(bearer.collect());
        Fleet {
            program: self.program.unwrap_or_else(|| binary::longshore().to_owned()),
            prefix,
            amqp,
            lease_secs: self.lease_secs.unwrap_or(LEASE_SECS),
            dir,
            address,
            database,
            coordinator: None,
            coordinator_args: self.coordinator_args,
            has_ordinary_workers: self.has_ordinary_workers,
            env: self.env,
            workers,
            http: http.build().expect("no TLS to set up"),
            token: self.token,
            runs: std::sync::Mutex::default(),
        }
    }

    /// Starts the fleet, and waits until every process is ready.
    pub async fn start(self) -> Fleet {
        let mut fleet = self.prepare();
        fleet.start().await;
        fleet
    }
}

/// A prefix for a fleet's queues: the fleets of all tests share a broker.
pub(crate) fn unique_prefix() -> String {
    format!("t{}", &uuid::Uuid::new_v4().simple().to_string()[..12])
}
