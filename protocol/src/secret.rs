//! Encrypts secrets on their way to a step (P29). They are *sealed* to a public key, which means encrypted with
//! libsodium's sealed box (X25519 and XSalsa20-Poly1305).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crypto_box::aead::OsRng;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The maximum size of a secret. A certificate chain with its key is a tenth of this size, and an environment variable
/// can hold twice this size.
pub const SECRET_BYTES_MAX: usize = 64 * 1024;

/// The value of a secret. It is not shown in logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Debug)]
#[serde(transparent)]
#[debug("***")]
pub struct SecretValue(pub String);

impl SecretValue {
    /// Checks that the value can be passed to a step.
    pub fn check(&self) -> Result<(), String> {
        match self.0.len() {
            0 => Err("the value is empty".to_owned()),
            bytes if bytes > SECRET_BYTES_MAX => Err(format!("the value has more than {SECRET_BYTES_MAX} bytes")),
            _ if self.0.contains('\0') => Err("the value has a NUL character; encode it with base64".to_owned()),
            _ => Ok(()),
        }
    }
}

/// Checks the name of a secret, which is also the name of an environment variable.
pub fn check_secret_name(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && name.len() <= 100;
    if is_valid {
        return Ok(());
    }
    // The error does not quote the name, because the user may have entered the secret's value by mistake.
    Err("the name of a secret has 1 to 100 letters, digits and `_`, and does not begin with a digit".to_owned())
}

/// The key that decrypts data that was encrypted with its [`PublicKey`].
#[derive(Clone, derive_more::Debug)]
#[debug("PrivateKey(***)")]
pub struct PrivateKey(crypto_box::SecretKey);

impl PrivateKey {
    /// A new key, which exists only in this process.
    pub fn random() -> Self {
        Self::derive(&[(); 6].map(|()| crate::process::random().to_le_bytes()).concat())
    }

    /// Derives a key from `material`, which must be hard to guess.
    pub fn derive(material: &[u8]) -> Self {
        Self(blake3::derive_key("longshore secrets 1", material).into())
    }

    /// The public key with which others seal data for this private key.
    pub fn public(&self) -> PublicKey {
        PublicKey(STANDARD.encode(self.0.public_key()))
    }

    /// Decrypts sealed data. Returns `None` if the data was sealed to another key, or has been modified.
    pub fn open<T: DeserializeOwned>(&self, sealed: &Sealed) -> Option<T> {
        serde_json::from_slice(&self.0.unseal(&STANDARD.decode(&sealed.0).ok()?).ok()?).ok()
    }
}

/// An X25519 key, in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct PublicKey(String);

impl PublicKey {
    /// The key in base64.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Encrypts `content` for this key. Returns `None` if the key is not valid.
    pub fn seal<T: Serialize>(&self, content: &T) -> Option<Sealed> {
        let key = crypto_box::PublicKey::from_slice(&STANDARD.decode(&self.0).ok()?).ok()?;
        Some(Sealed(STANDARD.encode(key.seal(&mut OsRng, &serde_json::to_vec(content).ok()?).ok()?)))
    }
}

/// JSON that only one [`PrivateKey`] can read, in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Sealed(pub String);

/// The coordinator's response to a worker that needs a step's secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SecretsAnswer {
    /// The values by their names, encrypted with the public key in the worker's `hello`.
    Sealed(Sealed),
    /// A message for the step's author that says why the step cannot get its secrets.
    Missing(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_key_opens_what_was_sealed_and_not_changed() {
        let key = PrivateKey::random();
        let value = SecretValue("hunter2".to_owned());
        let sealed = key.public().seal(&value).unwrap();
        assert_eq!(key.open(&sealed), Some(value.clone()));
        assert_ne!(key.public().seal(&value).unwrap(), sealed, "equal secrets must not look equal");
        assert_eq!(PrivateKey::random().open::<SecretValue>(&sealed), None);

        let mut bytes = STANDARD.decode(&sealed.0).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        assert_eq!(key.open::<SecretValue>(&Sealed(STANDARD.encode(bytes))), None);
        assert_eq!(PublicKey("short".to_owned()).seal(&value), None);
        assert_eq!(format!("{value:?}"), "***");
    }
}
