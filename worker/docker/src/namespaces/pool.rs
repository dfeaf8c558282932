//! Gives pooled network namespaces to containers, and takes them back.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use longshore_engine::ContainerName;
use longshore_engine::namespace_metrics::{ASKED, DISCARDED, POOLED, REUSED};
use longshore_protocol::process::{blocking, watch};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::holder::{Holder, Holders, Use};
use super::record;
use super::sockets::{Process, Sockets};
use crate::api::Api;
use crate::containers::Ipv6;
use crate::supervised::Supervisors;

/// One worker's pool of network namespaces. The pool is empty until the worker has started.
pub(crate) struct Namespaces {
    pub(super) containers: Holders,
    pub(super) supervisors: Arc<Supervisors>,
    pub(super) state: Mutex<PoolState>,
    /// Notified when a namespace must be made or removed.
    pub(super) changed: Notify,
    /// Locked while a namespace is being created or removed, so that [`end`](Self::end) never interrupts either.
    pub(super) working: tokio::sync::Mutex<()>,
    /// How many containers have asked for a namespace.
    asked: watch::Sender<usize>,
}

#[derive(Default)]
pub(super) struct PoolState {
    /// The containers that hold the namespaces, keyed by their numbers.
    pub(super) holders: BTreeMap<u32, Holder>,
    /// The directory of the files that record which namespaces are empty. It is `None` before the worker has started
    /// and after it has stopped.
    pub(super) records: Option<PathBuf>,
    /// Whether the worker has stopped. After that no namespaces are created, even if the startup check of whether
    /// supervisors work is still running.
    pub(super) ended: bool,
    /// The number for the next namespace's container. INVARIANT: it is greater than every number used so far, so no
    /// container name is reused.
    pub(super) next: u32,
}

/// A namespace that a container has left, and that may still have sockets.
struct Returned {
    number: u32,
    id: String,
    process: Process,
    own: Sockets,
    records: PathBuf,
    tenant: String,
}

impl Namespaces {
    pub(crate) fn new(api: Api, supervisors: Arc<Supervisors>, ipv6: Arc<Ipv6>) -> Self {
        Self {
            containers: Holders { api, supervisors: Arc::clone(&supervisors), ipv6 },
            supervisors,
            state: Mutex::default(),
            changed: Notify::new(),
            working: tokio::sync::Mutex::default(),
            asked: watch::Sender::new(0),
        }
    }

    /// Gives a namespace to a container, if one is ready, and returns its `NetworkMode`. The container keeps it until
    /// [`give_back`](Self::give_back).
    pub(crate) async fn take(&self, tenant: &str, container: &ContainerName) -> Option<String> {
        self.asked.send_modify(|asked| *asked += 1);
        // The container that holds a namespace may have died unnoticed. In that case, try the next namespace.
        loop {
            let Some((number, process, records)) = self.choose(tenant, container) else {
                metrics::counter!(ASKED, "result" => "none").increment(1);
                return None;
            };
            // Delete the file that marks the namespace as empty. Then no other container gets the namespace until it is
            // returned clean, even if the worker crashes.
            let lives = blocking(move || record::erase(&records, number).is_ok() && process.lives()).await;
            self.count();
            let mut state = self.state.lock();
            let holder = state.holders.get_mut(&number)?;
            if lives {
                metrics::counter!(ASKED, "result" => "kept").increment(1);
                return Some(format!("container:{}", holder.id));
            }
            self.discard(holder, "dead");
        }
    }

    /// Waits until the total number of requests for a namespace exceeds the pool's configured size. Until then, filling
    /// the pool costs more than it saves.
    pub(crate) async fn until_wanted(&self) {
        let pooled = self.supervisors.duty().map_or(0, |duty| duty.namespaces);
        drop(self.asked.subscribe().wait_for(|asked| *asked > pooled).await);
    }

    /// Whether the pool has already searched the Engine for its containers. Before that, the pool has no namespaces.
    pub(crate) fn has_begun(&self) -> bool {
        self.state.lock().next > 0
    }

