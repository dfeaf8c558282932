//! The Engine's interface for service containers, such as a database, that run beside a step.

use longshore_protocol::features::{Probe, Service};

use super::{ContainerName, EngineError};

/// Manages the services of a step's container, each known by its name. Services need a supervisor. They are in that
/// container's network, and [`destroy`](super::Containers::destroy) removes them with the container, even if the worker
/// that started them has died.
pub trait Services {
    /// Starts a service from `service.image`, which the Engine must already have. Also returns `Ok` if the service was
    /// started before. The caller must check whether a privileged service is allowed. [`EngineError::CannotStart`]
    /// means that the service's command or its settings are wrong.
    fn start_service(
        &self,
        step: &ContainerName,
        service: &Service,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Checks once whether a service is ready, which takes a few seconds at most. Call this only before the step's
    /// command starts.
    fn probe_service(
        &self,
        step: &ContainerName,
        service: &str,
        probe: &Probe,
    ) -> impl Future<Output = Result<Probed, EngineError>> + Send;

    /// How a service ended, or `None` while it is running. Fails with [`EngineError::Gone`] if there is no service with
    /// that name.
    fn service_exit(
        &self,
        step: &ContainerName,
        service: &str,
    ) -> impl Future<Output = Result<Option<ServiceExit>, EngineError>> + Send;

    /// Kills a service, and returns the last `bytes_max` bytes of all that it has written to both streams. Secrets in
    /// the log are not masked.
    fn service_log(
        &self,
        step: &ContainerName,
        service: &str,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Vec<u8>, EngineError>> + Send;

    /// Kills and removes all services of a container, with their logs and volumes. `Ok` also if there are none.
    fn remove_services(&self, step: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;
}

/// The answer to a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probed {
    /// The service is ready.
    Ready,
    /// The service is not ready, or has ended. The text is a human-readable reason.
    NotReady(String),
}

/// How a service has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceExit {
    /// The service's exit code. `128 + n` can mean that signal n killed the service.
    pub code: u8,
    /// Whether the kernel's OOM killer ended one of the service's processes.
    pub oom_killed: bool,
}
