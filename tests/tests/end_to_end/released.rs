//! Everything that a 0.1.0 coordinator stored in Postgres and in its state directory can still be read.
//! `../released/make.sh` made both fixtures with the 0.1.0 binary.

use std::path::Path;
use std::process::Command;

use longshore_core::view::{RunOutcome, RunView};
use longshore_protocol::Outcome;
use longshore_tests::Fleet;
use longshore_tests::binary::longshore;
use longshore_tests::pair::CoordinatorPair;
use longshore_tests::postgres::Database;
use tempfile::TempDir;

/// The run in the dump, as `released/make.sh` names it.
const RUN: &str = "01a34d00-0000-7000-8000-000000000001";

#[tokio::test]
async fn a_run_of_the_first_release_is_shown_and_retried() {
    let (database, state) = of_the_first_release().await;
    show_and_retry(database, state).await;
}

/// Users take a backup just before an upgrade, when they have the new program but still the old tables.
#[tokio::test]
async fn a_backup_of_the_first_release_changes_nothing_and_is_restored() {
    let (old, old_state) = of_the_first_release().await;
    let backup = tempfile::tempdir().unwrap();
    let database = Database::create().await;
    let state = tempfile::tempdir().unwrap();
    for (verb, database, state) in [("backup", &old, &old_state), ("restore", &database, &state)] {
        let mut command = Command::new(longshore());
        command.arg(verb).arg(backup.path()).args(["--database", database.address(), "--state"]).arg(state.path());
        assert!(command.status().unwrap().success());
    }
    let migrations = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM _sqlx_migrations");
    assert_eq!(migrations.fetch_one(&mut old.connect().await).await.unwrap(), 1);
    show_and_retry(database, state).await;
}

async fn of_the_first_release() -> (Database, TempDir) {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let database = Database::create().await;
    database.load(std::fs::read_to_string(released.join("database.sql")).unwrap()).await;
    let state = tempfile::tempdir().unwrap();
    let copied = Command::new("cp").arg("-r").arg(released.join("state/.")).arg(state.path()).status().unwrap();
    assert!(copied.success());
    (database, state)
}

async fn show_and_retry(database: Database, state: TempDir) {
    let coordinators = CoordinatorPair::restore(database, state).await;
    let fleet = Fleet::new().worker("one", 1).coordinated_by(&coordinators).start().await;
    let run = fleet.run(RUN.parse().unwrap());
    let view = run.settles(RunOutcome::Failed).await;
    let outcomes: Vec<_> = view.steps.iter().map(|step| step.outcome.clone().unwrap()).collect();
    let skipped = Outcome::Skipped { because: "fails".parse().unwrap() };
    assert_eq!(outcomes, [Outcome::Passed, Outcome::Failed { exit: 3 }, skipped, Outcome::Passed]);
    assert_eq!(run.log("build").await, "1\n2\n3\n");
    assert_eq!(run.log("fails").await, "built\nlast words\n");

    // The worker that had the files of `build` is gone, so `build` is rebuilt.
    run.retry(&["failed"]).await;
    let has_four_attempts = |view: &RunView| view.steps[1].attempts.len() == 4;
    run.until("`fails` ran twice more, as its retry rule says", has_four_attempts).await;
    run.settles(RunOutcome::Failed).await;
    assert_eq!(run.log("fails").await, "built\nlast words\n");
}
