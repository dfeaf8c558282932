//! Retry logic. Calls to the Engine are retried a few times, and messages to the broker until they are confirmed.

use std::time::Duration;

use backon::{ExponentialBuilder, Retryable as _};
use futures_util::future::{BoxFuture, FutureExt as _};
use longshore_engine::{Engine, EngineError, ErrorClass, Image};
use longshore_protocol::backoff::Backoff;
use longshore_protocol::broker::{Outgoing, PublishError};

use super::context::Context;
use crate::metrics::RETRIES;

/// How often a failed Engine call is retried. The retries wait 0.2, 0.4 and 0.8 s. After that it is faster to report an
/// infrastructure failure, so that the step is retried on another worker.
const CALL_RETRIES_MAX: usize = 3;

/// The pause before the first retry. It is long enough for a conflict in the Engine to pass, such as a removal that is
/// still running.
const CALL_WAIT_FIRST: Duration = Duration::from_millis(200);

/// The pause before the first retry of a publish. The broker's own backoff controls reconnection. This wait only keeps
/// a failing publish from spinning.
const PUBLISH_WAIT_FIRST: Duration = Duration::from_millis(50);
const PUBLISH_WAIT_MAX: Duration = Duration::from_secs(3);

impl<E: Engine> Context<E> {
    /// Calls the Engine, and retries errors of [`ErrorClass::Retry`]. If the Engine does not answer the last try
    /// either, the worker stops claiming jobs.
    pub(crate) async fn retrying<'a, T, Call, Answer>(
        &self,
        operation: &'static str,
        mut call: Call,
    ) -> Result<T, EngineError>
    where
        Call: FnMut() -> Answer + Send,
        Answer: Future<Output = Result<T, EngineError>> + Send + 'a,
        T: Send,
    {
        self.retrying_boxed(operation, &mut || call().boxed()).await
    }

    /// Like [`retrying`](Self::retrying), but compiled once for each type of result instead of once for each call.
    async fn retrying_boxed<'a, T: Send>(
        &self,
        operation: &'static str,
        call: &mut (dyn FnMut() -> BoxFuture<'a, Result<T, EngineError>> + Send),
    ) -> Result<T, EngineError> {
        let backoff = ExponentialBuilder::default().with_min_delay(CALL_WAIT_FIRST).with_max_times(CALL_RETRIES_MAX);
        let answer = call
            .retry(backoff)
            .when(|error: &EngineError| error.class() == ErrorClass::Retry)
            .notify(|error, wait| {
                if matches!(error, EngineError::Unreachable { .. }) {
                    self.note_outage();
                }
                tracing::info!(operation, %error, wait_ms = wait.as_millis(), "an Engine call failed and is retried");
                metrics::counter!(RETRIES, "operation" => operation).increment(1);
            })
            .await;
        if let Err(error) = &answer {
            self.note_engine_error(error);
        }
        answer
    }

    /// Looks for an image on the Engine, and pulls nothing.
    pub(crate) async fn find_image(&self, reference: &str) -> Result<Option<Image>, EngineError> {
        Ok(self.retrying("find_image", || self.engine.find_image(reference)).await?.map(|found| found.image))
    }

    /// Publishes a batch in order, and retries until the broker has confirmed all of it. Returns `false` if the worker
    /// stops first.
    pub(crate) async fn publish_until_confirmed(&self, messages: Vec<Outgoing>, what: &'static str) -> bool {
        let mut backoff = Backoff::new(PUBLISH_WAIT_FIRST, PUBLISH_WAIT_MAX);
        loop {
            let published = tokio::select! {
                biased;
                published = self.broker.publish(messages.clone()) => published,
                () = self.shutdown.stopped.cancelled() => return false,
            };
            let Err(error) = published else { return true };
            tracing::info!(%error, what, "messages were not confirmed and are sent again");
            if matches!(error, PublishError::Returned { .. }) {
                // Declare the queues again, because somebody has deleted one. If it cannot be declared, the next
                // publish fails too.
                let queues = self.topology.of_worker(&self.id, &self.config.pool);
                if let Err(error) = self.broker.declare(&queues).await {
                    tracing::warn!(%error, "cannot declare the worker's queues again");
                }
            }
            tokio::select! {
                biased;
                () = backoff.wait() => {}
                () = self.shutdown.stopped.cancelled() => return false,
            }
        }
    }
}
