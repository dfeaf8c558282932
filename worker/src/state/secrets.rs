//! The secrets of this worker's attempts (P29). The secrets and their decryption key are kept only in memory, so a
//! restarted worker asks for the secrets again.

use std::collections::BTreeMap;

use longshore_protocol::job::Job;
use longshore_protocol::secret::{PrivateKey, PublicKey, SecretValue, SecretsAnswer};

/// The values of secrets by their names.
pub(crate) type SecretValues = BTreeMap<String, SecretValue>;

/// Whether an attempt has received its secrets.
#[derive(Clone, Debug, Default)]
pub(crate) enum Secrets {
    /// The attempt needs no secrets.
    #[default]
    Unneeded,
    /// The secrets have not arrived yet, and heartbeats are asking for them.
    Wanted,
    /// The values, or why there are none.
    Answered(Result<SecretValues, String>),
}

impl Secrets {
    /// A job's initial state, before the coordinator has responded.
    pub(super) fn of(job: &Job) -> Self {
        if job.spec.features.secrets.is_empty() { Self::Unneeded } else { Self::Wanted }
    }

    pub(crate) fn is_wanted(&self) -> bool {
        matches!(self, Self::Wanted)
    }
}

/// The key pair for receiving encrypted secrets. Each start of the worker has a new pair.
pub(crate) struct KeyPair {
    pub(super) private: PrivateKey,
    pub(crate) public: PublicKey,
}

impl KeyPair {
    pub(super) fn random() -> Self {
        let private = PrivateKey::random();
        Self { public: private.public(), private }
    }

    /// Decrypts the coordinator's response with a step's secrets. Returns `None` if it was encrypted for another key.
    pub(crate) fn open(&self, answer: SecretsAnswer) -> Option<Result<SecretValues, String>> {
        match answer {
            SecretsAnswer::Sealed(sealed) => self.private.open(&sealed).map(Ok),
            SecretsAnswer::Missing(reason) => Some(Err(reason)),
        }
    }
}
