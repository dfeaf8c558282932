//! `PgBouncer`, a connection pooler, in front of a test's database.

use std::os::unix::fs::MetadataExt as _;
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::ports::free_address;
use crate::postgres::Database;
use crate::wait::poll;

/// A running `pgbouncer`. It is killed when this is dropped.
#[derive(Debug)]
pub struct PgBouncer {
    address: String,
    _process: Child,
    _dir: TempDir,
}

impl PgBouncer {
    /// Starts `pgbouncer` with this `pool_mode` and waits until it listens.
    pub async fn start(database: &Database, pool_mode: &str) -> Self {
        let (account, server) = database.address().rsplit_once('@').expect("the tests' Postgres has a user");
        let (_, account) = account.rsplit_once('/').expect("an address has a scheme");
        let (user, password) = account.split_once(':').expect("the tests' user has a password");
        let (server, name) = server.rsplit_once('/').expect("an address ends with a database");
        let (host, port) = server.rsplit_once(':').expect("the tests' Postgres has a port");
        let listen = free_address();
        let (listen_host, listen_port) = listen.rsplit_once(':').expect("an address has a port");
        let config = format!(
            "[databases]\n{name} = host={host} port={port} user={user} password={password}\n\
             [pgbouncer]\nlisten_addr = {listen_host}\nlisten_port = {listen_port}\nunix_socket_dir =\n\
             auth_type = any\npool_mode = {pool_mode}\n"
        );
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("pgbouncer.ini"), config).expect("writable");
        let process = spawn(&dir);
        let listens = poll(Duration::from_millis(10), || async { TcpStream::connect(&listen).await.is_ok() }).await;
        assert!(listens, "pgbouncer does not listen on {listen}");
        Self { address: format!("postgres://{user}@{listen}/{name}"), _process: process, _dir: dir }
    }

    /// The address for reaching the database through the pooler.
    pub fn address(&self) -> &str {
        &self.address
    }
}

fn spawn(dir: &TempDir) -> Child {
    let mut command = Command::new("pgbouncer");
    // `pgbouncer` refuses to run as root. It switches to this user after it has read its configuration file.
    if std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0) {
        command.args(["-u", "nobody"]);
    }
    command
        .arg(dir.path().join("pgbouncer.ini"))
        // Debian installs `pgbouncer` into sbin, which a plain user's PATH lacks.
        .env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default()))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("pgbouncer is installed by scripts/setup.sh test")
}
