//! Builds a template again whose files were evicted or lost.

use std::time::Duration;

use longshore_protocol::RunId;
use longshore_service::caller::Caller;
use tokio::time::sleep;

use crate::templates::{Source, Template, TemplateName};
use crate::{BuildOrder, BuildState, Patience, SandboxError, Sandboxes};

/// The pause between two looks at the build.
const PAUSE: Duration = Duration::from_millis(250);

impl Sandboxes {
    /// Returns whether the template's name has new files. The build goes on if the client cannot wait for it.
    pub(crate) async fn rebuild(&self, template: &Template, patience: &Patience) -> Result<bool, SandboxError> {
        let Source::Build(lost, recipe) = &template.source else { return Ok(false) };
        let tenant = &template.tenant;
        let mut rebuilds = self.rebuilds.lock().await;
        let stored = self.stored_template(tenant, &template.name.to_string()).await?;
        let Some(Template { container, service, name, .. }) = stored.filter(|it| it.run() == Some(*lost)) else {
            return Ok(true);
        };
        if !rebuilds.contains_key(lost) {
            let memory_bytes = Some(container.memory_bytes);
            let order = BuildOrder { names: vec![name], memory_bytes, cpus: container.cpus, replaces: Some(*lost) };
            let run = self.announce_build(tenant.clone(), order).await?;
            self.start_build(&Caller::acting_for(tenant), run, recipe.clone(), service).await?;
            rebuilds.insert(*lost, run);
        }
        let run = rebuilds[lost];
        drop(rebuilds);
        let state = loop {
            match self.build_state(tenant, run).await {
                Ok(BuildState::Building) if patience.ends_wait_for_files() || patience.has_left() => {
                    return Err(SandboxError::Preparing(
                        "the template was evicted, and is being built again".to_owned(),
                    ));
                }
                Ok(BuildState::Building) => sleep(PAUSE).await,
                state => break state,
            }
        };
        self.rebuilds.lock().await.remove(lost);
        if matches!(state?, BuildState::Ready) {
            return Ok(true);
        }
        // Clients build a template only if it does not exist.
        self.remove_template(template).await.map(|()| false)
    }

    pub(crate) async fn names_of_build(
        &self,
        tenant: &str,
        name: &str,
        run: RunId,
    ) -> Result<Vec<TemplateName>, SandboxError> {
        Ok(self.tags_of(tenant, name).await?.into_iter().filter(|it| it.run() == Some(run)).map(|it| it.name).collect())
    }
}
