//! Measures the load that the writer does not see: the messages that wait for it in the broker, and the use of the
//! store's connections for reading.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::{SHARD, Shared};

/// The pause between two samples. Prometheus usually scrapes every 15 s or more, so each scrape finds a new sample.
const PAUSE: Duration = Duration::from_secs(5);

/// Takes samples until the future is dropped. A broker that does not answer does not delay the store's samples.
pub(crate) async fn take(shared: Shared) {
    tokio::join!(sample_queues(&shared), sample_readers(&shared));
}

async fn sample_queues(Shared { broker, topology, .. }: &Shared) {
    let queues = [topology.events(SHARD), topology.heartbeats(SHARD), topology.output(SHARD)];
    loop {
        sleep(PAUSE).await;
        for queue in &queues {
            let purpose = topology.purpose(&queue.name);
            match broker.message_count(queue).await {
                Ok(messages) => metrics::gauge!("longshore_broker_queue_messages", "queue" => purpose).set(messages),
                Err(error) => tracing::debug!(%error, purpose, "cannot read the length of a queue"),
            }
        }
    }
}

async fn sample_readers(Shared { store, .. }: &Shared) {
    loop {
        sleep(PAUSE).await;
        let began = Instant::now();
        let readers = store.probe_readers().await;
        metrics::histogram!("longshore_store_reader_wait_seconds").record(began.elapsed());
        metrics::gauge!("longshore_store_readers", "state" => "busy").set(readers.busy);
        metrics::gauge!("longshore_store_readers", "state" => "free").set(readers.free);
    }
}
