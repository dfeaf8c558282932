//! Templates that add nothing to their image, and so need no snapshot (`docs/internals/decisions/images.md`).

use longshore_core::journal::Entry;
use longshore_protocol::RunId;
use longshore_protocol::pull::with_digest;
use serde::{Deserialize, Serialize};

use crate::build_steps::{FIRST_STEP, last_script};
use crate::recipe::{Action, Recipe};
use crate::{SandboxError, Sandboxes, default_user};

/// Ends the preliminary step. It reports the value [`SLOW_TO_OPEN`] if the default user would need so many directories
/// and files changed that a snapshot is better than changing them in each sandbox.
pub(crate) const PROBE: &str = r#"
count=$({ find /code /usr/local -type d ! -perm -777 || :; find /home/user -user 0 || :; } 2>/dev/null | wc -l)
[ "$count" -le 256 ] || echo slow_to_open=1 >>"$LONGSHORE_OUTPUT""#;
pub(crate) const SLOW_TO_OPEN: &str = "slow_to_open";

/// What such a template has in place of a snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) struct BareImage {
    /// The image's name with its digest.
    pub(crate) reference: String,
    /// What the last step of a build would have run.
    pub(crate) setup: String,
}

impl Recipe {
    /// Whether the instructions change no file, apart from those of the default user.
    pub(crate) fn adds_nothing(&self) -> bool {
        self.instructions.iter().all(|instruction| match &instruction.action {
            Action::Env(_) => true,
            Action::User(user) => ["root", default_user::NAME].contains(&user.as_str()),
            Action::Workdir(path) => path == "/" || (path == "/home/user" && self.ends_as_default_user()),
            Action::Run { .. } | Action::Copy { .. } => false,
        })
    }
}

impl Sandboxes {
    /// `None` if the template needs a snapshot. `preliminary` is a run that has resolved the recipe's image.
    pub(crate) async fn bare_image(
        &self,
        recipe: &Recipe,
        preliminary: RunId,
    ) -> Result<Option<BareImage>, SandboxError> {
        if !recipe.adds_nothing() {
            return Ok(None);
        }
        let entries = self.service.store.entries_of_step(preliminary, &FIRST_STEP.into()).await?;
        let digest = entries.into_iter().rev().find_map(|(_, entry)| {
            let Entry::ImageResolved { found, .. } = entry else { return None };
            // The containerd store gives even a local image a digest, which is its id.
            found.filter(|it| it.pulled || it.digest != it.id)?.digest
        });
        let Some(reference) = digest.map(|digest| with_digest(&recipe.image, &digest)) else { return Ok(None) };
        let policy = self.service.policy().await?;
        let is_allowed = policy.of(&self.config.pool).is_none_or(|rules| rules.allows_image(&reference));
        Ok(is_allowed.then(|| BareImage { reference, setup: last_script(recipe) }))
    }
}

#[cfg(test)]
mod tests;
