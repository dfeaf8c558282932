//! Runs a step as a sandbox (P34), which serves API calls instead of running one command.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use longshore_engine::{CommandSpec, ContainerName, Engine, EngineError, Exit, ExitStatus, Running};
use longshore_protocol::InfraStage;
use longshore_protocol::features::{Egress, Member};
use longshore_protocol::job::StepSpec;
use longshore_protocol::process::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{members, network};
use crate::egress::Server;
use crate::state::context::Context;
use crate::state::sandboxes::Served;
use crate::state::stop::{Stop, StopReason};
use crate::step::task::{End, Task};

/// When a service has timed out, the main container has this long to report the sandbox's timeout.
const TIMEOUT_LAG: Duration = Duration::from_secs(30);

/// A sandbox whose supervisors can connect to the worker.
pub(in crate::step) struct OpenSandbox {
    pub(in crate::step) served: Arc<Served>,
    services: Vec<OpenService>,
}

struct OpenService {
    name: String,
    served: Arc<Served>,
    server: Option<Box<Server>>,
    running: Running,
}

/// Turns the command into a sandbox, if the step is one. A sandbox gets none of a step's environment variables, because
/// even `CI` alone changes the behaviour of many tools.
pub(super) fn give(mut command: CommandSpec, spec: &StepSpec) -> CommandSpec {
    if spec.features.sandbox.is_some() {
        command.env.clear();
        command.provided.sandbox = true;
        command.provided.summary = false;
    }
    command
}

/// Listens for the connections of the supervisors, if the step is a sandbox.
pub(in crate::step) async fn open<E: Engine>(context: &Context<E>, task: &Task) -> Result<Option<OpenSandbox>, End> {
    let features = &task.job.spec.features;
    if features.sandbox.is_none() {
        return Ok(None);
    }
    let open = async {
        let mut served = listen(context, task, task.workspace.container().clone(), features.members().first()).await?;
        let mut services = Vec::new();
        for member in features.members().iter().skip(1) {
            services.push(open_service(context, task, member).await?);
        }
        served.services = services.iter().map(|it| (it.name.clone(), Arc::clone(&it.served))).collect();
        Ok(Some(OpenSandbox { served: Arc::new(served), services }))
    };
    let failed = |error: EngineError| End { may_still_run: true, ..End::infra(InfraStage::Exec, error.to_string()) };
    Box::pin(open).await.map_err(failed)
}

async fn open_service<E: Engine>(
    context: &Context<E>,
    task: &Task,
    member: &Member,
) -> Result<OpenService, EngineError> {
    let container = task.workspace.container().member(&member.name);
    let running = members::start(context, task, member).await?;
    let server = match task.job.spec.features.egress.clone().filter(|_| !member.is_offline) {
        Some(wanted) => Some(Server::open(&context.engine, &container, wanted, &context.config).await?),
        None => None,
    };
    if let Some(why) = server.as_ref().and_then(|server| server.why_unrouted()) {
        return Err(EngineError::CannotStart {
            reason: format!("a service has no network here, because {why}"),
            exit: None,
        });
    }
    let served = Arc::new(listen(context, task, container, Some(member)).await?);
    Ok(OpenService { name: member.name.clone(), served, server, running })
}

async fn listen<E: Engine>(
    context: &Context<E>,
    task: &Task,
    container: ContainerName,
    member: Option<&Member>,
) -> Result<Served, EngineError> {
    Ok(Served {
        calls: context.engine.calls(&container).await?.into(),
        container,
        reach: watch::Sender::new(None),
        lacks_network: (task.job.spec.features.egress.is_none() && member.is_none_or(|it| !it.is_offline)).into(),
        later_server: None.into(),
        ended: CancellationToken::new(),
        services: BTreeMap::new(),
    })
}

impl OpenSandbox {
    /// Serves the networks of all containers. Returns how the sandbox ends if it loses a service, and `None` when the
    /// worker stops and leaves the sandbox running.
    pub(in crate::step) async fn attend<E: Engine>(
        &mut self,
        context: &Context<E>,
        server: &mut Option<Box<Server>>,
        stop: Stop,
    ) -> Option<End> {
        let leaves = async {
            context.shutdown.leaving.cancelled().await;
            if stop.reason().is_some_and(|reason| reason != StopReason::Shutdown) {
                pending::<()>().await;
            }
        };
        let mut services: FuturesUnordered<_> = self.services.iter_mut().map(OpenService::attend).collect();
        tokio::select! {
            biased;
            () = leaves => None,
            Some(end) = services.next() => Some(End { may_still_run: true, ..end }),
            never = serve_network(&self.served, server) => never,
        }
    }

    /// Records which hosts the services have reached.
    pub(in crate::step) async fn close(self, task: &mut Task) {
        for service in self.services {
            if let Some(server) = service.server {
                network::close(server, task, false).await;
            }
        }
    }
}

impl OpenService {
    /// Returns when the service's container is lost. The end of its program does not matter here.
    async fn attend(&mut self) -> End {
        let name = &self.name;
        let exit = tokio::select! {
            biased;
            exit = &mut self.running.exit => exit,
            never = serve_network(&self.served, &mut self.server) => never,
        };
        match exit {
            Ok(Ok(Exit { status: ExitStatus::Code(0), .. })) => sleep(TIMEOUT_LAG).await,
            Ok(Ok(exit)) if exit.hit.disk => {
                return End::error(format!("the service `{name}` wrote more than its `disk`"));
            }
            _ => {}
        }
        End::infra(InfraStage::Exec, format!("the container of the service `{name}` has ended"))
    }
}

/// Serves a container's network with the coordinator's current rules, which may allow less than the job did. Until
/// those rules arrive, its connections wait.
async fn serve_network(served: &Served, server: &mut Option<Box<Server>>) -> ! {
    let mut reach = served.reach.subscribe();
    loop {
        let rules = reach.borrow_and_update().clone();
        if let Some(later) = served.later_server.lock().take() {
            *server = Some(later);
        }
        let server = server.as_deref_mut().zip(rules).map(|(server, rules)| {
            server.allow(rules.egress.unwrap_or(Egress::Allow(Vec::new())));
            server
        });
        tokio::select! {
            biased;
            _ = reach.changed() => {}
            never = network::serve(server) => never,
        }
    }
}
