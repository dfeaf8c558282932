//! Runs a step as a sandbox (P34), which serves API calls instead of running one command.

use std::sync::Arc;

use longshore_engine::{CommandSpec, Engine};
use longshore_protocol::InfraStage;
use longshore_protocol::features::Egress;
use longshore_protocol::job::StepSpec;
use longshore_protocol::process::watch;
use tokio_util::sync::CancellationToken;

use super::network;
use crate::egress::Server;
use crate::state::context::Context;
use crate::state::sandboxes::Served;
use crate::state::stop::{Stop, StopReason};
use crate::step::task::{End, Task};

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

/// Listens for the supervisor's connections, if the step is a sandbox.
pub(in crate::step) async fn open<E: Engine>(context: &Context<E>, task: &Task) -> Result<Option<Arc<Served>>, End> {
    if task.job.spec.features.sandbox.is_none() {
        return Ok(None);
    }
    let container = task.workspace.container().clone();
    let calls = Box::pin(context.engine.calls(&container)).await;
    let calls =
        calls.map_err(|error| End { may_still_run: true, ..End::infra(InfraStage::Exec, error.to_string()) })?;
    Ok(Some(Arc::new(Served {
        container,
        calls: calls.into(),
        reach: watch::Sender::new(None),
        has_network: task.job.spec.features.egress.is_some().into(),
        later_server: None.into(),
        ended: CancellationToken::new(),
    })))
}

/// Serves the sandbox's network with the coordinator's current rules, which may allow less than the job did. Until those
/// rules arrive, its connections wait. Returns when the worker stops and leaves the sandbox running.
pub(in crate::step) async fn attend<E: Engine>(
    context: &Context<E>,
    served: &Served,
    server: &mut Option<Box<Server>>,
    stop: Stop,
) {
    let mut reach = served.reach.subscribe();
    let serve = async {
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
    };
    let leaves = async {
        context.shutdown.leaving.cancelled().await;
        if stop.reason().is_some_and(|reason| reason != StopReason::Shutdown) {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        () = leaves => {}
        () = serve => {}
    }
}
