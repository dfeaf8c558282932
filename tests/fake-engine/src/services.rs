//! Implements [`Services`]. A fake service is a command with its own files. A service that has no command runs for
//! ever.
//!
//! There is no network. A service that runs answers at every port but [`CLOSED_PORT`].

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::{CommandSpec, ContainerName, EngineError, ExitStatus, Probed, Provided, ServiceExit, Services};
use longshore_protocol::features::{Probe, Service};
use parking_lot::Mutex;

use crate::engine::FakeEngine;
use crate::files::Files;
use crate::machine::run_to_end;
use crate::process::Process;
use crate::run::{EndOnDrop, Run};
use crate::state::EngineState;

/// A probe of this port always fails.
const CLOSED_PORT: u16 = 1;

#[derive(Debug)]
pub(crate) struct RunningService {
    process: Beside,
    files: Arc<Mutex<Files>>,
    env: Vec<(String, String)>,
}

/// A process whose output no worker reads. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Beside(pub(crate) Arc<Run>);

impl Drop for Beside {
    fn drop(&mut self) {
        self.0.kill.cancel();
    }
}

impl Beside {
    /// Waits for the process to end. Returns its exit code, and its output.
    pub(crate) async fn finish(self) -> (u8, String) {
        self.0.over().await;
        (self.exit().map_or(u8::MAX, |exit| exit.code), String::from_utf8_lossy(&self.0.output()).into_owned())
    }

    fn exit(&self) -> Option<ServiceExit> {
        let exit = self.0.exit()?;
        let code = match exit.status {
            ExitStatus::Code(code) => code,
            ExitStatus::Signal(signal) => 128 + signal,
        };
        Some(ServiceExit { code, oom_killed: exit.oom_killed })
    }
}

impl FakeEngine {
    pub(crate) fn run_beside(
        &self,
        state: &EngineState,
        argv: Vec<String>,
        env: Vec<(String, String)>,
        files: &Arc<Mutex<Files>>,
    ) -> Result<Beside, EngineError> {
        let attempt = String::new();
        let limit = Duration::MAX;
        let provided = Provided::default();
        let command = CommandSpec { attempt, argv, env, workdir: None, user: None, limit, lease: None, provided };
        let run = Run::new(String::new(), false, None, &[]);
        let process = Process::new(&command, false, Arc::clone(files), Arc::clone(&run), state.flags.subscribe())?;
        let ends = EndOnDrop(Arc::clone(&run));
        self.machine().spawn(async move {
            let ends = ends;
            run_to_end(&ends.0, process).await;
        });
        Ok(Beside(run))
    }
}

impl EngineState {
    fn service(&self, step: &ContainerName, service: &str) -> Result<&RunningService, EngineError> {
        let found = self.containers.get(step).and_then(|container| container.services.get(service));
        found.ok_or_else(|| EngineError::Gone { name: step.service(service) })
    }
}

impl Services for FakeEngine {
    async fn start_service(&self, step: &ContainerName, service: &Service) -> Result<(), EngineError> {
        let mut state = self.enter("start_service").await?;
        if state.supervised(step, "start_service")?.services.contains_key(&service.name) {
            return Ok(());
        }
        let no_image =
            || EngineError::NoImage { reference: service.image.clone(), reason: "it is not here".to_owned() };
        let files = state.images[state.id_of(&service.image).ok_or_else(no_image)?].files.clone();
        let files = Arc::new(Mutex::new(files));
        let env = service.env.clone().into_iter().collect::<Vec<_>>();
        let for_ever = ["await", "a flag that nobody raises"].map(str::to_owned).to_vec();
        let argv = if service.command.is_empty() { for_ever } else { service.command.clone() };
        let process = self.run_beside(&state, argv, env.clone(), &files)?;
        state.container(step)?.services.insert(service.name.clone(), RunningService { process, files, env });
        Ok(())
    }

    async fn probe_service(&self, step: &ContainerName, service: &str, probe: &Probe) -> Result<Probed, EngineError> {
        // Yield, so that a service that exits immediately has ended before this function continues.
        tokio::task::yield_now().await;
        let started = {
            let state = self.enter("probe_service").await?;
            let found = state.service(step, service)?;
            match probe {
                _ if found.process.exit().is_some() => return Ok(Probed::NotReady("it has ended".to_owned())),
                Probe::Port(CLOSED_PORT) | Probe::Http { port: CLOSED_PORT, .. } => {
                    return Ok(Probed::NotReady("Connection refused".to_owned()));
                }
                Probe::Port(_) | Probe::Http { .. } => return Ok(Probed::Ready),
                Probe::Command(argv) => self.run_beside(&state, argv.clone(), found.env.clone(), &found.files),
            }
        };
        Ok(match started {
            Ok(process) => match process.finish().await {
                (0, _) => Probed::Ready,
                (code, output) if output.is_empty() => Probed::NotReady(format!("exit code {code}")),
                (_, output) => Probed::NotReady(output.trim().to_owned()),
            },
            Err(error) => Probed::NotReady(error.to_string()),
        })
    }

    async fn service_exit(&self, step: &ContainerName, service: &str) -> Result<Option<ServiceExit>, EngineError> {
        Ok(self.enter("service_exit").await?.service(step, service)?.process.exit())
    }

    async fn service_log(&self, step: &ContainerName, service: &str, bytes_max: usize) -> Result<Vec<u8>, EngineError> {
        let run = Arc::clone(&self.enter("service_log").await?.service(step, service)?.process.0);
        run.kill.cancel();
        run.over().await;
        let mut log = run.output();
        Ok(log.split_off(log.len().saturating_sub(bytes_max)))
    }

    async fn remove_services(&self, step: &ContainerName) -> Result<(), EngineError> {
        if let Some(container) = self.enter("remove_services").await?.containers.get_mut(step) {
            container.services.clear();
        }
        Ok(())
    }
}
