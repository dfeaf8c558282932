//! What a verifier of ID tokens reads. OpenID Connect Discovery and RFC 7517 fix the names of the fields.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where the issuer publishes its [`OpenIdConfiguration`].
pub const CONFIGURATION_PATH: &str = "/.well-known/openid-configuration";

/// Where the issuer publishes its [`JsonWebKeySet`].
pub const KEYS_PATH: &str = "/.well-known/jwks";

/// The only signature algorithm that every cloud accepts.
pub const ALGORITHM: &str = "RS256";

/// Describes the coordinator as an issuer of ID tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenIdConfiguration {
    /// The claim `iss` of every token.
    pub issuer: String,
    /// The address of the public keys.
    pub jwks_uri: String,
    /// Only `id_token`.
    pub response_types_supported: Vec<String>,
    /// Only `public`.
    pub subject_types_supported: Vec<String>,
    /// Only `RS256`.
    pub id_token_signing_alg_values_supported: Vec<String>,
    /// Only `openid`.
    pub scopes_supported: Vec<String>,
    /// The claims that a token can have.
    pub claims_supported: Vec<String>,
}

/// The public keys that verify ID tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JsonWebKeySet {
    /// The keys, oldest first.
    pub keys: Vec<JsonWebKey>,
}

/// A public RSA key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JsonWebKey {
    /// The id by which a token's header names the key.
    pub kid: String,
    /// Always `RSA`.
    pub kty: String,
    /// Always `RS256`.
    pub alg: String,
    /// Always `sig`.
    #[serde(rename = "use")]
    pub purpose: String,
    /// The modulus, in URL-safe base64.
    pub n: String,
    /// The exponent, in URL-safe base64.
    pub e: String,
}
