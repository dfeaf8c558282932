//! Decides when a repository is polled next. A webhook makes polls rare only while its deliveries arrive.
//!
//! ```text
//!   untested ── a delivery ──▶ working ◀── a delivery ── silent
//!      └──────────────────────────┴─ a push without one ───▲
//! ```

use std::time::Duration;

use longshore_documents::repositories::{HookState, POLL_BESIDE_WEBHOOK_MS, POLL_MS, note_changes};
use longshore_repositories::git::Refs;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::Kind;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::watcher::Watcher;

/// A poll can see a push before its delivery arrives, which takes a few seconds.
const DELIVERY_DELAY_MAX: Duration = Duration::from_secs(14);

/// A note is shown for a day, so that of a silent webhook is written again.
const NOTE_AGAIN: Duration = Duration::from_hours(1);

pub(crate) struct Polling {
    /// INVARIANT: as in the store.
    hook: HookState,
    /// When a fetch has first found a push that no delivery has followed yet.
    undelivered_since: Mutex<Option<Instant>>,
    noted_at: Option<Instant>,
    last_fetched: Mutex<Option<Refs>>,
}

impl Polling {
    pub(crate) async fn load(service: &Service, repository: &Repository) -> Result<Self, ServiceError> {
        let hook = service.store.read(Kind::HookState, &repository.id).await?.unwrap_or(HookState::Working);
        Ok(Self { hook, undelivered_since: Mutex::default(), noted_at: None, last_fetched: Mutex::default() })
    }

    /// Only branches count: GitHub delivers nothing for a push of many tags.
    pub(crate) fn fetched(&self, now: &Refs) {
        let Some(before) = self.last_fetched.lock().replace(now.clone()) else { return };
        if now.iter().any(|(name, object)| name.starts_with("refs/heads/") && before.get(name) != Some(object)) {
            self.undelivered_since.lock().get_or_insert_with(Instant::now);
        }
    }
}

impl Watcher<'_> {
    /// Records that the webhook works. Is called after the fetch that deliveries have caused.
    pub(crate) async fn webhook_delivered(&mut self) -> Result<(), ServiceError> {
        *self.polling.undelivered_since.get_mut() = None;
        let mut changes = HookState::Working.document(&self.repository.id);
        match self.polling.hook {
            HookState::Working => return Ok(()),
            HookState::Silent => changes.extend(note_changes(Topic::Delivery, &self.repository.id, None)),
            HookState::Untested => {}
        }
        self.service.save(changes).await?;
        self.polling.hook = HookState::Working;
        self.polling.noted_at = None;
        Ok(())
    }

    /// Is called after each poll. Notes a webhook that has missed a push, and returns the time of the next poll.
    pub(crate) async fn next_poll(&mut self) -> Result<Instant, ServiceError> {
        let mut poll_ms = self.repository.poll_ms;
        if let Some(url) = &self.repository.webhook {
            let undelivered = *self.polling.undelivered_since.get_mut();
            let is_silent = self.polling.hook == HookState::Silent
                || undelivered.is_some_and(|since| since.elapsed() > DELIVERY_DELAY_MAX);
            if is_silent && self.polling.noted_at.is_none_or(|at| at.elapsed() > NOTE_AGAIN) {
                self.note_silence(url).await?;
            }
            // An interval that the operator has chosen holds until there is evidence against the webhook.
            let is_untested = self.polling.hook == HookState::Untested && poll_ms == POLL_BESIDE_WEBHOOK_MS;
            if is_silent || is_untested || undelivered.is_some() {
                poll_ms = poll_ms.min(POLL_MS);
            }
        }
        let wanted = Duration::from_millis(poll_ms);
        // A poll lists the pull requests, and asks whether a public repository still is one.
        let requests = 1 + u32::from(self.repository.public);
        Ok(Instant::now() + self.upstream.poll_interval(wanted, requests))
    }

    async fn note_silence(&mut self, url: &str) -> Result<(), ServiceError> {
        let message = format!(
            "the webhook did not deliver a push, so the repository is polled until a delivery arrives; \
             check that the forge can reach {url}"
        );
        let mut changes = HookState::Silent.document(&self.repository.id);
        changes.extend(note_changes(Topic::Delivery, &self.repository.id, Some(&message)));
        self.service.save(changes).await?;
        self.polling.hook = HookState::Silent;
        self.polling.noted_at = Some(Instant::now());
        Ok(())
    }
}
