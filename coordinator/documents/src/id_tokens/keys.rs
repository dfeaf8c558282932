//! The keys that sign ID tokens, and their rotation.
//!
//! ```text
//! old key   ────────── signs ──────────┤ only verifies ┤ retired
//! new key          ├─ only published ──┼──────────── signs ────────────
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use longshore_core::journal::Millis;
use longshore_pipeline::ID_TOKEN_LIFETIME_MS_MAX;
use longshore_protocol::secret::{Sealed, SecretValue};
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use longshore_wire::id_tokens::{ALGORITHM, JsonWebKey, JsonWebKeySet};
use rsa::pkcs8::{EncodePrivateKey as _, LineEnding};
use rsa::traits::PublicKeyParts as _;
use serde::{Deserialize, Serialize};

use super::JwtSigner;
use crate::random;
use crate::secrets::SecretsKey;

const DAY_MS: Millis = 24 * 60 * 60 * 1000;

/// How long a key signs before it gets a successor.
const SIGNS_MS: Millis = 30 * DAY_MS;

/// How long a key is published before it signs. Some verifiers cache the keys for a day.
const NOTICE_MS: Millis = DAY_MS;

/// The size that GitHub's and GitLab's keys have, and that every verifier therefore accepts.
const KEY_BITS: usize = 2048;

/// The encrypted [`KeyRing`], which is a single document.
pub struct SigningKeys;

impl Collection for SigningKeys {
    const KIND: Kind = Kind::SigningKeys;
    type Value = Sealed;
    type Key<'a> = ();

    fn id((): ()) -> String {
        "current".to_owned()
    }
}

/// The keys, oldest first. The public halves are encrypted too, so that write access to the database is not enough to
/// have a key published.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyRing(Vec<Key>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Key {
    public: JsonWebKey,
    /// The private key, in PEM format.
    private: SecretValue,
    signs_from_ms: Millis,
}

impl KeyRing {
    /// Decrypts the stored keys. The ring is empty if there are none, or if another key has encrypted them.
    pub fn open(stored: Option<&Sealed>, key: &SecretsKey) -> Self {
        stored.and_then(|sealed| key.open_own(Kind::SigningKeys.word(), sealed)).unwrap_or_default()
    }

    /// The change that stores these keys.
    pub fn save(&self, key: &SecretsKey) -> DocumentChanges {
        SigningKeys::put((), &key.seal_own(Kind::SigningKeys.word(), self), None)
    }

    /// Whether there is no key yet.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a new key is due.
    pub fn needs_rotation(&self, now: Millis) -> bool {
        self.0.last().is_none_or(|newest| newest.signs_from_ms + SIGNS_MS <= now)
    }

    /// Adds a key, and drops the retired ones. The first key signs at once. This blocks for up to a few seconds.
    #[must_use]
    pub fn rotated(&self, now: Millis) -> Self {
        let signs_from_ms = if self.is_empty() { now } else { now + NOTICE_MS };
        Self(self.unretired(now).iter().cloned().chain([Key::generate(signs_from_ms)]).collect())
    }

    /// The keys that verifiers are to accept.
    pub fn published(&self, now: Millis) -> JsonWebKeySet {
        JsonWebKeySet { keys: self.unretired(now).iter().map(|key| key.public.clone()).collect() }
    }

    /// Signs the tokens that are issued at this time. `None` if the ring is empty.
    pub fn signer(&self, issued_at: Millis) -> Option<JwtSigner> {
        let key = self.0.get(self.signing_at(issued_at))?;
        JwtSigner::new(&key.private, Some(key.public.kid.clone()))
    }

    /// A key is retired once the last token that it can have signed has expired.
    fn unretired(&self, now: Millis) -> &[Key] {
        &self.0[self.signing_at(now.saturating_sub(ID_TOKEN_LIFETIME_MS_MAX))..]
    }

    fn signing_at(&self, time: Millis) -> usize {
        self.0.iter().rposition(|key| key.signs_from_ms <= time).unwrap_or(0)
    }
}

impl Key {
    fn generate(signs_from_ms: Millis) -> Self {
        let key = rsa::PrivateKey::new(&mut getrandom::SysRng, KEY_BITS).expect("Linux has random numbers");
        let pem = key.to_pkcs8_pem(LineEnding::LF).expect("a key of two primes can be encoded");
        let public = JsonWebKey {
            kid: random::hex::<16>(),
            kty: "RSA".to_owned(),
            alg: ALGORITHM.to_owned(),
            purpose: "sig".to_owned(),
            n: BASE64.encode(key.n_bytes()),
            e: BASE64.encode(key.e_bytes()),
        };
        Self { public, private: SecretValue(pem.to_string()), signs_from_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signing(ring: &KeyRing, time: Millis) -> String {
        let token = ring.signer(time).unwrap().sign(&"claims").unwrap().0;
        let header = BASE64.decode(token.split('.').next().unwrap()).unwrap();
        serde_json::from_slice::<serde_json::Value>(&header).unwrap()["kid"].as_str().unwrap().to_owned()
    }

    fn published(ring: &KeyRing, time: Millis) -> Vec<String> {
        ring.published(time).keys.into_iter().map(|key| key.kid).collect()
    }

    #[test]
    fn a_key_is_published_before_it_signs_and_until_its_last_token_has_expired() {
        let began = 100 * DAY_MS;
        assert!(KeyRing::default().needs_rotation(began) && KeyRing::default().signer(began).is_none());
        let ring = KeyRing::default().rotated(began);
        let old = signing(&ring, began);
        let due = began + SIGNS_MS;
        assert!(!ring.needs_rotation(due - 1) && ring.needs_rotation(due));

        let ring = ring.rotated(due);
        let change = due + NOTICE_MS;
        let new = signing(&ring, change);
        assert!(!ring.needs_rotation(due) && signing(&ring, change - 1) == old && new != old);
        for time in [due, change + ID_TOKEN_LIFETIME_MS_MAX - 1] {
            assert_eq!(published(&ring, time), [old.clone(), new.clone()]);
        }
        assert_eq!(published(&ring, change + ID_TOKEN_LIFETIME_MS_MAX), [new]);
        assert_eq!(ring.rotated(change + SIGNS_MS).0.len(), 2);
    }

    #[test]
    fn the_keys_are_stored_encrypted() {
        let [key, other] = b"kx".map(|byte| SecretsKey::new(&[byte; 32]).unwrap());
        let ring = KeyRing::default().rotated(0);
        let json = ring.save(&key).into_values().next().unwrap().unwrap().json;
        assert!(!json.contains("PRIVATE") && !json.contains(&signing(&ring, 0)));
        let sealed = serde_json::from_str(&json).unwrap();
        assert_eq!(KeyRing::open(Some(&sealed), &key).published(0), ring.published(0));
        assert_eq!(KeyRing::open(Some(&sealed), &other).published(0).keys, []);
    }
}
