//! Keeps the pool of network namespaces at the size that the worker asked for. It works in the background, on one
//! namespace at a time.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use longshore_engine::namespace_metrics::MADE;
use longshore_engine::{EngineError, ErrorClass, WorkerSetup};
use longshore_protocol::backoff::Backoff;
use longshore_protocol::process::blocking;

use super::holder::{Found, Holder, Use, name};
use super::pool::Namespaces;
use super::record;

/// The pause after creating or removing a namespace, as a multiple of the time that the operation took. The Engine
/// starts four containers at a time, and with this pause the pool occupies one of those four slots for a third of the
/// time.
const REST: u32 = 2;

/// How often to check whether a namespace's container has died, for example in a restart of the Engine. Usually this is
/// noticed earlier, when a step asks for the namespace.
const LOOK_EVERY: Duration = Duration::from_secs(30);

/// The delay before the first retry when the Engine fails to create a namespace's container. It doubles up to the
/// maximum.
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// The pauses before a stopping worker retries a failed removal. They are short because somebody is waiting for the
/// worker to exit.
const END_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(500)];

impl Namespaces {
    /// Takes over or creates the pool's first namespace. This also tests whether containers with a supervisor work on
    /// this Engine.
    pub(crate) async fn first(&self) -> Result<(), EngineError> {
        let Some(duty) = self.supervisors.duty() else { return Ok(()) };
        let records = duty.dir.join("net");
        let _working = self.working.lock().await;
        let found = self.containers.list(&duty.worker).await?;
        {
            let mut state = self.state.lock();
            if state.ended {
                return Ok(());
            }
            let highest = found.iter().map(|found| found.number + 1).max().unwrap_or(1);
            state.next = state.next.max(highest);
            state.records = Some(records);
        }
        for found in found {
            let is_known = self.state.lock().holders.contains_key(&found.number); // from an earlier try
            if is_known || self.adopt(duty, found).await {
                return Ok(());
            }
        }
        self.make(duty).await
    }

    /// Keeps the pool at its configured size. Runs until [`end`](Self::end), or until it is dropped.
    pub(crate) async fn fill(&self) {
        let Some(duty) = self.supervisors.duty() else { return };
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        let mut adopting = true;
        loop {
            let began = Instant::now();
            let worked = {
                let _working = self.working.lock().await;
                if self.state.lock().records.is_none() {
                    return;
                }
                if adopting { self.adopt_all(duty).await.map(|()| true) } else { self.work(duty).await }
            };
            self.count();
            match worked {
                Ok(true) => {
                    adopting = false;
                    backoff.reset();
                    tokio::time::sleep(began.elapsed() * REST).await;
                }
                Ok(false) => {
                    let changed = tokio::time::timeout(LOOK_EVERY, self.changed.notified()).await;
                    if changed.is_err() {
                        self.discard_dead().await;
                    }
                }
                Err(error) => {
                    let wait_ms = backoff.pause().as_millis();
                    tracing::warn!(%error, wait_ms, "no network namespace could be kept ready");
                    backoff.wait().await;
                }
            }
        }
    }

    /// Creates or removes one namespace. Returns whether there was anything to do.
    async fn work(&self, duty: &WorkerSetup) -> Result<bool, EngineError> {
        let (discarded, missing) = {
            let mut state = self.state.lock();
            let surplus = state.holders.len().saturating_sub(duty.namespaces);
            let free = state.holders.values_mut().rev().filter(|holder| holder.usage == Use::Free);
            for holder in free.take(surplus) {
                self.discard(holder, "surplus");
            }
            let mut holders = state.holders.iter();
            let discarded = holders.find(|(_, holder)| matches!(holder.usage, Use::Discarded(_)));
            (discarded.map(|(number, _)| *number), state.holders.len() < duty.namespaces)
        };
        if let Some(number) = discarded {
            self.remove(duty, number).await?;
        } else if missing {
            self.make(duty).await?;
        }
        Ok(discarded.is_some() || missing)
    }

    async fn make(&self, duty: &WorkerSetup) -> Result<(), EngineError> {
        let (number, records) = {
            let mut state = self.state.lock();
            let Some(records) = state.records.clone() else { return Ok(()) };
            state.next += 1;
            (state.next - 1, records)
        };
        let made = self.containers.make(&duty.worker, number).await?;
        let id = made.id.clone();
        // Record on disk that the namespace is empty. If that fails, the namespace is still usable until this worker
        // stops, and is replaced after a restart.
        if let Err(error) = blocking(move || record::write(&records, number, &id, None)).await {
            tracing::warn!(number, %error, "the record of a network namespace could not be written");
        }
        self.state.lock().holders.insert(number, made);
        metrics::counter!(MADE).increment(1);
        Ok(())
    }

