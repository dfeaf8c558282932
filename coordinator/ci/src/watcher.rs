//! Watches one repository for events. Only the watcher uses the mirror and updates the tips, which are the stored
//! positions of refs.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_documents::repositories::{EventOrders, Overviews, Tip, Tips};
use longshore_driver::queue::{Consumer, NextPass};
use longshore_protocol::process::wall_ms;
use longshore_repositories::forges::{Delivery, ForgeDeliveries, Hint};
use longshore_repositories::git::Refs;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::{Overview, Repository};
use tokio::time::Instant;

use crate::polling::Polling;
use crate::problem::{Problem, Retries};
use crate::upstream::Upstream;

/// The maximum number of webhook deliveries that share one `git fetch`.
const DELIVERIES_AT_ONCE: u32 = 200;

/// The watcher wakes at least this often, because schedules follow the wall clock, which can be changed.
const SLEEP_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Watcher<'a> {
    pub(crate) service: &'a Service,
    pub(crate) repository: &'a Repository,
    pub(crate) upstream: &'a dyn Upstream,
    /// The last known position of each ref, by name. INVARIANT: `tips` and `overview` match what is in the store.
    pub(crate) tips: BTreeMap<String, Tip>,
    pub(crate) overview: Overview,
    polling: Polling<'a>,
    /// The highest [`order`](longshore_wire::repositories::trigger::Trigger::order) assigned so far.
    pub(crate) last_order: u64,
    compare_at: Instant,
    fetching: Retries,
    starting: Retries,
}

impl Consumer for Watcher<'_> {
    fn pass(&mut self) -> BoxFuture<'_, NextPass> {
        Box::pin(async {
            if !self.fetching.must_wait_long() {
                let found = self.find_events().await;
                self.fetching.after(found, self.service, self.repository).await;
            }
            if !self.starting.must_wait_long() {
                let started = self.start_queued().await;
                let fired = self.keep_overview().await;
                self.starting.after(started.and(fired), self.service, self.repository).await;
            }
            let timer = self.next_schedule().filter(|_| self.starting.next.is_none());
            let sleep =
                timer.map_or(SLEEP_MAX, |at| Duration::from_millis(at.saturating_sub(wall_ms())).min(SLEEP_MAX));
            let wakeups = [self.fetching.next.or(Some(self.compare_at)), self.starting.next];
            NextPass::By(wakeups.into_iter().flatten().fold(Instant::now() + sleep, Ord::min))
        })
    }
}

impl<'a> Watcher<'a> {
    pub(crate) async fn load(
        service: &'a Service,
        repository: &'a Repository,
        upstream: &'a dyn Upstream,
    ) -> Result<Self, ServiceError> {
        let tips = service.store.list::<Tips>(&repository.prefix()).await?;
        let overview = service.store.get::<Overviews>(&repository.id).await?.unwrap_or_default();
        let last_order = service.store.get::<EventOrders>(&repository.id).await?.unwrap_or_default();
        let tips = Tip::by_name(tips);
        let compare_at = Instant::now();
        let polling = Polling::load(service, repository).await?;
        Ok(Self {
            service,
            repository,
            upstream,
            tips,
            overview,
            polling,
            last_order,
            compare_at,
            fetching: Retries::new(Topic::Fetch),
            starting: Retries::new(Topic::Start),
        })
    }

    /// Processes all queued deliveries, and then polls if a poll is due. Polls are needed because Git hosts do not
    /// resend lost deliveries.
    async fn find_events(&mut self) -> Result<(), Problem> {
        let prefix = self.repository.prefix();
        loop {
            let deliveries = self.service.store.page::<ForgeDeliveries>(&prefix, "", DELIVERIES_AT_ONCE).await?;
            if deliveries.is_empty() {
                break;
            }
            let refs = self.fetch().await?;
            self.polling.webhook_delivered().await?;
            self.follow_deletions(&refs).await?;
            for Delivery { id, hint } in deliveries {
                let done = ForgeDeliveries::delete(&id);
                match hint {
                    Hint::Ref { name, after } => self.follow_ref(&name, after, &refs, done).await?,
                    // If the pull request cannot be processed, drop its webhook delivery, so that the delivery does not
                    // hold up later pushes. The poll below retries the pull request.
                    Hint::Pull(number) if self.follow_pull(number, done.clone()).await.is_err() => {
                        self.compare_at = Instant::now();
                        self.service.save(done).await?;
                    }
                    Hint::Pull(_) => {}
                }
            }
        }
        if Instant::now() >= self.compare_at {
            self.compare().await?;
            self.compare_at = self.polling.next_poll(self.upstream).await?;
        }
        Ok(())
    }

    async fn compare(&mut self) -> Result<(), Problem> {
        let asked = self.ask_about().await;
        // If both the API request and the fetch fail, return the API's error, which is more helpful.
        let (asked, refs) = match (asked, self.fetch().await) {
            (Err(problem), Err(_)) | (_, Err(problem)) => return Err(problem),
            (asked, Ok(refs)) => (asked, refs),
        };
        self.follow_deletions(&refs).await?;
        for name in refs.keys() {
            self.follow_ref(name, None, &refs, [].into()).await?;
        }
        self.upstream.collect_garbage().await;
        asked?;
        self.compare_pulls().await
    }

    /// Fetches the repository, and returns its current branches and tags.
    pub(crate) async fn fetch(&self) -> Result<Refs, Problem> {
        let refs = self.upstream.fetch().await?;
        self.polling.fetched(&refs);
        Ok(refs)
    }

    /// Saves new positions of refs in one transaction with `changes`.
    pub(crate) async fn set_tips(&mut self, tips: Vec<Tip>, mut changes: DocumentChanges) -> Result<(), Problem> {
        for tip in &tips {
            tip.save(&self.repository.id, &mut changes);
        }
        if !changes.is_empty() {
            self.service.save(changes).await?;
        }
        self.tips.extend(Tip::by_name(tips));
        Ok(())
    }

    /// Deletes a ref's stored position in one transaction with `changes`.
    pub(crate) async fn remove_tip(&mut self, name: &str, mut changes: DocumentChanges) -> Result<(), Problem> {
        Tip::remove(&self.repository.id, name, &mut changes);
        self.service.save(changes).await?;
        self.tips.remove(name);
        Ok(())
    }
}
