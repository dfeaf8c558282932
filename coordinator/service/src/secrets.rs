//! A tenant's secrets.

use longshore_documents::repositories::{SecretKey, SecretRules};
use longshore_documents::secrets::SecretsKey;
use longshore_driver::request::Request;
use longshore_protocol::secret::{SecretValue, check_secret_name};
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::audit::Action;
use longshore_wire::repositories::secret_rule::SecretRule;
use longshore_wire::secrets::{SecretInfo, SecretList};

use crate::audit::Audited;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// The most secrets that a tenant may have. They are all listed in one response.
const SECRETS_MAX: usize = 1_000;

/// A caller's access to the secrets of their own tenant. No operation returns a secret's value.
pub struct TenantSecrets<'a> {
    service: &'a Service,
    caller: &'a Caller,
    tenant: String,
}

/// Limits which runs get a secret.
pub struct SecretLimits {
    /// Patterns for the branches whose runs get the secret.
    pub branches: Vec<String>,
    /// Patterns for the tags whose runs get the secret.
    pub tags: Vec<String>,
    /// If set, only runs of this repository get the secret.
    pub repository_id: Option<String>,
}

impl Service {
    /// The key that encrypts stored secrets. Fails if the coordinator was started without one.
    pub fn secrets_key(&self) -> Result<&SecretsKey, ServiceError> {
        self.secrets.key().ok_or(ServiceError::NoSecretsKey)
    }

    /// The secrets of the caller's own tenant. Fails if the caller asked to act for another tenant.
    pub fn secrets_of<'a>(&'a self, caller: &'a Caller) -> Result<TenantSecrets<'a>, ServiceError> {
        Ok(TenantSecrets { service: self, caller, tenant: caller.own_tenant()? })
    }
}

impl TenantSecrets<'_> {
    /// Creates or replaces a secret. If `limits` is `None`, the secret keeps its current limits.
    pub async fn set(self, name: String, value: Vec<u8>, limits: Option<SecretLimits>) -> Result<(), ServiceError> {
        let key = self.service.secrets_key()?;
        let rule = match limits {
            Some(limits) => {
                let rule = self.rule_for(limits).await?;
                SecretRules::put(SecretKey { tenant: &self.tenant, name: &name }, &rule, None)
            }
            None => DocumentChanges::new(),
        };
        let Self { service, caller, tenant } = self;
        check_secret_name(&name).map_err(ServiceError::BadRequest)?;
        let not_text = |_| ServiceError::BadRequest("the value is not UTF-8; encode it with base64".to_owned());
        let value = SecretValue(String::from_utf8(value).map_err(not_text)?);
        value.check().map_err(ServiceError::BadRequest)?;
        let names = service.store.secret_names(&tenant).await?;
        if names.len() >= SECRETS_MAX && !names.contains_key(&name) {
            return Err(ServiceError::TooLarge(format!("a tenant can have at most {SECRETS_MAX} secrets")));
        }
        let sealed = Some(key.seal(&tenant, &name, &value));
        let entry = Audited { action: Action::SetSecret, run: None, subject: name.clone() };
        service.audited(caller, entry, |reply| Request::Secret { tenant, name, sealed, rule, reply }).await
    }

    /// Lists the names and limits of the secrets.
    pub async fn list(self) -> Result<SecretList, ServiceError> {
        let Self { service, tenant, .. } = self;
        service.secrets_key()?;
        let mut secrets = Vec::new();
        for (name, set_at_ms) in service.store.secret_names(&tenant).await? {
            let only = service.store.get::<SecretRules>(SecretKey { tenant: &tenant, name: &name }).await?;
            secrets.push(SecretInfo { name, set_at_ms, only });
        }
        Ok(SecretList { secrets })
    }

    /// Removes a secret and its limits. Steps that have already received the secret keep it.
    pub async fn remove(self, name: String) -> Result<(), ServiceError> {
        let Self { service, caller, tenant } = self;
        service.secrets_key()?;
        if !service.store.secret_names(&tenant).await?.contains_key(&name) {
            return Err(ServiceError::NotFound("secret"));
        }
        let rule = SecretRules::delete(SecretKey { tenant: &tenant, name: &name });
        let entry = Audited { action: Action::RemoveSecret, run: None, subject: name.clone() };
        service.audited(caller, entry, |reply| Request::Secret { tenant, name, sealed: None, rule, reply }).await
    }

    async fn rule_for(&self, limits: SecretLimits) -> Result<SecretRule, ServiceError> {
        let repository = match limits.repository_id {
            Some(id) => Some(self.service.repository(self.caller, &id).await?.repository.label().to_owned()),
            None => None,
        };
        let rule = SecretRule { branches: limits.branches, tags: limits.tags, repository };
        rule.check().map_err(ServiceError::BadRequest)?;
        Ok(rule)
    }
}
