//! Tests tokens and secrets in two situations: a token is revoked while a worker is using it, and a backup is restored.

use std::process::Command;
use std::time::Duration;

use longshore_protocol::RunId;
use longshore_test_kit::{services, wait};
use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};

use crate::harness::{BUSYBOX, Daemon, Sandbox, ends_with, finish, objects, stdout};

const ADMIN: &str = "admin-token";

/// A fleet whose processes the test starts and stops.
struct Site {
    sandbox: Sandbox,
    prefix: String,
    /// The Postgres address. Empty for SQLite.
    database: String,
    /// The address of the coordinator that was started last.
    address: String,
}

impl Site {
    fn new(database: String) -> Self {
        let sandbox = Sandbox::new();
        sandbox.file("key", &RunId::new().to_string());
        sandbox.file("src/words", "from the submitter\n");
        let step =
            "sources: [{path: src, target: /in}], secrets: [KEY], outputs: [/in], run: 'echo ${#KEY}; seq 300000'";
        sandbox.file("p.yaml", &format!("{{name: p, steps: [{{name: a, image: '{BUSYBOX}', {step}}}]}}"));
        Self { sandbox, prefix: format!("cli-{}", RunId::new()), database, address: String::new() }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.sandbox.with_docker(&line.split(' ').collect::<Vec<_>>());
        command.env("LONGSHORE_AMQP", services::env("LONGSHORE_TEST_AMQP")).env("LONGSHORE_PREFIX", &self.prefix);
        command.env("LONGSHORE_LEASE", "10").env("LONGSHORE_DATABASE", &self.database);
        command.env("LONGSHORE_COORDINATOR", &self.address).env("LONGSHORE_TOKEN", ADMIN);
        command
    }

    fn run(&self, code: i32, line: &str) -> String {
        ends_with(code, self.command(line))
    }

    fn json(&self, line: &str) -> Vec<Value> {
        objects(&stdout(&finish(self.command(&format!("--output json {line}")))))
    }

    fn coordinator(&mut self) -> Daemon {
        let daemon = Daemon::start(self.command("coordinator --listen 127.0.0.1:0 --secrets-key key"));
        daemon.ready.split_whitespace().last().unwrap().clone_into(&mut self.address);
        daemon
    }

    fn worker(&self, state: &str, token: &str) -> Daemon {
        Daemon::start(self.command(&format!("worker --slots 1 --state {state} --token {token}")))
    }

    /// Creates a token. Returns the token and its id.
    fn token(&self, name: &str, scopes: &str) -> (String, String) {
        let token = stdout(&finish(self.command(&format!("token add {name} --scopes {scopes}")))).trim().to_owned();
        let id = token.split('_').nth(1).unwrap().to_owned();
        (token, id)
    }

    fn set_secret(&self, value: &str) {
        let mut set = self.command("secret set KEY");
        set.stdin(std::fs::File::open(self.sandbox.file("value", value)).unwrap());
        ends_with(0, set);
    }

    /// Runs the pipeline. Returns the length of the secret that it got.
    fn secret_in_a_step(&self) -> String {
        self.run(0, "submit p.yaml --watch");
        self.run(0, "logs last a").lines().next().unwrap().to_owned()
    }
}

#[tokio::test]
#[ignore = "long: starts a coordinator and several workers"]
async fn a_worker_whose_token_is_refused_takes_no_step_and_all_say_why() {
    let mut site = Site::new(String::new());
    let _coordinator = site.coordinator();
    site.set_secret("first value");
    let (token, id) = site.token("workers", "worker");
    let _revoked = site.worker("revoked", &token);
    assert_eq!(site.secret_in_a_step(), "11");
    site.run(0, &format!("token revoke {id}"));
    let _weak = site.worker("weak", &site.token("people", "read,submit").0);
    let both_say_so = || async { site.run(0, "workers").matches("token refused").count() == 2 };
    assert!(wait::poll(Duration::from_millis(200), both_say_so).await);
    assert!(site.run(3, "doctor").contains("it refuses the token of "));

    site.run(0, "submit p.yaml");
    let good = site.worker("good", &site.token("new", "worker").0);
    site.run(0, "watch last");
    let shown = site.json("show last");
    let attempts =
        shown.iter().find_map(|it| it["attempts"].as_array().or(it["steps"][0]["attempts"].as_array())).unwrap();
    assert!(attempts.len() == 1 && good.ready.contains(attempts[0]["worker"].as_str().unwrap()), "{attempts:?}");
}

#[test]
#[ignore = "long: backs up and restores a database"]
fn a_restore_of_sqlite_brings_back_runs_and_says_what_became_of_credentials() {
    backup_and_restore(Site::new(String::new()), String::new());
}

