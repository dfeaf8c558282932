//! ID tokens (OpenID Connect), with which a step logs in to a cloud (`docs/internals/decisions/secrets.md`).
//!
//! The [`Claims`] say where an attempt comes from. The [`KeyRing`] has the keys and rotates them, and a [`JwtSigner`]
//! signs with one of them.

mod claims;
mod keys;
mod signer;

pub use self::claims::{Bearer, Claims};
pub use self::keys::{KeyRing, SigningKeys};
pub use self::signer::JwtSigner;
