//! Two coordinators on one Postgres, a leader and a standby (P21), behind one address.

use std::path::{Path, PathBuf};
use std::time::Duration;

use longshore_protocol::Epoch;
use serde_json::Value;
use tempfile::TempDir;

use crate::builder::{LEASE_SECS, unique_prefix};
use crate::leader_proxy::{LOOK_EVERY, LeaderProxy};
use crate::ports::free_address;
use crate::postgres::Database;
use crate::process::Process;
use crate::wait::{poll, within_patience};
use crate::{binary, services};

/// Both coordinators. Each has an index, 0 or 1.
#[derive(Debug)]
pub struct CoordinatorPair {
    pub(crate) endpoints: Endpoints,
    members: [Member; 2],
    proxy: LeaderProxy,
    /// The state directory that both coordinators share. It holds everything that is not in the database.
    state: TempDir,
    settings: PairSettings,
}

/// How both coordinators are started.
#[derive(Clone, Debug)]
pub struct PairSettings {
    /// The build of `longshore`.
    pub program: PathBuf,
    /// The prefix of the fleet's queue names.
    pub prefix: String,
    /// The workers' lease.
    pub lease_secs: u32,
    /// More command-line arguments.
    pub args: Vec<String>,
    /// More environment variables.
    pub env: Vec<(String, String)>,
    /// How often the proxy asks both coordinators who leads. Each question costs them a statement or two.
    pub look_every: Duration,
}

impl Default for PairSettings {
    fn default() -> Self {
        let program = binary::longshore().to_owned();
        Self {
            program,
            prefix: unique_prefix(),
            lease_secs: LEASE_SECS,
            args: Vec::new(),
            env: Vec::new(),
            look_every: LOOK_EVERY,
        }
    }
}

/// What a fleet needs to use these coordinators.
#[derive(Clone, Debug)]
pub(crate) struct Endpoints {
    pub(crate) prefix: String,
    pub(crate) amqp: String,
    /// The address of the proxy in front of the coordinators.
    pub(crate) address: String,
    pub(crate) database: Database,
}

#[derive(Debug)]
struct Member {
    address: String,
    process: Option<Process>,
}

impl CoordinatorPair {
    /// The lease of leader and workers.
    pub const LEASE: Duration = Duration::from_secs(LEASE_SECS as u64);

    /// Starts both coordinators on a new database and waits until one leads.
    pub async fn start() -> Self {
        Self::start_on(Database::create().await).await
    }

    /// Like `start`, but uses the given database.
    pub async fn start_on(database: Database) -> Self {
        Self::restore(database, tempfile::tempdir().expect("a directory")).await
    }

    /// Like `start`, but uses an existing database and its state directory.
    pub async fn restore(database: Database, state: TempDir) -> Self {
        Self::start_with(database, state, PairSettings::default()).await
    }

    /// Like `restore`, but with other settings than those of the tests.
    pub async fn start_with(database: Database, state: TempDir, settings: PairSettings) -> Self {
        let prefix = settings.prefix.clone();
        let amqp = services::env("LONGSHORE_TEST_AMQP");
        let address = free_address();
        let members = [(); 2].map(|()| Member { address: free_address(), process: None });
        let proxy = LeaderProxy::start(
            &address,
            members.iter().map(|member| member.address.clone()).collect(),
            settings.look_every,
        )
        .await;
        let endpoints = Endpoints { prefix, amqp, address, database };
        let mut pair = Self { endpoints, members, proxy, state, settings };
        for index in 0..2 {
            pair.spawn(index);
        }
        pair.leader().await;
        for index in 0..2 {
            pair.process(index).prints("longshore coordinator: listens on").await;
        }
        pair
    }

    /// Starts one coordinator without waiting for it.
    pub fn spawn(&mut self, index: usize) {
        let state = self.state.path().display().to_string();
        let PairSettings { program, lease_secs, args: more, env, .. } = &self.settings;
        let lease = lease_secs.to_string();
        let Endpoints { prefix, amqp, database, .. } = &self.endpoints;
        let args = [
            ["coordinator", "--listen", &self.members[index].address, "--state", &state],
            ["--database", database.address(), "--amqp", amqp, "--prefix"],
        ];
        let args = [args.as_flattened(), &[prefix.as_str(), "--lease", &lease]].concat();
        let args: Vec<String> = args.into_iter().map(str::to_owned).chain(more.iter().cloned()).collect();
        self.members[index].process =
            Some(Process::start_program(program, &format!("coordinator {index}"), &args, env, &[]));
    }

    /// The process of one coordinator, which must be running.
    pub fn process(&mut self, index: usize) -> &mut Process {
        self.members[index].process.as_mut().expect("it runs")
    }

    /// The process id of one coordinator, or `None` if it was killed.
    pub fn pid(&self, index: usize) -> Option<u32> {
        self.members[index].process.as_ref().map(Process::pid)
    }

    /// The address of one coordinator, without the proxy.
    pub fn address_of(&self, index: usize) -> &str {
        &self.members[index].address
    }

    /// The state directory that both coordinators share.
    pub fn state(&self) -> &Path {
        self.state.path()
    }

    /// The database that both coordinators share.
    pub fn database(&self) -> &Database {
        &self.endpoints.database
    }

    /// The current epoch.
    pub async fn epoch(&self) -> Epoch {
        self.database().epoch().await
    }

    /// Waits until one of the coordinators leads.
    pub async fn leader(&self) -> usize {
        self.until_leader("one of them leads", |leader| leader.is_some()).await.expect("waited for")
    }

    /// Waits until a coordinator other than `old` leads.
    pub async fn successor_of(&self, old: usize) -> usize {
        let other = |leader: Option<usize>| leader.is_some_and(|leader| leader != old);
        self.until_leader("the other one takes over", other).await.expect("waited for")
    }

    /// Waits until neither coordinator leads.
    pub async fn until_no_leader(&self) {
        self.until_leader("none of them leads", |leader| leader.is_none()).await;
    }

    async fn until_leader(&self, what: &str, holds: impl Fn(Option<usize>) -> bool) -> Option<usize> {
        let mut leader = self.proxy.leader();
        let reached = within_patience(leader.wait_for(|leader| holds(*leader))).await;
        *reached.unwrap_or_else(|| panic!("not reached: {what}")).expect("the proxy runs as long as the pair")
    }

    /// Waits until this coordinator reports that it is a ready standby and knows the leader.
    pub async fn until_standby(&self, index: usize) {
        let http = longshore_protocol::http::plain().no_proxy().build().expect("no TLS to set up");
        let url = format!("http://{}/readyz", self.address_of(index));
        let is_standby = || async {
            // The coordinator may have just started, and may not be listening yet.
            let Ok(answer) = http.get(&url).send().await else { return false };
            let ready = answer.status().is_success();
            let state: Value = answer.json().await.expect("JSON");
            ready && state["leading"] == false && state["leader"] == true
        };
        assert!(poll(LOOK_EVERY, is_standby).await, "coordinator {index} does not become a standby");
    }

    /// Kills one coordinator (SIGKILL).
    pub async fn kill(&mut self, index: usize) {
        self.members[index].process.take().expect("it runs").kill().await;
    }

    /// Sends one coordinator a signal, such as `STOP` or `CONT`.
    pub async fn signal(&mut self, index: usize, signal: &str) {
        self.process(index).signal(signal).await;
    }
}