#[tokio::test]
#[ignore = "long: backs up and restores a database"]
async fn a_restore_of_postgres_brings_back_runs_and_says_what_became_of_credentials() {
    backup_and_restore(Site::new(new_database().await), new_database().await);
}

fn backup_and_restore(mut site: Site, empty_database: String) {
    let coordinator = site.coordinator();
    let worker = site.worker("worker", ADMIN);
    let (leaked, id) = site.token("leaked", "read");
    site.set_secret("first value");
    assert_eq!(site.secret_in_a_step(), "11");
    site.sandbox.file("waits.yaml", "{name: waits, steps: [{name: a, pool: nobody, image: i, run: x}]}");
    let open = site.run(0, "submit waits.yaml");
    assert!(site.run(2, "backup src").contains("is not a backup"));
    let first = &site.json("backup copy")[0];
    let again = &site.json("backup copy")[0];
    assert!(
        first["new_bytes"] == first["bytes"] && again["new_bytes"].as_u64() < first["bytes"].as_u64(),
        "{first} {again}"
    );

    site.run(0, &format!("token revoke {id}"));
    site.set_secret("the second value");
    assert!(site.run(2, "restore copy --replace").contains("stop all workers and coordinators"));
    drop((worker, coordinator));
    // The worker has seen a later epoch than the backup has.
    let coordinator = site.coordinator();
    let worker = site.worker("worker", ADMIN);
    assert_eq!(site.secret_in_a_step(), "16");
    drop((worker, coordinator));
    assert!(site.run(2, "restore copy").contains("add --replace"));
    assert!(site.run(2, "restore src --replace").contains("no complete backup"));

    let credentials = format!("token {id} (leaked) of tenant default\n  secret KEY of tenant default\n");
    let said = site.run(0, "restore copy --replace");
    assert!(
        said.starts_with("restored 2 runs") && said.contains(&format!("{}  waits", open.lines().next().unwrap())),
        "{said}"
    );
    assert!(said.contains(&format!("would bring them back:\n  {credentials}")), "{said}");
    check(&mut site, &leaked, 2, "16");

    let said = site.run(0, "restore copy --replace --old-credentials");
    assert!(said.contains(&format!("changed since:\n  {credentials}")), "{said}");

    // All is lost but the backup, and nobody knows what was revoked.
    std::fs::remove_dir_all(site.sandbox.state()).unwrap();
    site.database = empty_database;
    drop(site.coordinator());
    assert!(site.run(2, "backup copy").contains("the backup of another database"));
    let said = site.run(0, "restore copy");
    assert!(said.contains(&format!("changed since:\n  {credentials}")), "{said}");
    check(&mut site, &leaked, 0, "11");

    let lock = std::fs::File::open(site.sandbox.path("copy/backup.lock")).unwrap();
    lock.lock_shared().unwrap();
    assert!(site.run(2, "backup copy").contains("another backup or restore"));
    for file in walkdir::WalkDir::new(site.sandbox.path("copy/blobs")).min_depth(2).into_iter().flatten() {
        if file.file_type().is_file() {
            std::fs::write(file.path(), "cut").unwrap();
        }
    }
    assert!(
        site.run(3, "restore copy --replace").contains(&format!("{} files of the backup could not", again["files"]))
    );
    check(&mut site, &leaked, 0, "11");
}

/// Checks that the runs in the backup are intact, and that the old worker can execute new runs.
fn check(site: &mut Site, leaked: &str, code_with_it: i32, secret: &str) {
    let _coordinator = site.coordinator();
    let _worker = site.worker("worker", ADMIN);
    site.run(code_with_it, &format!("ls --token {leaked}"));
    let runs = site.json("ls");
    assert_eq!(runs.len(), 2, "{runs:?}");
    let passed = runs[1]["run"].as_str().unwrap();
    assert_eq!(site.run(0, &format!("logs {passed} a")).lines().count(), 300_001);
    site.run(0, &format!("get {passed} a -o got-{secret}"));
    assert!(site.sandbox.path(&format!("got-{secret}")).join("in/words").is_file());
    assert_eq!(site.secret_in_a_step(), secret);
}

async fn new_database() -> String {
    let server = services::env("LONGSHORE_TEST_POSTGRES");
    let name = format!("t{}", RunId::new()).replace('-', "");
    let mut connection = PgConnection::connect(&server).await.unwrap();
    sqlx::raw_sql(AssertSqlSafe(format!("CREATE DATABASE {name}"))).execute(&mut connection).await.unwrap();
    format!("{}/{name}", server.rsplit_once('/').unwrap().0)
}
