//! The containers that run beside a step.

use std::future::Future;

use longshore_protocol::features::{Probe, Service};

use super::{ContainerName, EngineError};

/// Supervised: the services of a step's container, each known by its name. They are in that container's network, and
/// [`destroy`](super::Containers::destroy) removes them with it, also those of a worker that has died.
pub trait Services {
    /// Starts a service from `service.image`, which must be here. `Ok` also if it was started before. The caller decides
    /// whether it may be privileged. [`EngineError::CannotStart`]: its command or its settings are wrong.
    fn start_service(
        &self,
        step: &ContainerName,
        service: &Service,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Asks once whether a service is ready. That takes some seconds at most. Only before the step's command starts.
    fn probe_service(
        &self,
        step: &ContainerName,
        service: &str,
        probe: &Probe,
    ) -> impl Future<Output = Result<Probed, EngineError>> + Send;

    /// How a service has ended; `None` while it runs. [`EngineError::Gone`]: there is none of that name.
    fn service_exit(
        &self,
        step: &ContainerName,
        service: &str,
    ) -> impl Future<Output = Result<Option<ServiceExit>, EngineError>> + Send;

    /// Kills a service, and returns the last `bytes_max` bytes of all that it has written to both streams. Nothing is
    /// masked.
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
    /// It is not, or it has ended. The text is for people.
    NotReady(String),
}

/// How a service has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceExit {
    /// Its exit code; `128 + n` may be signal n.
    pub code: u8,
    /// Whether the kernel's OOM killer ended one of its processes.
    pub oom_killed: bool,
}
