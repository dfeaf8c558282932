//! A tenant's secrets.

use longshore_documents::secrets::SecretsKey;

use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    pub fn secrets_key(&self) -> Result<&SecretsKey, ServiceError> {
        self.secrets.key().ok_or(ServiceError::NoSecretsKey)
    }
}
