//! Addresses one container of a sandbox.

use std::sync::Arc;

use crate::{Sandbox, SandboxError, Sandboxes};

/// A sandbox's main container, or one of its services. Clients write a service as `SANDBOX-SERVICE`.
#[derive(Clone, derive_more::Deref)]
pub struct Target {
    /// The whole sandbox.
    #[deref(forward)]
    pub sandbox: Arc<Sandbox>,
    /// `None` for the main container.
    pub(crate) service: Option<String>,
}

impl Target {
    pub(crate) fn of_member(sandbox: &Arc<Sandbox>, name: &str) -> Result<Self, SandboxError> {
        let record = sandbox.record();
        let position = record.container.equipment.members.iter().position(|member| member.name == name);
        let position =
            position.ok_or_else(|| SandboxError::NotFound(format!("sandbox {} has no service `{name}`", record.id)))?;
        Ok(Self { sandbox: Arc::clone(sandbox), service: (position > 0).then(|| name.to_owned()) })
    }

    /// The memory that the container has asked for.
    pub fn memory_bytes(&self) -> u64 {
        let container = &self.record().container;
        self.service
            .as_ref()
            .and_then(|name| container.equipment.service(name)?.resources.memory_bytes)
            .unwrap_or(container.memory_bytes)
    }
}

impl From<Arc<Sandbox>> for Target {
    fn from(sandbox: Arc<Sandbox>) -> Self {
        Self { sandbox, service: None }
    }
}

impl Sandboxes {
    /// Like [`find`](Self::find), for an id that may name a service. With a `tenant`, other tenants' are unknown.
    pub async fn find_target(&self, tenant: Option<&str>, id: &str) -> Result<Target, SandboxError> {
        let (id, service) = id.split_once('-').map_or((id, None), |(id, service)| (id, Some(service)));
        let sandbox = if let Some(tenant) = tenant { self.find_of(tenant, id).await } else { self.find(id).await }?;
        if let Some(name) = service { Target::of_member(&sandbox, name) } else { Ok(sandbox.into()) }
    }
}
