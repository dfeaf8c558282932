//! The loop that serves every queue of documents: it wakes the queue's consumer, and times the retries.
//!
//! | kind of document | [`Subject`] | consumer |
//! |---|---|---|
//! | `DueDelivery` | `Deliveries` | the sender of one outgoing webhook |
//! | `ForgeDelivery`, `DueTrigger` | `Events` | the watcher of one repository, in the crate `ci` |
//! | `DueStatus` | `Statuses` | the reporter of one repository, in the crate `ci` |
//!
//! A consumer deletes a document in the transaction that saves the result of its work. So each document is processed
//! at least once, even if the leader changes.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::feed::{Feed, Subject};

/// Processes the documents of one queue.
pub trait Consumer: Send {
    /// Reads the queue from the store, processes what is due, and says when to make the next pass. The queue may be
    /// empty. A pass handles its own errors, and may be dropped at any point.
    fn pass(&mut self) -> BoxFuture<'_, NextPass>;
}

/// When a consumer is called again.
#[derive(Clone, Copy, Debug)]
pub enum NextPass {
    /// Immediately, because more documents may be due.
    Now,
    /// Call the consumer as soon as a document is queued, or at this time if none is queued earlier.
    By(Instant),
    /// At this time, even if documents are queued earlier. This is for backing off after a failure.
    NotBefore(Instant),
}

impl NextPass {
    /// Schedules the next pass for when a document is queued, or after `wait` if none is queued earlier.
    pub fn within(wait: Duration) -> Self {
        Self::By(Instant::now() + wait)
    }
}

/// Calls `consumer` in a loop until the future is dropped. The first call is immediate, and each call returns when the
/// next call is due.
pub async fn serve(feed: &Feed, subject: Subject, consumer: &mut dyn Consumer) {
    let mut queued = feed.subscribe_documents(subject);
    loop {
        // Clear the notification before processing the queue, so that a document that is queued meanwhile causes
        // another pass.
        queued.mark_unchanged();
        match consumer.pass().await {
            NextPass::Now => {}
            NextPass::By(deadline) => _ = timeout_at(deadline, queued.changed()).await,
            NextPass::NotBefore(time) => sleep_until(time).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use longshore_storage::store::documents::{Document, DocumentChanges, Kind};

    use super::*;

    /// Saves `changes` during its first pass, and records when each pass starts.
    struct Recorder<'a> {
        feed: &'a Feed,
        changes: DocumentChanges,
        first_result: Option<NextPass>,
        passes: Vec<Instant>,
    }

    impl Consumer for Recorder<'_> {
        fn pass(&mut self) -> BoxFuture<'_, NextPass> {
            self.passes.push(Instant::now());
            self.feed.documents_saved(&std::mem::take(&mut self.changes));
            Box::pin(async { self.first_result.take().unwrap_or(NextPass::within(Duration::from_hours(1))) })
        }
    }

    /// Returns the seconds at which passes start during one minute. The first pass returns `next` with a time of 10 s.
    async fn passes(subject: Subject, changes: DocumentChanges, next: fn(Instant) -> NextPass) -> Vec<u64> {
        let feed = Feed::default();
        let start = Instant::now();
        let first_result = Some(next(start + Duration::from_secs(10)));
        let mut recorder = Recorder { feed: &feed, changes, first_result, passes: Vec::new() };
        timeout_at(start + Duration::from_mins(1), serve(&feed, subject, &mut recorder)).await.unwrap_err();
        recorder.passes.iter().map(|at| at.duration_since(start).as_secs()).collect()
    }

    fn queued(kind: Kind, id: &str) -> DocumentChanges {
        [((kind, id.to_owned()), Some(Document { json: "null".to_owned(), expires_at_ms: None }))].into()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_new_document_in_its_own_queue_wakes_a_consumer() {
        for (kind, subject) in [
            (Kind::DueDelivery, Subject::Deliveries("a".to_owned())),
            (Kind::ForgeDelivery, Subject::Events("a".to_owned())),
            (Kind::DueTrigger, Subject::Events("a".to_owned())),
            (Kind::DueStatus, Subject::Statuses("a".to_owned())),
        ] {
            assert_eq!(passes(subject.clone(), queued(kind, "a/1"), NextPass::By).await, [0, 0], "{kind:?}");
            assert_eq!(passes(subject.clone(), queued(kind, "b/1"), NextPass::By).await, [0, 10], "{kind:?}");
            let deleted = [((kind, "a/1".to_owned()), None)].into();
            assert_eq!(passes(subject, deleted, NextPass::By).await, [0, 10], "{kind:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_document_does_not_shorten_a_backoff() {
        let subject = Subject::Statuses("a".to_owned());
        assert_eq!(passes(subject, queued(Kind::DueStatus, "a/1"), NextPass::NotBefore).await, [0, 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_consumer_with_more_work_continues_without_being_woken() {
        assert_eq!(passes(Subject::Deliveries("a".to_owned()), [].into(), |_| NextPass::Now).await, [0, 0]);
    }
}
