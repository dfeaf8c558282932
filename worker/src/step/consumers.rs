//! The consumers of the queues from which a worker gets its jobs: its own queue, and its pool's two queues (P28).

use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _, join_all, select_all, try_join_all};
use longshore_engine::Engine;
use longshore_protocol::Shard;
use longshore_protocol::broker::{BrokerError, Consumer, Delivery};
use longshore_protocol::topology::Queue;

use crate::state::context::Context;

const SHARDS: usize = Shard::COUNT as usize;

/// P4: each consumer prefetches only one job. A second job would have to wait while the first is being claimed.
const PREFETCH: u16 = 1;

/// How many jobs of one queue are claimed at once. A claim takes 3 ms, or 10 on a busy machine, so this many consumers
/// claim jobs faster than any Engine can start them. Concurrent claims share a write of the records and a message of
/// events. Each consumer costs the broker a channel.
const CONSUMERS_MAX: usize = 16;

/// While the worker's own queue is delivering jobs, it gets one consumer per this many free slots. Data set rows arrive
/// through that queue. That queue gets fewer consumers than the pool's queue, because both may deliver jobs for the
/// same slots.
const SLOTS_PER_OWN_CONSUMER: usize = 4;

/// All consumers of jobs. A queue may have several.
pub(super) struct Consumers {
    /// The consumers of the worker's own queue. They are polled first, because no other worker can take those jobs.
    own: Vec<Consumer>,
    pool: Vec<Consumer>,
    /// The consumers of the pool's second queue (P28). One per shard is enough, because its steps take much longer to
    /// prepare than to claim.
    pool2: Vec<Consumer>,
    /// A consumer that is being opened, for the worker's own queue or the pool's queue.
    opening: Option<BoxFuture<'static, Result<(Consumer, FromConsumer), BrokerError>>>,
}

/// Which consumer a delivery came from.
#[derive(Clone, Copy, Debug)]
pub(super) enum FromConsumer {
    Own(usize),
    Pool(usize),
    Pool2,
}

impl Consumers {
    /// Opens one consumer of the pool's queue per free slot. If `free` is 0, only the worker's own queue is read.
    pub(super) async fn open<E: Engine>(context: &Arc<Context<E>>, free: usize) -> Result<Self, BrokerError> {
        let own: Vec<Queue> = (0..SHARDS).map(|n| own_queue(context, n)).collect();
        let pool: Vec<Queue> = (0..free.min(CONSUMERS_MAX)).map(|n| pool_queue(context, n)).collect();
        let pool2: Vec<Queue> = (0..SHARDS)
            .filter(|_| free > 0)
            .map(|n| context.topology.pool2_jobs(shard(n), &context.config.pool))
            .collect();
        let all = async |queues: &[Queue]| {
            try_join_all(queues.iter().map(|queue| context.broker.consume(queue, PREFETCH))).await
        };
        let (own, pool, pool2) = tokio::try_join!(all(&own), all(&pool), all(&pool2))?;
        Ok(Self { own, pool, pool2, opening: None })
    }

    /// Returns the next delivery from any consumer. The worker's own queue comes first, then the pool queue that did
    /// not deliver `last`, so that neither pool queue starves. Returns `None` after the broker was closed.
    pub(super) async fn next(
        &mut self,
        last: &mut FromConsumer,
    ) -> Result<Option<(Delivery, FromConsumer)>, BrokerError> {
        loop {
            let Self { own, pool, pool2, opening } = self;
            let of_own = own.iter_mut().enumerate().map(|(n, consumer)| (consumer, FromConsumer::Own(n)));
            let of_pool = pool.iter_mut().enumerate().map(|(n, consumer)| (consumer, FromConsumer::Pool(n)));
            let mut of_pool: Vec<_> = of_pool.collect();
            let at = if matches!(last, FromConsumer::Pool2) { of_pool.len() } else { 0 };
            of_pool.splice(at..at, pool2.iter_mut().map(|consumer| (consumer, FromConsumer::Pool2)));
            let next = of_own.chain(of_pool).map(|(consumer, source)| {
                async move { consumer.next().await.map(|delivery| (delivery, source)) }.boxed()
            });
            let opened = async {
                match opening {
                    Some(opening) => opening.await,
                    None => std::future::pending().await,
                }
            };
            let opened = tokio::select! {
                biased;
                (delivery, ..) = select_all(next) => {
                    if let Some((_, source @ (FromConsumer::Pool(_) | FromConsumer::Pool2))) = &delivery {
                        *last = *source;
                    }
                    return Ok(delivery);
                }
                opened = opened => opened,
            };
            self.opening = None;
            match opened? {
                (consumer, FromConsumer::Own(_)) => self.own.push(consumer),
                (consumer, _) => self.pool.push(consumer),
            }
        }
    }

    /// Adjusts the number of consumers to the free slots. Returns the consumer that just delivered, if it is now
    /// surplus.
    pub(super) fn fit<E: Engine>(
        &mut self,
        context: &Arc<Context<E>>,
        delivered: FromConsumer,
        free: usize,
    ) -> Option<Consumer> {
        let of_pool = free.min(CONSUMERS_MAX);
        let of_own = (free / SLOTS_PER_OWN_CONSUMER).clamp(SHARDS, CONSUMERS_MAX);
        let further = match (delivered, self.own.len(), self.pool.len()) {
            (FromConsumer::Own(_), n, _) if n < of_own => Some((own_queue(context, n), FromConsumer::Own(n))),
            (.., n) => (n < of_pool).then(|| (pool_queue(context, n), FromConsumer::Pool(n))),
        };
        if let Some((queue, source)) = further.filter(|_| self.opening.is_none()) {
            let context = Arc::clone(context);
            self.opening = Some(async move { Ok((context.broker.consume(&queue, PREFETCH).await?, source)) }.boxed());
        }
        match delivered {
            FromConsumer::Pool(n) if self.pool.len() > of_pool => Some(self.pool.remove(n)),
            // Remove an extra consumer of the worker's own queue only when that queue has more consumers than there are
            // free slots. The number of free slots changes too often to follow it exactly.
            FromConsumer::Own(n) if n >= SHARDS && self.own.len() > free => Some(self.own.remove(n)),
            FromConsumer::Pool(_) | FromConsumer::Pool2 | FromConsumer::Own(_) => None,
        }
    }

    /// Cancels all consumers, and waits until the broker has confirmed it.
    pub(super) async fn cancel(self) {
        let Self { own, pool, pool2, opening } = self;
        // If the consumer that is being opened has already received a job, dropping it requeues the job.
        drop(opening);
        join_all(own.into_iter().chain(pool).chain(pool2).map(Consumer::cancel)).await;
    }
}

/// The shard of a queue's `n`-th consumer, assigned round-robin.
fn shard(n: usize) -> Shard {
    Shard(u16::try_from(n % usize::from(Shard::COUNT)).unwrap_or_default())
}

fn own_queue<E: Engine>(context: &Context<E>, n: usize) -> Queue {
    context.topology.worker_jobs(shard(n), &context.id)
}

fn pool_queue<E: Engine>(context: &Context<E>, n: usize) -> Queue {
    context.topology.pool_jobs(shard(n), &context.config.pool)
}
