//! Runs the coordinator's orders to push, fetch or resolve an image. Each order gets its own task, and is answered with
//! an event.

use std::sync::Arc;

use longshore_engine::clock::since_ms;
use longshore_engine::{Engine, EngineError};
use longshore_protocol::dockerfile::{PlatformBase, on_this_platform};
use longshore_protocol::event::Event;
use longshore_protocol::process::Tasks;
use longshore_protocol::pull::{ImageKey, ImageRules, PinnedImage, with_digest};
use longshore_protocol::transfer::{Fetch, Push, Transfer, TransferEnd, TransferFault};
use longshore_protocol::{RunId, SnapshotId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::progress::Progress;
use super::shared::Shared;
use super::{expire, fetch, push};
use crate::metrics::{TRANSFER_BYTES, TRANSFER_SECONDS, TRANSFERS};
use crate::state::context::Context;
use crate::state::images::RunImages;
use crate::state::reporter::ANSWERS_MAX;

/// The maximum number of transfer requests from the coordinator that can be in progress. Further requests are dropped,
/// and the coordinator repeats them.
const ORDERS_MAX: usize = 256;

/// How many pushes run at once, and how many fetches. One transfer saturates a disk or a network, but running several
/// keeps small layers from waiting behind a large one. Each takes up to 24 MiB of memory.
const RUNNING_MAX: usize = 4;

/// A request from the coordinator to push or fetch a snapshot, or to resolve an image name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Push(Push),
    Fetch(Fetch),
    Resolve { run: RunId, reference: String, pull: bool, images: ImageRules },
}

/// Runs the coordinator's requests to push, fetch or resolve images, and tracks which are in progress.
pub(crate) struct Orders<E> {
    shared: Shared<E>,
    unanswered: Mutex<Vec<Order>>,
    pushes: Semaphore,
    fetches: Semaphore,
    answers: Semaphore,
    tasks: Tasks,
}

impl<E: Engine> Orders<E> {
    /// Creates the runner of orders. Its tasks are added to `tasks`, and end when the worker stops sending events.
    pub(crate) fn new(context: &Arc<Context<E>>, tasks: &Tasks) -> Arc<Self> {
        let orders = Arc::new(Self {
            shared: Shared::new(Arc::clone(context)),
            unanswered: Mutex::default(),
            pushes: Semaphore::new(RUNNING_MAX),
            fetches: Semaphore::new(RUNNING_MAX),
            answers: Semaphore::new(ANSWERS_MAX),
            tasks: tasks.clone(),
        });
        let expiring = Arc::clone(&orders);
        orders.spawn(async move { expire::run(&expiring.shared).await });
        orders
    }

    /// Starts a task for the coordinator's request, unless the same request is already in progress. Returns
    /// immediately.
    pub(crate) fn start(self: &Arc<Self>, order: Order) {
        let mut unanswered = self.unanswered.lock();
        if unanswered.len() == ORDERS_MAX || unanswered.contains(&order) {
            return;
        }
        unanswered.push(order.clone());
        // Protect the snapshot from eviction before the task starts, because the coordinator's next message could be an
        // `evict`.
        let in_use = self.shared.context.host_disk.hold(match &order {
            Order::Push(Push { snapshot, .. }) | Order::Fetch(Fetch { snapshot, .. }) => vec![snapshot.clone()],
            Order::Resolve { .. } => Vec::new(),
        });
        let this = Arc::clone(self);
        self.spawn(async move {
            let event = Box::pin(this.execute(&order)).await;
            drop(in_use);
            let _permit = this.answers.acquire().await;
            // Mark the request as finished before answering. The coordinator may send the same request again at once,
            // and it must not be dropped as a duplicate.
            this.unanswered.lock().retain(|other| *other != order);
            let _ = this.shared.context.reporter.send(event).await.await;
        });
    }

    /// Records that no run needs this snapshot any more, so its manifest may be deleted from the registry.
    pub(crate) async fn release(&self, snapshot: &SnapshotId) {
        if let Some(pushed) = self.shared.manifests.lock().await.get_mut(snapshot) {
            pushed.released = true;
        }
    }