    /// Chooses a free namespace and marks it as used. Prefers a namespace that this tenant has used before, and
    /// otherwise takes one that was never used.
    fn choose(&self, tenant: &str, container: &ContainerName) -> Option<(u32, Process, PathBuf)> {
        let mut state = self.state.lock();
        let records = state.records.clone()?;
        let mut free: Vec<_> = state.holders.iter_mut().filter(|(_, holder)| holder.usage == Use::Free).collect();
        let of = |owner: Option<&str>| free.iter().position(|(_, holder)| holder.tenant.as_deref() == owner);
        let Some(chosen) = of(Some(tenant)).or_else(|| of(None)) else {
            // All free namespaces belong to other tenants. One of them is replaced by a new one.
            if let Some((_, holder)) = free.first_mut() {
                self.discard(holder, "tenant");
            }
            return None;
        };
        let (number, holder) = free.swap_remove(chosen);
        holder.usage = Use::By(container.to_string());
        holder.tenant = Some(tenant.to_owned());
        Some((*number, holder.process, records))
    }

    /// Whether this container uses a pooled namespace.
    pub(crate) fn is_used_by(&self, container: &ContainerName) -> bool {
        let used = Use::By(container.to_string());
        self.state.lock().holders.values().any(|holder| holder.usage == used)
    }

    /// Takes back the namespace of a removed container, if it had one. `in_order` means that the container was cleaned
    /// before its removal. Then nothing was running in it, and the files that it shares with the namespace's holder
    /// container, such as `/etc/hosts`, were restored.
    pub(crate) async fn give_back(&self, container: &ContainerName, in_order: bool) {
        let Some(returned) = self.take_back(container, in_order) else { return };
        let Returned { number, id, process, own, records, tenant } = returned;
        // A namespace that cannot be inspected is not assumed to be empty.
        let is_empty = |found: &Sockets| found.is_within(own);
        let empty = process.settled(is_empty).await.is_ok_and(|found| is_empty(&found));
        let recorded = empty && blocking(move || record::write(&records, number, &id, Some(&tenant))).await.is_ok();
        let mut state = self.state.lock();
        let Some(holder) = state.holders.get_mut(&number) else { return };
        if recorded {
            holder.usage = Use::Free;
            metrics::counter!(REUSED).increment(1);
        } else {
            self.discard(holder, if empty { "unknown" } else { "sockets" });
        }
        drop(state);
        self.count();
    }

    /// Marks a container's namespace as being checked for leftover sockets, and returns it. Returns `None` if the
    /// container had no pooled namespace, or if the namespace cannot be reused.
    fn take_back(&self, container: &ContainerName, in_order: bool) -> Option<Returned> {
        let used = Use::By(container.to_string());
        let mut state = self.state.lock();
        let records = state.records.clone();
        let (number, holder) = state.holders.iter_mut().find(|(_, holder)| holder.usage == used)?;
        match (records, holder.tenant.clone()) {
            (Some(records), Some(tenant)) if in_order => {
                holder.usage = Use::Checked;
                let id = holder.id.clone();
                let process = holder.process;
                let own = holder.own;
                Some(Returned { number: *number, id, process, own, records, tenant })
            }
            // Discard the namespace. Either its container was not cleaned, or the namespace was already in use when
            // this worker started, so that its earlier users are unknown.
            _ => {
                self.discard(holder, if in_order { "unknown" } else { "disorder" });
                None
            }
        }
    }

    /// Marks a namespace for removal. `because` is a label of the metric.
    pub(super) fn discard(&self, holder: &mut Holder, because: &'static str) {
        holder.usage = Use::Discarded(because);
        metrics::counter!(DISCARDED, "because" => because).increment(1);
        self.changed.notify_one();
    }

    /// Updates the metrics.
    pub(super) fn count(&self) {
        let state = self.state.lock();
        let free = state.holders.values().filter(|holder| holder.usage == Use::Free).count();
        let used = state.holders.values().filter(|holder| matches!(holder.usage, Use::By(_))).count();
        metrics::gauge!(POOLED, "state" => "free").set(free as f64);
        metrics::gauge!(POOLED, "state" => "used").set(used as f64);
    }
}
