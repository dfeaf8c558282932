//! Who may have secrets (P29): the owner of an attempt that has not ended, and only those that its step names.

use longshore_protocol::event::AttemptId;

use super::{Core, Decision, Sender};
use crate::journal::SecretsWanted;
use crate::state::Ownership;

impl Core {
    pub(super) fn grant_secrets(&self, sender: Sender, claim: &AttemptId, out: &mut Decision) {
        let Ownership::Owner(attempt) = self.state.ownership(sender.worker, claim) else { return };
        let run = &self.state.runs[&attempt.run];
        let secrets = &run.planned(attempt.step).spec.features.secrets;
        if let Some(key) = self.state.workers[sender.worker].hello.key.as_ref().filter(|_| !secrets.is_empty()) {
            out.secrets.push(SecretsWanted {
                worker: sender.worker.clone(),
                incarnation: sender.incarnation,
                key: key.clone(),
                claim: claim.clone(),
                tenant: run.tenant.to_string(),
                names: secrets.iter().map(|secret| secret.name.clone()).collect(),
            });
        }
    }
}