    async fn execute(&self, order: &Order) -> Event {
        let (snapshot, permits, direction) = match order {
            Order::Push(push) => (&push.snapshot, &self.pushes, "push"),
            Order::Fetch(fetch) => (&fetch.snapshot, &self.fetches, "fetch"),
            Order::Resolve { run, reference, pull, images } => {
                let images = RunImages { context: &*self.shared.context, run: *run, rules: images.clone() };
                return resolve(&images, reference, *pull).await;
            }
        };
        let _permit = permits.acquire().await;
        let began = Instant::now();
        let mut progress = Progress::default();
        // Accept only names of Longshore's own snapshots, because the name comes from a message. No other image on the
        // host may be read or replaced.
        let is_ours = snapshot.as_str().starts_with("longshore/");
        let end = match order {
            Order::Push(order) if is_ours => push::push(&self.shared, order, &mut progress).await,
            Order::Fetch(order) if is_ours => fetch::fetch(&self.shared, order, &mut progress).await,
            Order::Push(_) => foreign(snapshot, TransferFault::CannotPush),
            _ => foreign(snapshot, TransferFault::CannotFetch),
        };
        let Progress { bytes, retried, .. } = progress;
        let took_ms = since_ms(began);
        let result = if let TransferEnd::Failed { reason, .. } = &end {
            tracing::warn!(%snapshot, direction, reason, "a transfer failed");
            self.shared.forget_credentials().await;
            "failed"
        } else {
            tracing::info!(%snapshot, direction, bytes, took_ms, "transferred");
            metrics::histogram!(TRANSFER_SECONDS, "direction" => direction).record(began.elapsed());
            "ok"
        };
        metrics::counter!(TRANSFERS, "direction" => direction, "result" => result).increment(1);
        metrics::counter!(TRANSFER_BYTES, "direction" => direction).increment(bytes);
        Event::Transfer(Transfer { snapshot: snapshot.clone(), end, bytes, took_ms, retried })
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.shared.context.shutdown.flushing.clone().run_until_cancelled_owned(work));
    }
}

fn foreign(snapshot: &SnapshotId, fault: TransferFault) -> TransferEnd {
    TransferEnd::Failed { fault, reason: format!("{snapshot} is not the name of a snapshot") }
}

/// P24: resolves an image name on this Engine, and returns the event that reports the image's content.
async fn resolve<E: Engine>(images: &RunImages<'_, E>, name: &str, pull: bool) -> Event {
    let found = describe(images, name, pull).await;
    let rate_limited = matches!(found, Err(EngineError::RateLimited { .. }));
    if rate_limited {
        tracing::warn!(image = name, "the registry limits the rate of pulls (429), so steps wait for it");
    }
    let found =
        found.inspect_err(|error| tracing::info!(reference = name, %error, "cannot resolve an image")).ok().flatten();
    let (found, layers) = found.unzip();
    let layers = layers.unwrap_or_default();
    let image = found.as_ref().map(|found| found.image).inspect(|hash| images.context.host_caches.note_image(*hash));
    images.context.host_caches.note_lookup(name, image.is_some());
    let id = found.as_ref().and_then(|found| found.id.clone());
    let digest = found.and_then(|found| found.digest);
    if let Some(digest) = &digest {
        images.context.host_caches.note_lookup(&with_digest(name, digest), true);
    }
    let pulled = image.is_some_and(|hash| images.context.host_caches.has_pulled(hash));
    Event::Resolved { run: images.run, reference: name.to_owned(), image, digest, id, pulled, layers, rate_limited }
}

/// An image, and the keys of its layers.
async fn describe<E: Engine>(
    images: &RunImages<'_, E>,
    name: &str,
    pull: bool,
) -> Result<Option<(PinnedImage, Vec<ImageKey>)>, EngineError> {
    if let Some(base) = PlatformBase::parse(name) {
        return if pull || base.is_native() {
            Box::pin(images.pin_platform_base(base)).await.map(|pinned| Some((pinned, Vec::new())))
        } else {
            Ok(None)
        };
    }
    let mut reference = on_this_platform(name);
    if pull {
        reference = images.get_named(name).await?.reference;
    } else if images.rules.required && images.is_pull_due(&reference).await? {
        return Ok(None);
    }
    // Check the image even after a pull, because a pull does not repair an image that lost a layer.
    let found = images.context.retrying("find_image", || images.context.engine.find_image(&reference)).await?;
    Ok(found.map(|found| {
        let layers = found.layers.iter().map(|layer| ImageKey::of_text(&layer.to_string())).collect();
        (PinnedImage { image: found.image.hash, digest: found.digest, id: Some(found.image.id.0) }, layers)
    }))
}
