//! Handles a step's secrets. The worker receives them before it touches the step's container, and masks them in the
//! step's outputs.

use longshore_engine::Secret;
use longshore_protocol::InfraStage;
use longshore_protocol::features::SecretUse;
use longshore_supervisor::mask::Masker;

use crate::state::secrets::Secrets;
use crate::step::task::{End, Task, in_time, unless_stopped};

/// P29: waits for the secrets from the coordinator, unless the task already has them. Heartbeats keep asking in the
/// meantime, so a lost response is sent again.
pub(super) async fn receive(task: &mut Task, stage: InfraStage) -> Result<(), End> {
    // Having any secret means having all of them, because a step's secrets arrive together.
    let needs_none = task.job.spec.features.secrets.is_empty();
    let has_them = !task.secrets.is_empty();
    if needs_none || has_them {
        return Ok(());
    }
    let mut secrets = task.attempt.secrets.subscribe();
    let answered = async { secrets.wait_for(|secrets| !secrets.is_wanted()).await.map(|secrets| secrets.clone()) };
    let mut stop = task.attempt.stop.clone();
    // When the secrets are needed to collect outputs after a restart of the worker, keep waiting for them even if the
    // attempt was cancelled.
    let answered = match stage {
        InfraStage::Snapshot => in_time(&mut stop, answered).await,
        _ => unless_stopped(&mut stop, stage, answered).await,
    };
    let values = match answered? {
        Ok(Secrets::Answered(answer)) => answer.map_err(End::error)?,
        // These cases cannot occur while the task runs, because the task keeps the channel open and its attempt has not
        // finished.
        Ok(Secrets::Unneeded | Secrets::Wanted) | Err(_) => {
            return Err(End::infra(stage, "the worker no longer waits for the step's secrets").outside());
        }
    };
    let secret = |used @ SecretUse { name, file, .. }: &SecretUse| {
        let value = values.get(name).ok_or_else(|| End::error(format!("there is no secret `{name}`")))?;
        Ok(Secret { name: used.variable().to_owned(), value: value.0.clone(), file: file.clone() })
    };
    task.secrets = task.job.spec.features.secrets.iter().map(secret).collect::<Result<_, End>>()?;
    Ok(())
}

impl Task {
    /// Returns a masker that hides the task's secrets, including their encoded variants.
    pub(crate) fn masker(&self) -> Masker {
        Masker::new(self.secrets.iter().map(|secret| secret.value.as_str()))
    }

    /// Masks the task's secrets in data that did not go through the supervisor.
    pub(crate) fn mask(&self, bytes: &[u8]) -> Vec<u8> {
        if self.secrets.is_empty() {
            return bytes.to_vec();
        }
        let mut masker = self.masker();
        [masker.push(bytes), masker.finish()].concat()
    }

    /// Like [`mask`](Self::mask), for text.
    pub(crate) fn mask_text(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.mask(text.as_bytes())).into_owned()
    }
}
