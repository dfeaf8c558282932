//! What the runners of all repositories share during one term of leadership.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::Stream;
use longshore_driver::leadership::Term;
use longshore_repositories::Repositories;
use longshore_sandboxes::{Sandbox, SandboxError, Sandboxes};
use longshore_service::Service;
use longshore_supervisor::calls::{FileAction, Place, Start};
use longshore_supervisor::wire::Status;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, sleep};
use tokio_util::bytes::Bytes;

use crate::error::{Result, RunnerError};

/// Where a script finds the file that [`Fleet::upload`] has written.
const UPLOAD: &str = "/opt/longshore/upload";

/// The first and the longest pause between two tries.
pub(crate) const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);

pub(crate) struct Fleet {
    pub(crate) term: Term,
    pub(crate) service: Arc<Service>,
    pub(crate) repositories: Arc<Repositories>,
    pub(crate) sandboxes: Arc<Sandboxes>,
    locks: parking_lot::Mutex<BTreeMap<String, Weak<Mutex<()>>>>,
}

impl Fleet {
    pub(crate) fn new(term: Term, repositories: Arc<Repositories>, sandboxes: Arc<Sandboxes>) -> Self {
        Self { term, service: Arc::clone(&sandboxes.service), repositories, sandboxes, locks: BTreeMap::new().into() }
    }

    /// Lets one task at a time work on the layer or repository with this key.
    pub(crate) async fn lock(&self, key: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(key).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(key.to_owned(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }

    /// Runs a script that must pass, and returns the end of its output.
    pub(crate) async fn run(&self, sandbox: &Arc<Sandbox>, script: Start) -> Result<String> {
        match self.sandboxes.start(Arc::clone(sandbox).into(), script).await?.finish().await? {
            (ended, output) if ended.status == Status::Code(0) => Ok(output),
            (_, output) => Err(RunnerError::Unusable(format!("cannot prepare the image: {output}"))),
        }
    }

    pub(crate) async fn upload(
        &self,
        sandbox: &Arc<Sandbox>,
        pieces: impl Stream<Item = std::result::Result<Bytes, SandboxError>>,
    ) -> Result<()> {
        let place = Place { user: None, path: UPLOAD.to_owned() };
        let action = FileAction::Write { prefix: "user.longshore.".to_owned(), attributes: BTreeMap::new() };
        Ok(self.sandboxes.write(&Arc::clone(sandbox).into(), place, action, 0, pieces).await.map(drop)?)
    }
}

/// A bash script with its arguments, for the image's user.
pub(crate) fn script(text: &str, arguments: &[&str]) -> Start {
    let argv = ["/bin/bash", "-euo", "pipefail", "-c", text, "longshore"].into_iter().chain(arguments.iter().copied());
    Start { argv: argv.map(str::to_owned).collect(), workdir: Some("/".to_owned()), ..Start::default() }
}

pub(crate) fn as_root(script: Start) -> Start {
    Start { user: Some("0".to_owned()), ..script }
}

/// The pause before the next try of something that has been failing since `since`.
pub(crate) fn backoff(since: Instant) -> Duration {
    (since.elapsed() / 2).clamp(PAUSE, PAUSE_MAX)
}

/// Repeats `work` after temporary errors, for up to `limit`.
pub(crate) async fn retrying<T, F: Future<Output = Result<T>>>(limit: Duration, work: impl Fn() -> F) -> Result<T> {
    let since = Instant::now();
    loop {
        match work().await {
            Err(error) if error.is_temporary() && since.elapsed() < limit => sleep(backoff(since)).await,
            done => return done,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use longshore_repositories::forges::ForgeError;

    use super::*;

    /// The milliseconds at which work that always fails is tried, with a limit of 4.5 seconds.
    async fn tries(error: impl Fn() -> RunnerError) -> Vec<u128> {
        let began = Instant::now();
        let times = RefCell::new(Vec::new());
        let work = || {
            times.borrow_mut().push(began.elapsed().as_millis());
            std::future::ready(Result::<()>::Err(error()))
        };
        retrying(Duration::from_millis(4500), work).await.unwrap_err();
        times.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_temporary_error_is_retried_with_growing_pauses() {
        assert_eq!(tries(|| ForgeError::Moved.into()).await, [0, 1000, 2000, 3000, 4500]);
        assert_eq!(tries(|| ForgeError::NotFound.into()).await, [0]);
        assert_eq!(tries(|| SandboxError::Abandoned.into()).await, [0]);
        assert_eq!(tries(|| RunnerError::Unusable(String::new())).await, [0]);
    }
}
