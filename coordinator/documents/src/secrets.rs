//! Where secrets come from, and how they are stored (P29).

use std::collections::BTreeMap;

use longshore_protocol::secret::{PrivateKey, Sealed, SecretValue};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The key file must be at least as long as the key that is derived from it.
const KEY_BYTES_MIN: usize = 32;

/// Where a coordinator gets secrets from.
#[derive(Clone, Debug, Default)]
pub enum SecretSource {
    /// There are no secrets, so a step that needs one fails.
    #[default]
    None,
    /// Secrets are in the store, encrypted with this key.
    Stored(SecretsKey),
    /// Secrets are held in memory by name, and every tenant gets them. `longshore run` uses this.
    Given(BTreeMap<String, SecretValue>),
}

impl SecretSource {
    /// The encryption key, if secrets are kept in the store.
    pub fn key(&self) -> Option<&SecretsKey> {
        if let Self::Stored(key) = self { Some(key) } else { None }
    }
}

/// The key that encrypts stored secrets. All coordinators of a fleet must use the same key.
#[derive(Clone, Debug)]
pub struct SecretsKey {
    sealing: PrivateKey,
    /// The seed from which the webhook secrets of GitHub Apps are derived.
    webhook_seed: SecretValue,
}

impl SecretsKey {
    /// Derives the key from a key file. Surrounding white space is ignored, such as a line break that an editor adds.
    pub fn new(file: &[u8]) -> Result<Self, String> {
        let file = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file);
        // Trim only a text file. A binary key can begin or end with bytes that look like white space.
        let material = if file.is_ascii() { file.trim_ascii() } else { file };
        match material.len() {
            KEY_BYTES_MIN.. => Ok(Self {
                sealing: PrivateKey::derive(material),
                webhook_seed: derived("longshore seed of webhook secrets", material),
            }),
            bytes => Err(format!("the key has {bytes} bytes, but must have at least {KEY_BYTES_MIN}")),
        }
    }

    /// Encrypts a secret together with its tenant and name, so that a database row copied to another name is useless.
    pub fn seal(&self, tenant: &str, name: &str, value: &SecretValue) -> Sealed {
        self.sealing.public().seal(&(tenant, name, value)).expect("our own key is a key")
    }

    /// Decrypts a secret. Returns `None` if it was encrypted with another key, or for another tenant or name.
    pub fn open(&self, tenant: &str, name: &str, sealed: &Sealed) -> Option<SecretValue> {
        let (of, called, value): (String, String, SecretValue) = self.sealing.open(sealed)?;
        (of == tenant && called == name).then_some(value)
    }

    /// Encrypts one of the coordinator's own credentials together with the id of its document. The format differs from
    /// that of a tenant's secret, so no step can obtain the value.
    pub fn seal_own(&self, id: &str, value: &impl Serialize) -> Sealed {
        self.sealing.public().seal(&(id, value)).expect("our own key is a key")
    }

    /// Decrypts the result of [`seal_own`](Self::seal_own). Returns `None` for another key or id.
    pub fn open_own<T: DeserializeOwned>(&self, id: &str, sealed: &Sealed) -> Option<T> {
        self.sealing.open::<(String, T)>(sealed).filter(|(of, _)| of == id).map(|(_, value)| value)
    }

    /// The secret with which a Git host signs the webhook deliveries of an App. Many repositories share the App's
    /// single webhook, so the secret is derived instead of being stored with a repository.
    pub fn app_webhook_secret(&self, forge: &str) -> SecretValue {
        derived("longshore secret of an App's webhook", format!("{} {forge}", self.webhook_seed.0).as_bytes())
    }
}

fn derived(purpose: &str, material: &[u8]) -> SecretValue {
    SecretValue(blake3::Hash::from(blake3::derive_key(purpose, material)).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn a_secret_opens_only_under_its_key_tenant_and_name() {
        let key = SecretsKey::new(KEY.as_bytes()).unwrap();
        let value = SecretValue("hunter2".to_owned());
        let sealed = key.seal("ci", "TOKEN", &value);
        assert_eq!(key.open("other", "TOKEN", &sealed), None);
        assert_eq!(key.open("ci", "OTHER", &sealed), None);
        assert_eq!(SecretsKey::new(KEY.repeat(2).as_bytes()).unwrap().open("ci", "TOKEN", &sealed), None);
        let saved_on_windows = SecretsKey::new(format!("\u{feff}{KEY}\r\n").as_bytes()).unwrap();
        assert_eq!(saved_on_windows.open("ci", "TOKEN", &sealed), Some(value));
    }

    #[test]
    fn a_short_key_is_refused() {
        assert_eq!(SecretsKey::new(b"password\n").unwrap_err(), "the key has 8 bytes, but must have at least 32");
    }
}
