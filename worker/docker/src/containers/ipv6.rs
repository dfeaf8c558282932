//! Finds out whether the Engine's kernel has IPv6.
//!
//! Version 20.10 of the Engine removes `::1` from a container's loopback. A sysctl restores it, but a container with a
//! sysctl that its kernel does not have cannot start.

use std::sync::atomic::{AtomicBool, Ordering};

use bollard::models::ContainerCreateBody;
use longshore_engine::EngineError;
use longshore_protocol::WorkerId;
use longshore_protocol::job::{Network, Resources};

use super::{create, stop};
use crate::api::Api;
use crate::images::{EMPTY_IMAGE, ensure_empty_image};

/// The path that appears in a runtime's error message if it cannot set the IPv6 sysctl.
const SYSCTLS: &str = "/proc/sys/net/ipv6";

/// A program that no image has.
const NO_PROGRAM: &str = "/longshore-no-program";

/// Remembers whether the Engine's kernel supports IPv6.
#[derive(Default)]
pub(crate) struct Ipv6 {
    /// Whether the kernel has IPv6. It is false until a worker has started and found out.
    there: AtomicBool,
    /// Whether the worker has stopped, after which no container is created to test for IPv6. The lock is held while
    /// such a test container exists.
    ended: tokio::sync::Mutex<bool>,
}

impl Ipv6 {
    pub(crate) fn is_there(&self) -> bool {
        self.there.load(Ordering::Relaxed)
    }

    /// Notes whether the kernel has IPv6.
    pub(crate) fn set(&self, there: bool) {
        self.there.store(there, Ordering::Relaxed);
    }

    /// Waits until the container that tests for IPv6 has been removed, and prevents further tests.
    pub(crate) async fn end(&self) {
        *self.ended.lock().await = true;
    }

    /// Detects IPv6 by starting a container that has an IPv6 sysctl and a nonexistent program. The runtime sets sysctls
    /// before it looks for the program, so the error names the sysctl only if IPv6 is missing. A worker that uses
    /// supervisors skips this test, and learns the answer when it starts its first container.
    pub(crate) async fn find(&self, api: &Api, worker: &WorkerId) -> Result<(), EngineError> {
        let ended = self.ended.lock().await;
        if *ended {
            return Ok(());
        }
        let name = format!("longshore.{worker}.ipv6");
        // Remove any old test container first. An earlier process of this worker may have been killed during this test,
        // and left the container behind.
        stop::remove(api, &name).await?;
        ensure_empty_image(api).await?;
        let body = ContainerCreateBody {
            image: Some(EMPTY_IMAGE.to_owned()),
            entrypoint: Some(vec![NO_PROGRAM.to_owned()]),
            host_config: Some(create::host_config(&Resources::default())),
            ..Default::default()
        };
        create(api, &name, create::own_network(body, Network::None, true)).await?;
        let started = super::start::start(api, &name).await;
        stop::remove(api, &name).await?;
        match started {
            Err(EngineError::Refused { reason, .. }) => {
                self.set(reason.contains(NO_PROGRAM));
                Ok(())
            }
            started => started,
        }
    }

    /// If a container failed to start because the kernel has no IPv6, records that fact and removes the IPv6 sysctl
    /// from `body`. Returns whether it did so, in which case the start is worth retrying.
    pub(crate) fn give_up(&self, error: &EngineError, body: &mut ContainerCreateBody) -> bool {
        let sysctls = body.host_config.as_mut().and_then(|host| host.sysctls.as_mut());
        let may_start = is_missing(error) && sysctls.is_some_and(|all| all.remove(create::LOOPBACK_SYSCTL).is_some());
        if may_start {
            self.set(false);
        }
        may_start
    }
}

/// Whether a container did not start because the kernel has no IPv6.
fn is_missing(error: &EngineError) -> bool {
    matches!(error, EngineError::Refused { reason, .. } if reason.contains(SYSCTLS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_without_ipv6_differs_from_a_missing_program() {
        // The error message of Docker 20.10.
        let said = |reason: &str| {
            let runc = "failed to create shim task: OCI runtime create failed: runc create failed: unable to start \
                        container process: ";
            is_missing(&EngineError::Refused { operation: "start", status: 400, reason: format!("{runc}{reason}") })
        };
        assert!(said(
            "error during container init: open /proc/sys/net/ipv6/conf/lo/disable_ipv6: no such file or directory: \
             unknown"
        ));
        assert!(!said(
            "exec: \"/longshore-no-program\": stat /longshore-no-program: no such file or directory: unknown"
        ));
    }
}
