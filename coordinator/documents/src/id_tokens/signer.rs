//! Signs JSON Web Tokens with RS256, using the library that we already have for TLS.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use longshore_protocol::secret::SecretValue;
use longshore_wire::id_tokens::ALGORITHM;
use serde::Serialize;
use serde_json::json;
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::crypto::ring::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::sign::Signer;

/// A private RSA key. Equal claims get equal tokens, because RS256 draws no random numbers.
pub struct JwtSigner {
    signer: Box<dyn Signer>,
    key_id: Option<String>,
}

impl JwtSigner {
    /// Returns `None` unless `pem` is a private RSA key. `key_id` goes into the header of each token.
    pub fn new(pem: &SecretValue, key_id: Option<String>) -> Option<Self> {
        let key = any_supported_type(&PrivateKeyDer::from_pem_slice(pem.0.as_bytes()).ok()?).ok()?;
        Some(Self { signer: key.choose_scheme(&[SignatureScheme::RSA_PKCS1_SHA256])?, key_id })
    }

    /// Makes a token with these claims.
    pub fn sign(&self, claims: &impl Serialize) -> Result<SecretValue, String> {
        let mut header = json!({ "alg": ALGORITHM, "typ": "JWT" });
        if let Some(id) = &self.key_id {
            header["kid"] = json!(id);
        }
        let signed = [header, json!(claims)].map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = self.signer.sign(signed.as_bytes()).map_err(|error| error.to_string())?;
        Ok(SecretValue(format!("{signed}.{}", BASE64.encode(signature))))
    }
}
