//! Fills a Postgres database with a year of runs as 0.4.0 would have stored them, and migrates it.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Instant, UNIX_EPOCH};

use futures_util::future::try_join_all;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::Store as _;
use longshore_storage::store::postgres::PostgresStore;
use sqlx::AssertSqlSafe;
use tokio::process::Command;

use crate::client;
use crate::failure::{Failure, Result};
use crate::fake_workers::FakeWorkers;
use crate::options::Side;
use crate::remote_postgres::RemotePostgres;
use crate::testbed::{Testbed, output_of};

/// How many runs the coordinator is left to record itself.
pub(super) const UNRECORDED: u64 = 2000;

/// The kept runs are spread over a little less than a year.
const SPAN_MS: u64 = 360 * 24 * 60 * 60 * 1000;

const SMALL: &str = "{name: one, steps: [{name: a, image: nothing, command: ['true']}]}";
const LARGE: &str = "{name: build, defaults: {image: nothing}, steps: [{name: a, run: 'true'}, \
                     {name: b, needs: [a], run: 'true'}, {name: c, needs: [a], run: 'true'}]}";

/// The size of every table of 0.4.0 that has runs, and a checksum of the tables that the migration changes.
const CONTENTS: &str = "SELECT concat_ws(' ', (SELECT COUNT(*) FROM journal), (SELECT COUNT(*) FROM steps), \
    (SELECT COUNT(*) FROM logs), (SELECT SUM(hashtext(run || change || summary)) FROM runs), \
    (SELECT SUM(hashtext(run || label)) FROM labels))";

pub(super) struct History {
    pub(super) postgres: RemotePostgres,
    /// The newest run of the pipeline `build`, which has really run.
    pub(super) newest: RunId,
    pub(super) migration_secs: f64,
}

impl History {
    /// Stores `kept` runs, and `expired` older ones. Their blobs go into the state directory `state`.
    pub(super) async fn generate(testbed: &Testbed, state: &Path, kept: u64, expired: u64) -> Result<Self> {
        let postgres = RemotePostgres::create().await?;
        let [small, large] = run_templates(testbed, &postgres, state).await?;
        let mut values = vec![("small", small.to_string()), ("large", large.to_string())];
        let numbers = [("count", kept + expired), ("expired", expired), ("unrecorded", UNRECORDED), ("now", wall_ms())];
        values.extend(numbers.into_iter().chain([("year", SPAN_MS)]).map(|(name, n)| (name, format!("{n}::bigint"))));
        let clones = parts(include_str!("clones.sql"), &values);
        execute(&postgres, &clones[..1]).await?;
        execute(&postgres, &clones[1..]).await?;

        let contents =
            async || sqlx::query_scalar::<_, String>(CONTENTS).fetch_one(&mut postgres.direct.connect().await).await;
        let before = contents().await?;
        let began = Instant::now();
        let store = PostgresStore::open(&postgres.remote.address().parse().map_err(Failure::new)?).await?;
        let migration_secs = began.elapsed().as_secs_f64();
        if contents().await? != before {
            return Err(Failure::new("the migration has changed the runs"));
        }

        let sizes = store.sizes_of_runs(&[small, large]).await?;
        store.close().await;
        values.extend([("small_bytes", sizes[&small].to_string()), ("large_bytes", sizes[&large].to_string())]);
        execute(&postgres, &parts(include_str!("recorded.sql"), &values)).await?;
        write_outputs(&postgres, state).await?;
        // Do now what the server would otherwise do in the background during the measurement.
        let tables = [
            "journal",
            "runs, labels, steps, logs, recorded_runs, run_references, referenced_blobs, known_workers, worker_entries",
        ];
        execute(&postgres, &tables.map(|tables| format!("VACUUM ANALYZE {tables}"))).await?;
        execute(&postgres, &["CHECKPOINT".to_owned()]).await?;
        Ok(Self { postgres, newest: large, migration_secs })
    }

    /// Lets the first `count` of the old runs expire.
    pub(super) async fn expire(&self, count: u64) -> Result<()> {
        let update = format!(
            "UPDATE recorded_runs SET ended_at_ms = submitted_at_ms + 1000 \
             WHERE run IN (SELECT run COLLATE \"C\" FROM bench_clones WHERE n <= {count})"
        );
        execute(&self.postgres, &[update]).await
    }

    /// The id of the run in the middle of the year.
    pub(super) async fn middle(&self) -> Result<RunId> {
        let query = "SELECT run FROM bench_clones WHERE n = (SELECT MAX(n) / 20 * 10 FROM bench_clones)";
        let run: String = sqlx::query_scalar(query).fetch_one(&mut self.postgres.direct.connect().await).await?;
        Ok(run.parse()?)
    }
}

/// Runs the two pipelines with a coordinator of 0.4.0, and copies its blobs to `state`.
async fn run_templates(testbed: &Testbed, postgres: &RemotePostgres, state: &Path) -> Result<[RunId; 2]> {
    let coordinator = testbed.coordinator().program(testbed.program(Side::Baseline));
    let mut fleet = coordinator.coordinator_args(&["--database", postgres.direct.address()]).start().await;
    let workers = FakeWorkers::start(testbed, &fleet, 1, 2).await?;
    let small = client::run(&fleet, SMALL).await?.view.summary.run;
    let large = client::run(&fleet, LARGE).await?.view.summary.run;
    workers.stop().await?;
    fleet.kill_coordinator().await;
    output_of(Command::new("cp").arg("-a").arg(fleet.coordinator_state().join("blobs")).arg(state)).await?;
    Ok([small, large])
}

/// Fills in a script's values, and splits it into the parts that can run at the same time.
fn parts(script: &str, values: &[(&str, String)]) -> Vec<String> {
    let script =
        values.iter().fold(script.to_owned(), |script, (name, value)| script.replace(&format!("{{{name}}}"), value));
    script.split("-- apart\n").map(str::to_owned).collect()
}

async fn execute(postgres: &RemotePostgres, parts: &[String]) -> Result<()> {
    let execute = async |part: &String| {
        let mut connection = postgres.direct.connect().await;
        sqlx::raw_sql("SET maintenance_work_mem = '256MB'; SET jit = off").execute(&mut connection).await?;
        sqlx::raw_sql(AssertSqlSafe(part.clone())).execute(&mut connection).await
    };
    try_join_all(parts.iter().map(execute)).await?;
    Ok(())
}

/// Creates an empty, old file for the output of each run.
async fn write_outputs(postgres: &RemotePostgres, state: &Path) -> Result<()> {
    let query = sqlx::query_scalar::<_, String>("SELECT output FROM bench_clones WHERE output IS NOT NULL");
    for hash in query.fetch_all(&mut postgres.direct.connect().await).await? {
        let folder = state.join("blobs").join(&hash[..2]);
        fs::create_dir_all(&folder)?;
        File::create(folder.join(hash))?.set_modified(UNIX_EPOCH)?;
    }
    Ok(())
}
