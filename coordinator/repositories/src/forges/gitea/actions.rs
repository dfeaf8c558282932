//! Registers Gitea's runners. The registration token never expires, so it stays in the coordinator.

use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use crate::forges::error::ForgeError;
use crate::forges::forge::Forge;
use crate::forges::job::Registration;

#[derive(Deserialize)]
struct RegistrationToken {
    token: String,
}

#[derive(Deserialize)]
struct Registered {
    runner: Runner,
}

#[derive(Deserialize)]
struct Runner {
    /// Protobuf's JSON has 64-bit numbers as text.
    id: String,
    uuid: String,
    token: String,
}

/// The registration's `config` is the runner's file `.runner`.
pub(super) async fn register(forge: &Forge, name: &str, labels: &[String]) -> Result<Registration, ForgeError> {
    let (root, _) = forge.address().on_forge().ok_or(ForgeError::NotFound)?;
    let RegistrationToken { token } = forge.call(Method::POST, "/actions/runners/registration-token", None).await?;
    let body = json!({ "name": name, "token": token, "labels": labels, "ephemeral": true });
    let request = forge.client.http.post(format!("{root}/api/actions/runner.v1.RunnerService/Register")).json(&body);
    let Registered { runner: Runner { id, uuid, token } } = forge.client.send(request).await?;
    let id = id.parse().map_err(|_| ForgeError::Unreadable("a runner's id is not a number".to_owned()))?;
    let file = json!({ "id": id, "uuid": uuid, "name": name, "token": token, "address": root, "ephemeral": true });
    Ok(Registration { id, config: SecretValue(file.to_string()) })
}
