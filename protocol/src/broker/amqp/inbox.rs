//! The buffer between a subscription and the caller of [`Consumer::next`](crate::broker::Consumer::next).

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::broker::Delivery;

/// Deliveries that the caller has not taken yet. Bounded by the prefetch: the broker sends no more.
#[derive(Default)]
pub(super) struct Inbox {
    state: Mutex<InboxState>,
    /// Wakes the task that is waiting in `next`. At most one task waits, because `next` borrows the consumer mutably.
    changed: Notify,
}

#[derive(Default)]
struct InboxState {
    deliveries: VecDeque<Delivery>,
    closed: bool,
}

impl Inbox {
    /// Waits for the next delivery; `None` when the inbox is closed and empty.
    pub(super) async fn next(&self) -> Option<Delivery> {
        loop {
            {
                let mut state = self.state.lock();
                if let Some(delivery) = state.deliveries.pop_front() {
                    return Some(delivery);
                }
                if state.closed {
                    return None;
                }
            }
            // No wake-up is lost: `Notify` stores a notification that has arrived since the check above.
            self.changed.notified().await;
        }
    }

    pub(super) fn put(&self, delivery: Delivery) {
        self.state.lock().deliveries.push_back(delivery);
        self.changed.notify_one();
    }

    pub(super) fn take_all(&self) -> VecDeque<Delivery> {
        std::mem::take(&mut self.state.lock().deliveries)
    }

    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_one();
    }
}
