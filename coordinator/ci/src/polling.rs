//! Decides when a repository is polled next. A repository with a webhook is polled less often, but only as long as the
//! webhook is known to work.
//!
//! ```text
//!   untested ── a delivery ──▶ working ◀── a delivery ── silent
//!      └──────────────────────────┴─ a push without one ───▲
//! ```

use std::time::Duration;

use longshore_documents::repositories::{HookState, HookStates, POLL_BESIDE_WEBHOOK_MS, POLL_MS, note_changes};
use longshore_repositories::git::Refs;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::Collection as _;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::upstream::Upstream;

/// How long to wait for a webhook delivery after a poll has found a push, before the delivery counts as missing. A
/// delivery takes a few seconds, so a poll can see the push first.
const DELIVERY_DELAY_MAX: Duration = Duration::from_secs(14);

/// How often the operator's warning about a broken webhook is renewed. Without renewal, the warning would disappear
/// after a day.
const NOTE_AGAIN: Duration = Duration::from_hours(1);

pub(crate) struct Polling<'a> {
    service: &'a Service,
    repository: &'a Repository,
    /// Whether the webhook is known to work. INVARIANT: this state matches what is in the store.
    hook: HookState,
    /// When a fetch first found a push for which no delivery has arrived yet.
    undelivered_since: Mutex<Option<Instant>>,
    noted_at: Option<Instant>,
    last_fetched: Mutex<Option<Refs>>,
}

impl<'a> Polling<'a> {
    pub(crate) async fn load(service: &'a Service, repository: &'a Repository) -> Result<Self, ServiceError> {
        let hook = service.store.get::<HookStates>(&repository.id).await?.unwrap_or(HookState::Working);
        Ok(Self {
            service,
            repository,
            hook,
            undelivered_since: Mutex::default(),
            noted_at: None,
            last_fetched: Mutex::default(),
        })
    }

    /// Compares the fetched refs with the previous fetch, to detect a push for which a webhook delivery is expected.
    /// Tags are ignored, because GitHub sends no delivery for a push of many tags.
    pub(crate) fn fetched(&self, now: &Refs) {
        let Some(before) = self.last_fetched.lock().replace(now.clone()) else { return };
        if now.iter().any(|(name, object)| name.starts_with("refs/heads/") && before.get(name) != Some(object)) {
            self.undelivered_since.lock().get_or_insert_with(Instant::now);
        }
    }

    /// Records that the webhook works. Call this after fetching the repository in response to webhook deliveries.
    pub(crate) async fn webhook_delivered(&mut self) -> Result<(), ServiceError> {
        *self.undelivered_since.get_mut() = None;
        let mut changes = HookStates::put(&self.repository.id, &HookState::Working, None);
        match self.hook {
            HookState::Working => return Ok(()),
            HookState::Silent => changes.extend(note_changes(Topic::Delivery, &self.repository.id, None)),
            HookState::Untested => {}
        }
        self.service.save(changes).await?;
        self.hook = HookState::Working;
        self.noted_at = None;
        Ok(())
    }

    /// Returns the time of the next poll, and stores a warning for the operator if the webhook has missed a push. Call
    /// this after each poll.
    pub(crate) async fn next_poll(&mut self, upstream: &dyn Upstream) -> Result<Instant, ServiceError> {
        let mut poll_ms = self.repository.poll_ms;
        if let Some(url) = &self.repository.webhook {
            let undelivered = *self.undelivered_since.get_mut();
            let is_silent =
                self.hook == HookState::Silent || undelivered.is_some_and(|since| since.elapsed() > DELIVERY_DELAY_MAX);
            if is_silent && self.noted_at.is_none_or(|at| at.elapsed() > NOTE_AGAIN) {
                self.note_silence(url).await?;
            }
            // Poll more often until the webhook has made its first delivery, but only if the repository uses the
            // default interval. An interval that the operator chose is shortened only when the webhook appears to have
            // missed a push.
            let is_untested = self.hook == HookState::Untested && poll_ms == POLL_BESIDE_WEBHOOK_MS;
            if is_silent || is_untested || undelivered.is_some() {
                poll_ms = poll_ms.min(POLL_MS);
            }
        }
        let wanted = Duration::from_millis(poll_ms);
        // Count the API requests of one poll: one lists the pull requests, and another asks whether a public repository
        // is still public.
        let requests = 1 + u32::from(self.repository.public);
        Ok(Instant::now() + upstream.poll_interval(wanted, requests))
    }

    async fn note_silence(&mut self, url: &str) -> Result<(), ServiceError> {
        let message = format!(
            "the webhook did not deliver a push, so the repository is polled until a delivery arrives; check that \
             the Git host can reach {url}"
        );
        let mut changes = HookStates::put(&self.repository.id, &HookState::Silent, None);
        changes.extend(note_changes(Topic::Delivery, &self.repository.id, Some(&message)));
        self.service.save(changes).await?;
        self.hook = HookState::Silent;
        self.noted_at = Some(Instant::now());
        Ok(())
    }
}
