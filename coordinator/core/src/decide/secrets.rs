//! Controls access to secrets (P29) and blobs (P33). Only the worker that is running an attempt gets them, and it gets
//! only those that the step names.

use longshore_protocol::control::Control;
use longshore_protocol::event::AttemptId;
use longshore_protocol::secret::PublicKey;
use longshore_protocol::{BlobHash, WorkerId};

use super::control::control_of;
use super::dispatch::spec_of;
use super::{Core, Decision, Sender};
use crate::journal::SecretsWanted;
use crate::state::{AttemptKey, Ownership};

/// What a worker asks to be allowed (P33).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkerAccess {
    /// Something that the caller checks by itself, such as a blob for a debug session.
    Other,
    /// To read a blob.
    Read(BlobHash),
    /// To upload outputs of this tenant by signed addresses, or with `None` a layer (P38).
    Upload(Option<String>),
}

impl Core {
    /// Whether a worker is alive, its current process has this public key, and its work needs this access.
    pub fn allows(&self, worker: &WorkerId, key: &PublicKey, access: &WorkerAccess) -> bool {
        self.state.workers.get(worker).is_some_and(|worker| worker.alive && worker.hello.key.as_ref() == Some(key))
            && self.needs_access(worker, access)
    }

    /// Whether one of a worker's attempts or transfers needs this access.
    pub fn needs_access(&self, worker: &WorkerId, access: &WorkerAccess) -> bool {
        match access {
            WorkerAccess::Other => true,
            WorkerAccess::Read(blob) => self.needs_blob(worker, blob),
            WorkerAccess::Upload(Some(tenant)) => {
                let mut owned = self.state.workers.get(worker).into_iter().flat_map(|worker| worker.owned.keys());
                owned.any(|key| *self.state.runs[&key.run].tenant == **tenant)
            }
            WorkerAccess::Upload(None) => {
                self.fleet.transfers.orders_of(worker).any(|(_, order)| matches!(order, Control::Push(_)))
            }
        }
    }

    /// Whether a worker needs a blob, either for one of its attempts or for a snapshot that it was told to fetch.
    fn needs_blob(&self, worker: &WorkerId, blob: &BlobHash) -> bool {
        let mut owned = self.state.workers.get(worker).into_iter().flat_map(|worker| worker.owned.keys());
        let of_attempt = |key: &AttemptKey| {
            let run = &self.state.runs[&key.run];
            spec_of(run, key.step).is_ok_and(|spec| spec.blobs().any(|it| it == blob))
                || control_of(run, key.step).is_some_and(|control| control.blobs().any(|it| it == blob))
        };
        let of_order =
            |(_, order): (_, &Control)| matches!(order, Control::Fetch(it) if it.from.blobs().contains(blob));
        owned.any(of_attempt) || self.fleet.transfers.orders_of(worker).any(of_order)
    }

    pub(super) fn grant_secrets(&self, sender: Sender, claim: &AttemptId, out: &mut Decision) {
        let Ownership::Owner(attempt) = self.state.ownership(sender.worker, claim) else { return };
        let run = &self.state.runs[&attempt.run];
        if !run.planned(attempt.step).spec.features.secrets.is_empty()
            && let Some(key) = &self.state.workers[sender.worker].hello.key
            && let Some(accepted_at) = self.state.attempt(attempt).accepted_at
            && let Ok(spec) = spec_of(run, attempt.step)
        {
            out.secrets.push(SecretsWanted {
                worker: sender.worker.clone(),
                incarnation: sender.incarnation,
                key: key.clone(),
                claim: claim.clone(),
                tenant: run.tenant.to_string(),
                accepted_at,
                step: run.planned(attempt.step).name.clone(),
                spec: Box::new(spec),
            });
        }
    }
}
