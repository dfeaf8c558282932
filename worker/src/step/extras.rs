//! Checks that this worker can give a step its [`Extras`](longshore_protocol::extras::Extras), and waits for its secrets.

use longshore_engine::{Engine, ExecMode, Secret, StepFile};
use longshore_protocol::InfraStage;
use longshore_protocol::extras::{Extras, SecretUse};

use super::task::{End, Task, in_time, unless_stopped};
use crate::state::context::Context;
use crate::state::secrets::Secrets;

/// Call before anything is created or taken, so that a step that cannot run leaves its parent's container alone.
pub(super) async fn prepare<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    let extras = &task.job.spec.extras;
    if extras.is_empty() {
        return Ok(());
    }
    let mode = context.retrying("exec_mode", || context.engine.exec_mode()).await.map_err(End::unprepared)?;
    if let (ExecMode::Direct { because }, Some(what)) = (&mode, needs_supervisor(extras)) {
        return Err(End::error(format!(
            "{what} need the supervisor, and worker {} cannot use it: {because}. Run `longshore doctor` on its host for \
             details, or give the step a `pool` of workers that can use it",
            context.id
        )));
    }
    if let Some(service) = extras.services.iter().find(|service| service.privileged && !context.config.allow_privileged)
    {
        return Err(End::error(format!(
            "the service `{}` is privileged, and worker {} was not started with `--allow-privileged`",
            service.name, context.id
        )));
    }
    task.values_path = extras.values.then(|| StepFile::Values.path(mode == ExecMode::Supervised));
    receive_secrets(task, InfraStage::Prepare).await
}

fn needs_supervisor(extras: &Extras) -> Option<&'static str> {
    let needs = [
        ("secrets", !extras.secrets.is_empty()),
        ("services", !extras.services.is_empty()),
        ("exclusive caches", extras.shape.caches.iter().any(|cache| cache.exclusive)),
    ];
    needs.into_iter().find_map(|(what, is_used)| is_used.then_some(what))
}

/// P29: waits for the coordinator's answer, unless the task has it. Heartbeats ask for it meanwhile, so a lost one comes again.
pub(super) async fn receive_secrets(task: &mut Task, stage: InfraStage) -> Result<(), End> {
    // They are received all at once.
    let (needs_none, has_them) = (task.job.spec.extras.secrets.is_empty(), !task.secrets.is_empty());
    if needs_none || has_them {
        return Ok(());
    }
    let mut secrets = task.attempt.secrets.subscribe();
    let answered = async { secrets.wait_for(|secrets| !secrets.is_wanted()).await.map(|secrets| secrets.clone()) };
    let mut stop = task.attempt.stop.clone();
    // After its command, an adopted attempt needs them to hand out anything, also if it is cancelled.
    let answered = match stage {
        InfraStage::Snapshot => in_time(&mut stop, answered).await,
        _ => unless_stopped(&mut stop, stage, answered).await,
    };
    let values = match answered? {
        Ok(Secrets::Answered(answer)) => answer.map_err(End::error)?,
        // Neither happens while the task runs: it holds a sender, and its attempt has not finished.
        Ok(Secrets::Unneeded | Secrets::Wanted) | Err(_) => {
            return Err(End::infra(stage, "the worker no longer waits for the step's secrets"));
        }
    };
    let secret = |SecretUse { name, file }: &SecretUse| {
        let value = values.get(name).ok_or_else(|| End::error(format!("there is no secret `{name}`")))?;
        Ok(Secret { name: name.clone(), value: value.0.clone(), file: file.clone() })
    };
    task.secrets = task.job.spec.extras.secrets.iter().map(secret).collect::<Result<_, End>>()?;
    Ok(())
}