    async fn remove(&self, duty: &WorkerSetup, number: u32) -> Result<(), EngineError> {
        self.supervisors.remove(&name(&duty.worker, number)).await?;
        let records = {
            let mut state = self.state.lock();
            state.holders.remove(&number);
            state.records.clone()
        };
        if let Some(records) = records {
            let erased = blocking(move || record::erase(&records, number)).await;
            // Only log a failure to delete the namespace's record. A leftover record is harmless, because its container
            // is gone and its number is never reused.
            let _ = erased.inspect_err(|error| tracing::debug!(number, %error, "a record could not be removed"));
        }
        Ok(())
    }

    /// Adopts all namespaces of this worker's earlier processes.
    async fn adopt_all(&self, duty: &WorkerSetup) -> Result<(), EngineError> {
        let found = self.containers.list(&duty.worker).await?;
        let new = found.into_iter().filter(|found| !self.state.lock().holders.contains_key(&found.number));
        let adopting: Vec<_> = new.map(|found| self.adopt(duty, found)).collect();
        join_all(adopting).await;
        Ok(())
    }

    /// Adopts one namespace. Returns whether it can be used; if not, it is marked to be removed.
    async fn adopt(&self, duty: &WorkerSetup, found: Found) -> bool {
        let Some(records) = self.state.lock().records.clone() else { return false };
        let number = found.number;
        let mut holder = self.containers.adopt(&duty.worker, found).await;
        let id = holder.id.clone();
        let tenant = blocking(move || record::read(&records, number, &id)).await;
        match (&holder.usage, tenant) {
            (Use::Free, Some(tenant)) => holder.tenant = tenant,
            (Use::Free, None) => holder.usage = Use::Discarded("unknown"),
            _ => {}
        }
        let adopted = !matches!(holder.usage, Use::Discarded(_));
        tracing::debug!(number, usage = ?holder.usage, "found a pooled network namespace");
        self.state.lock().holders.insert(number, holder);
        adopted
    }

    async fn discard_dead(&self) {
        let is_free = |holder: &Holder| holder.usage == Use::Free;
        let free: Vec<_> = {
            let state = self.state.lock();
            let free = state.holders.iter().filter(|(_, holder)| is_free(holder));
            free.map(|(number, holder)| (*number, holder.process)).collect()
        };
        let dead = blocking(move || free.into_iter().filter(|(_, process)| !process.lives()).collect::<Vec<_>>()).await;
        let mut state = self.state.lock();
        for (number, _) in dead {
            if let Some(holder) = state.holders.get_mut(&number).filter(|holder| is_free(holder)) {
                self.discard(holder, "dead");
            }
        }
    }

    /// Removes all pooled namespaces, and keeps none from now on.
    pub(crate) async fn end(&self) {
        {
            let mut state = self.state.lock();
            state.records = None;
            state.ended = true;
        }
        self.changed.notify_one();
        let Some(duty) = self.supervisors.duty() else { return };
        let _working = self.working.lock().await;
        if duty.findings.is_some() && !self.has_begun() {
            return; // a new worker, which has made none
        }
        self.state.lock().holders.clear();
        self.count();
        if let Err(error) = self.remove_all(duty).await {
            // P17: only log the failure, because the containers that hold the namespaces exit by themselves without a
            // worker.
            tracing::warn!(%error, "pooled network namespaces could not be removed");
        }
        let records = duty.dir.join("net");
        let erased = blocking(move || record::erase_all(&records)).await;
        let _ = erased.inspect_err(|error| tracing::debug!(%error, "the records of namespaces could not be removed"));
    }

    /// Removes the containers of all pooled namespaces, with retries. These containers have been told to exit, and
    /// Docker 20.10 responds with status 500 if a container exits just before it is killed.
    async fn remove_all(&self, duty: &WorkerSetup) -> Result<(), EngineError> {
        for pause in END_PAUSES {
            match self.remove_listed(duty).await {
                Err(error) if error.class() == ErrorClass::Retry && !matches!(error, EngineError::Slow { .. }) => {
                    tracing::debug!(%error, "trying again to remove the pooled network namespaces");
                    tokio::time::sleep(pause).await;
                }
                result => return result,
            }
        }
        self.remove_listed(duty).await
    }

    /// Removes all of this worker's namespace containers that the Engine lists, including any whose removal failed
    /// earlier.
    async fn remove_listed(&self, duty: &WorkerSetup) -> Result<(), EngineError> {
        let found = self.containers.list(&duty.worker).await?;
        let names: Vec<String> = found.iter().map(|found| name(&duty.worker, found.number)).collect();
        if !self.containers.api.may_deadlock_on_parallel_exits() {
            return join_all(names.iter().map(|name| self.supervisors.remove(name))).await.into_iter().collect();
        }
        for name in &names {
            // Stop at the first error. An unresponsive Engine would otherwise cost one timeout for each container.
            self.supervisors.remove(name).await?;
        }
        Ok(())
    }
}
