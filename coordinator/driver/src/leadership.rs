//! Runs a task only while this coordinator is the leader (P21). All such tasks go through this module.
//!
//! A *term* is one uninterrupted period of leadership. Another coordinator might lead between two terms, so each term
//! reads its state from the store again. All tasks of one term must have ended before the next term starts.

use futures_util::FutureExt as _;
use longshore_protocol::process::{Tasks, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Calls `work` each time this coordinator becomes the leader. When leadership ends, the future that `work` returned is
/// dropped and its tasks are cancelled. Returns when the coordinator is gone.
pub async fn while_leading<F: Future<Output = ()>>(
    mut leading: watch::Receiver<bool>,
    mut work: impl FnMut(Term) -> F,
) {
    while leading.wait_for(|leading| *leading).await.is_ok() {
        let term = Term::new(CancellationToken::new());
        let until_lost = async {
            let working = work(term.clone());
            let then_idle = async {
                working.await;
                std::future::pending().await
            };
            // The tasks are cancelled before `work` is dropped, because dropping it may clear the state that they use.
            let lost = leading.changed().inspect(|_| term.ended.cancel());
            tokio::select! {
                biased;
                changed = lost => changed,
                never = then_idle => never,
            }
        };
        if term.lasting_for(until_lost).await.is_err() {
            return;
        }
    }
}

/// One uninterrupted period in which this coordinator leads. It owns the tasks that must end with that period.
#[derive(Clone)]
pub struct Term {
    pub(crate) ended: CancellationToken,
    pub(crate) tasks: Tasks,
}

impl Term {
    pub(crate) fn new(ended: CancellationToken) -> Self {
        Self { ended, tasks: Tasks::new() }
    }

    /// Runs `work`, then ends the term and waits for its tasks. Dropping the future ends the term too.
    pub(crate) async fn lasting_for<T>(&self, work: impl Future<Output = T>) -> T {
        let guard = self.ended.drop_guard_ref();
        let result = work.await;
        drop(guard);
        self.tasks.close();
        self.tasks.wait().await;
        result
    }

    /// Runs `work` as a task of its own. The task returns `None` if the term ends first.
    pub fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> JoinHandle<Option<T>> {
        self.tasks.spawn(self.clone().within(Box::pin(work)))
    }

    /// Runs `work` in the caller's task. Returns `None` if the term ends first.
    pub async fn within<T>(self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.ended.cancelled() => None,
            done = work => Some(done),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn the_tasks_of_a_term_end_before_the_next_term_starts() {
        let (leading, observed) = watch::channel(true);
        let (started, mut tasks) = mpsc::unbounded_channel();
        let terms = while_leading(observed, |term| {
            started.send(term.spawn(std::future::pending::<()>())).unwrap();
            async {}
        });
        let lose_and_regain = async move {
            let first = tasks.recv().await.unwrap();
            assert!(!first.is_finished());
            leading.send_replace(false);
            leading.send_replace(true);
            let second = tasks.recv().await.unwrap();
            assert!(first.is_finished() && !second.is_finished());
            drop(leading);
            assert_eq!(second.await.unwrap(), None);
        };
        tokio::join!(terms, lose_and_regain);
    }
}
