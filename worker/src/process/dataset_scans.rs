//! Answers the coordinator's questions about the version of a shared data set (P39).

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_engine::clock::since_ms;
use longshore_protocol::DatasetName;
use longshore_protocol::event::Event;
use longshore_protocol::features::ScanResult;
use tokio::time::Instant;

use crate::state::context::Context;

/// The pauses before a failed scan is repeated. A shared disk has passing faults, and a failure can end a whole run.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];

/// Scans one data set whenever runs have asked, until the worker stops. All runs that ask during a scan share the next.
pub(super) async fn run<E: Engine>(context: Arc<Context<E>>, name: DatasetName) {
    let Some(dataset) = context.datasets.get(&name) else { return };
    let mut asked = dataset.asked.subscribe();
    let answering = async {
        while asked.wait_for(|runs| !runs.is_empty()).await.is_ok() {
            let runs = dataset.asked.send_replace([].into());
            let began = Instant::now();
            let mut result = dataset.scan().await;
            for pause in PAUSES {
                if matches!(result, ScanResult::Unusable(_)) {
                    tokio::time::sleep(pause).await;
                    result = dataset.scan().await;
                }
            }
            match &result {
                ScanResult::Version(version) => {
                    tracing::debug!(dataset = %name, version = version.short(), took_ms = since_ms(began), "scanned");
                }
                ScanResult::Unusable(reason) => tracing::warn!(dataset = %name, reason, "cannot use a data set"),
            }
            let _ = context.reporter.send(Event::Scanned { dataset: name.clone(), runs, result }).await.await;
        }
    };
    context.shutdown.flushing.run_until_cancelled(answering).await;
}
