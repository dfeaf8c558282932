//! The task that follows one repository. It alone uses the mirror and moves the tips.

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_documents::repositories::{Tip, range};
use longshore_protocol::process::wall_ms;
use longshore_repositories::forges::{Delivery, Hint};
use longshore_repositories::git::Refs;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::{DocumentChanges, Kind};
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::{Overview, Repository};
use tokio::time::{Instant, timeout_at};

use crate::polling::Polling;
use crate::problem::{Problem, Retries};
use crate::upstream::Upstream;

/// Deliveries that one fetch serves.
const DELIVERIES_AT_ONCE: u32 = 200;

/// Schedules go by the wall clock, which may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Watcher<'a> {
    pub(crate) service: &'a Service,
    pub(crate) repository: &'a Repository,
    pub(crate) upstream: &'a dyn Upstream,
    /// INVARIANT: these two are as in the store.
    pub(crate) tips: BTreeMap<String, Tip>,
    pub(crate) overview: Overview,
    pub(crate) polling: Polling,
    /// The highest [`order`](longshore_wire::repositories::trigger::Trigger::order) that was given out.
    pub(crate) last_order: u64,
    compare_at: Instant,
}

impl<'a> Watcher<'a> {
    pub(crate) async fn load(
        service: &'a Service,
        repository: &'a Repository,
        upstream: &'a dyn Upstream,
    ) -> Result<Self, ServiceError> {
        let tips = service.store.read_all(range(Kind::Tip, &repository.prefix(), u32::MAX)).await?;
        let overview = service.store.read(Kind::Overview, &repository.id).await?.unwrap_or_default();
        let last_order = service.store.read(Kind::EventOrder, &repository.id).await?.unwrap_or_default();
        let tips = Tip::by_name(tips);
        let compare_at = Instant::now();
        let polling = Polling::load(service, repository).await?;
        Ok(Self { service, repository, upstream, tips, overview, polling, last_order, compare_at })
    }

    pub(crate) async fn run(mut self) {
        let Some(live) = &self.service.live else { return };
        let mut news = live.feed.subscribe_documents(Kind::DueTrigger, &self.repository.id);
        let mut fetching = Retries::new(Topic::Fetch);
        let mut starting = Retries::new(Topic::Start);
        loop {
            news.mark_unchanged();
            if !fetching.must_wait_long() {
                fetching.after(self.look().await, self.service, self.repository).await;
            }
            if !starting.must_wait_long() {
                let started = self.start_queued().await;
                let fired = self.keep_overview().await;
                starting.after(started.and(fired), self.service, self.repository).await;
            }
            let timer = self.next_schedule().filter(|_| starting.next.is_none());
            let sleep =
                timer.map_or(SLEEP_MAX, |at| Duration::from_millis(at.saturating_sub(wall_ms())).min(SLEEP_MAX));
            let wakeups = [fetching.next.or(Some(self.compare_at)), starting.next];
            timeout_at(wakeups.into_iter().flatten().fold(Instant::now() + sleep, Ord::min), news.changed()).await.ok();
        }
    }

    /// Works on all deliveries, and then compares everything if that is due: forges do not deliver again.
    async fn look(&mut self) -> Result<(), Problem> {
        let prefix = self.repository.prefix();
        loop {
            let first = range(Kind::ForgeDelivery, &prefix, DELIVERIES_AT_ONCE);
            let deliveries: Vec<Delivery> = self.service.store.read_all(first).await?;
            if deliveries.is_empty() {
                break;
            }
            let refs = self.fetch().await?;
            self.webhook_delivered().await?;
            self.follow_deletions(&refs).await?;
            for Delivery { id, hint } in deliveries {
                let done = DocumentChanges::from([((Kind::ForgeDelivery, id), None)]);
                match hint {
                    Hint::Ref { name, after } => self.follow_ref(&name, after, &refs, done).await?,
                    // Pushes must not wait for a pull request that fails. The comparison tries again.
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
            self.compare_at = self.next_poll().await?;
        }
        Ok(())
    }

    async fn compare(&mut self) -> Result<(), Problem> {
        let asked = self.ask_about().await;
        // If both fail, the forge says better why.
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

    /// The branches and tags as they are now.
    pub(crate) async fn fetch(&self) -> Result<Refs, Problem> {
        let refs = self.upstream.fetch().await?;
        self.polling.fetched(&refs);
        Ok(refs)
    }

    /// Moves some tips, in one transaction with what follows from that.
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

    /// Removes a tip, in one transaction with what follows from that.
    pub(crate) async fn remove_tip(&mut self, name: &str, mut changes: DocumentChanges) -> Result<(), Problem> {
        Tip::remove(&self.repository.id, name, &mut changes);
        self.service.save(changes).await?;
        self.tips.remove(name);
        Ok(())
    }
}
