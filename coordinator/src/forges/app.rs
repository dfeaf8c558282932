//! A GitHub App signs a short token of its own, and gets for that one of its installation.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use longshore_protocol::process::wall_ms;
use longshore_protocol::secret::SecretValue;
use parking_lot::Mutex;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::crypto::ring::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::sign::Signer;

use super::client::{Client, ForgeError};

/// An installation's token holds for an hour. A fetch that begins with it has time to log in.
const TOKEN_USE: Duration = Duration::from_mins(45);

pub(super) struct App {
    id: String,
    /// RS256, by the library that speaks our TLS.
    signer: Box<dyn Signer>,
    token: Mutex<Option<(SecretValue, Instant)>>,
}

#[derive(Deserialize)]
struct Installation {
    id: u64,
}

#[derive(Deserialize)]
struct Issued {
    token: SecretValue,
}

impl App {
    pub(super) fn new(id: String, pem: &SecretValue) -> Result<Self, String> {
        let key = PrivateKeyDer::from_pem_slice(pem.0.as_bytes()).ok().and_then(|key| any_supported_type(&key).ok());
        let signer = key.and_then(|key| key.choose_scheme(&[SignatureScheme::RSA_PKCS1_SHA256]));
        let signer = signer.ok_or("the App's key is no private RSA key in PEM; take the file that GitHub has made")?;
        Ok(Self { id, signer, token: Mutex::default() })
    }

    /// `repository` is its path in the API.
    pub(super) async fn token(&self, client: &Client, repository: &str) -> Result<SecretValue, ForgeError> {
        if let Some((token, _)) = self.token.lock().as_ref().filter(|(_, since)| since.elapsed() < TOKEN_USE) {
            return Ok(token.clone());
        }
        let (own, since) = (self.own_token()?, Instant::now());
        let id = match client.call(Method::GET, &format!("{repository}/installation"), &own, None).await {
            Err(ForgeError::NotFound) => return Err(ForgeError::Denied("the App is not installed there".to_owned())),
            found => found.map(|Installation { id }| id)?,
        };
        let path = format!("/app/installations/{id}/access_tokens");
        let Issued { token } = client.call(Method::POST, &path, &own, Some(json!({}))).await?;
        *self.token.lock() = Some((token.clone(), since));
        Ok(token)
    }

    pub(super) fn forget_token(&self) {
        *self.token.lock() = None;
    }

    /// A JSON Web Token. GitHub takes ten minutes at most, and its clock may differ by one.
    fn own_token(&self) -> Result<SecretValue, ForgeError> {
        let now = wall_ms() / 1000;
        let parts =
            [json!({ "alg": "RS256", "typ": "JWT" }), json!({ "iss": self.id, "iat": now - 60, "exp": now + 480 })];
        let signed = parts.map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = self.signer.sign(signed.as_bytes()).map_err(|error| ForgeError::Denied(error.to_string()))?;
        Ok(SecretValue(format!("{signed}.{}", BASE64.encode(signature))))
    }
}
