//! When a container's bind mounts are synchronised.

use std::sync::{Arc, Weak};

use futures_util::future::join_all;

use super::bind::Bind;
use crate::container::Container;
use crate::error::Result;
use crate::fleet::Awake;
use crate::process::KILL;

impl Container {
    /// Like an Engine, this looks up the sources anew at each start.
    pub(crate) async fn mount(self: &Arc<Self>, sandbox: &Awake) -> Result<()> {
        if self.mounts.binds.is_empty() {
            return Ok(());
        }
        for bind in &self.mounts.binds {
            bind.reopen(&self.mounts.sources)?;
        }
        {
            let mut users = self.mounts.sources.users.lock();
            users.retain(|user| user.strong_count() > 0 && user.as_ptr() != Arc::as_ptr(self));
            users.push(Arc::downgrade(self));
        }
        self.refresh_mounts(sandbox).await
    }

    /// Lets the container see what the client and other containers have written.
    pub(crate) async fn refresh_mounts(&self, sandbox: &Awake) -> Result<()> {
        // Another container's failure is reported when that container is next used.
        join_all(self.other_writers().into_iter().map(|(bind, sandbox)| bind.synchronise(sandbox))).await;
        for bind in &self.mounts.binds {
            Arc::clone(bind).synchronise(sandbox.clone()).await?;
        }
        Ok(())
    }

    /// Lets the client see what the container has written.
    pub(crate) async fn write_back(&self, sandbox: &Awake) -> Result<()> {
        for bind in self.writable_binds() {
            Arc::clone(bind).synchronise(sandbox.clone()).await?;
        }
        Ok(())
    }

    /// Call this before a removal. A container writes back when its program ends.
    pub(crate) async fn unmount(&self) {
        if self.writable_binds().next().is_some()
            && self.program().is_ok()
            && let Err(error) = self.signal(KILL).await
        {
            self.lose(&error);
        }
    }

    fn writable_binds(&self) -> impl Iterator<Item = &Arc<Bind>> {
        self.mounts.binds.iter().filter(|bind| !bind.is_read_only)
    }

    /// The mounts through which a running container can write to this container's sources.
    fn other_writers(&self) -> Vec<(Arc<Bind>, Awake)> {
        let users: Vec<_> = self.mounts.sources.users.lock().iter().filter_map(Weak::upgrade).collect();
        let is_shared = |other: &Arc<Bind>| {
            self.mounts.binds.iter().any(|own| !Arc::ptr_eq(own, other) && own.shares_files_with(other))
        };
        let mut writers = Vec::new();
        for user in users {
            for bind in user.writable_binds().filter(|bind| is_shared(bind)) {
                writers.extend(user.program().ok().map(|program| (Arc::clone(bind), program.sandbox)));
            }
        }
        writers
    }
}
