//! A deterministic replacement for the parts of [`tokio::sync::watch`] that Longshore uses. It wakes tasks in the order
//! in which they began to wait. Tokio's own channel spreads waiting tasks randomly over eight lists, which would make
//! simulations impossible to reproduce.

use std::ops::Deref;
use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

/// A value whose changes can be awaited.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

#[derive(Debug)]
struct Shared<T> {
    state: RwLock<ChannelState<T>>,
    changed: Notify,
    /// Notified when the last receiver is dropped.
    closed: Notify,
}

#[derive(Debug)]
struct ChannelState<T> {
    value: T,
    version: u64,
    senders: usize,
    receivers: usize,
}

/// Changes the value.
#[derive(Debug)]
pub struct Sender<T>(Arc<Shared<T>>);

/// Reads the value, and waits for its changes.
#[derive(Debug)]
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen: u64,
}

/// A reference to the value, which cannot change while this is held.
#[derive(Debug)]
pub struct Ref<'a, T>(RwLockReadGuard<'a, ChannelState<T>>);

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

/// All senders are gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the value will not change any more")]
pub struct Closed;

impl<T> Sender<T> {
    /// Creates a sender that has no receivers yet.
    pub fn new(value: T) -> Self {
        let state = ChannelState { value, version: 0, senders: 1, receivers: 0 };
        Self(Arc::new(Shared { state: RwLock::new(state), changed: Notify::new(), closed: Notify::new() }))
    }

    /// A new receiver, which has seen the current value.
    pub fn subscribe(&self) -> Receiver<T> {
        let mut state = self.0.state.write();
        state.receivers += 1;
        let seen = state.version;
        drop(state);
        Receiver { shared: Arc::clone(&self.0), seen }
    }

    /// The value.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.0.state.read())
    }

    /// Changes the value in place.
    pub fn send_modify(&self, change: impl FnOnce(&mut T)) {
        self.send_if_modified(|value| {
            change(value);
            true
        });
    }

    /// Changes the value in place. Wakes receivers only if `change` returns true.
    pub fn send_if_modified(&self, change: impl FnOnce(&mut T) -> bool) -> bool {
        let mut state = self.0.state.write();
        let changed = change(&mut state.value);
        state.version += u64::from(changed);
        drop(state);
        if changed {
            self.0.changed.notify_waiters();
        }
        changed
    }

    /// Replaces the value and returns the previous one.
    pub fn send_replace(&self, value: T) -> T {
        let mut value = value;
        self.send_modify(|current| std::mem::swap(current, &mut value));
        value
    }

    /// Whether there are no receivers.
    pub fn is_closed(&self) -> bool {
        self.0.state.read().receivers == 0
    }

    /// Waits until there are no receivers.
    pub async fn closed(&self) {
        loop {
            let mut closed = std::pin::pin!(self.0.closed.notified());
            closed.as_mut().enable();
            if self.is_closed() {
                return;
            }
            closed.await;
        }
    }
}

impl<T: Default> Default for Sender<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.state.write().senders += 1;
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.write();
        state.senders -= 1;
        let last = state.senders == 0;
        drop(state);
        if last {
            self.0.changed.notify_waiters();
        }
    }
}

impl<T> Receiver<T> {
    /// The value.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.shared.state.read())
    }

    /// The value. Marks it as seen.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        let state = self.shared.state.read();
        self.seen = state.version;
        Ref(state)
    }

    /// Whether the value has changed since this receiver last saw it.
    ///
    /// # Errors
    /// If all senders are gone.
    pub fn has_changed(&self) -> Result<bool, Closed> {
        let state = self.shared.state.read();
        if state.senders == 0 { Err(Closed) } else { Ok(state.version != self.seen) }
    }

    /// Marks the current value as seen.
    pub fn mark_unchanged(&mut self) {
        self.seen = self.shared.state.read().version;
    }

    /// Waits for a value that has not been seen.
    ///
    /// # Errors
    /// If all senders are gone.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        loop {
            let mut changed = std::pin::pin!(self.shared.changed.notified());
            changed.as_mut().enable();
            {
                let state = self.shared.state.read();
                if state.version != self.seen {
                    self.seen = state.version;
                    return Ok(());
                }
                if state.senders == 0 {
                    return Err(Closed);
                }
            }
            changed.await;
        }
    }

    /// Waits for a value that fulfils the condition. Checks the current one first.
    ///
    /// # Errors
    /// If all senders are gone.
    pub async fn wait_for(&mut self, mut condition: impl FnMut(&T) -> bool) -> Result<Ref<'_, T>, Closed> {
        loop {
            let mut changed = std::pin::pin!(self.shared.changed.notified());
            changed.as_mut().enable();
            let closed = {
                let state = self.shared.state.read();
                self.seen = state.version;
                if condition(&state.value) {
                    return Ok(Ref(state));
                }
                state.senders == 0
            };
            if closed {
                return Err(Closed);
            }
            changed.await;
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.state.write().receivers += 1;
        Self { shared: Arc::clone(&self.shared), seen: self.seen }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = self.shared.state.write();
        state.receivers -= 1;
        let last = state.receivers == 0;
        drop(state);
        if last {
            self.shared.closed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

    use super::*;

    #[tokio::test]
    async fn a_receiver_sees_each_change_once_and_then_the_end() {
        let (sender, mut receiver) = channel(1);
        assert_eq!(*receiver.borrow(), 1);
        sender.send_replace(2);
        receiver.changed().await.unwrap();
        assert_eq!(*receiver.borrow_and_update(), 2);
        assert!(!sender.send_if_modified(|_| false));
        let late = async {
            tokio::task::yield_now().await;
            sender.send_modify(|value| *value += 5);
        };
        let (found, ()) = tokio::join!(receiver.wait_for(|value| *value > 6), late);
        assert_eq!(*found.unwrap(), 7);
        let other = receiver.clone();
        drop(receiver);
        assert!(!sender.is_closed());
        let mut last = other.clone();
        let clone = sender.clone();
        drop((other, sender));
        clone.send_replace(9);
        drop(clone);
        assert_eq!(last.changed().await, Ok(()), "a change before the end is still seen");
        assert_eq!((last.changed().await, *last.borrow()), (Err(Closed), 9));
    }

    #[tokio::test]
    async fn receivers_are_woken_in_the_order_in_which_they_waited() {
        let (sender, receiver) = channel(0);
        let (woken, mut order) = tokio::sync::mpsc::unbounded_channel();
        for n in 0..32 {
            let mut receiver = receiver.clone();
            let woken = woken.clone();
            tokio::spawn(async move {
                receiver.changed().await.unwrap();
                woken.send(n).unwrap();
            });
        }
        tokio::task::yield_now().await;
        sender.send_replace(1);
        for n in 0..32 {
            assert_eq!(order.recv().await, Some(n));
        }
    }

    #[tokio::test]
    async fn a_sender_notices_that_the_last_receiver_is_gone() {
        let (sender, receiver) = channel(());
        let ((), ()) = tokio::join!(sender.closed(), async {
            tokio::task::yield_now().await;
            drop(receiver);
        });
    }
}
