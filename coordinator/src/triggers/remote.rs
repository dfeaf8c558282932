//! Reads the remote of a repository, and makes sure that what was read is that repository's.

use std::time::Duration;

use super::problem::Problem;
use super::watcher::Watcher;
use crate::forges::{Forge, ForgeError};
use crate::git::{self, Refs};

impl Watcher<'_> {
    /// Updates the default branch and the visibility in the overview.
    pub(super) async fn ask_about(&mut self) -> Result<(), Problem> {
        let mut overview = self.overview.clone();
        let Some(forge) = &self.connection.forge else {
            overview.default_branch = git::default_branch(&self.connection.remote().await?).await?;
            overview.is_private = false;
            return self.set_overview(overview, [].into()).await;
        };
        // Strangers must lose sight of a public repository's runs as soon as it becomes private.
        let age_max = if self.repository.public { Duration::ZERO } else { forge.idle_about_age() };
        let asked = forge.about_within(age_max).await;
        match &asked {
            Ok(about) => {
                overview.default_branch.clone_from(&about.default_branch);
                overview.is_private = about.is_private();
            }
            Err(ForgeError::NotFound | ForgeError::Denied(_) | ForgeError::Replaced) => overview.is_private = true,
            Err(_) => {}
        }
        self.set_overview(overview, [].into()).await?;
        Ok(asked.map(drop)?)
    }

    /// Returns the branches and tags as they are now. git knows the repository only by its name, so a change counts
    /// only when the forge confirms, after the fetch, that the name is still the repository's.
    pub(super) async fn fetch(&self) -> Result<Refs, Problem> {
        let Some(forge) = &self.connection.forge else {
            self.mirror.fetch(&self.connection.remote().await?).await?;
            return Ok(self.mirror.refs().await?);
        };
        match self.fetch_confirmed(forge).await {
            // A fetch from the new address replaces whatever refs the old one has given the mirror.
            Err(Problem::Forge(ForgeError::Moved)) => self.fetch_confirmed(forge).await,
            fetched => fetched,
        }
    }

    async fn fetch_confirmed(&self, forge: &Forge) -> Result<Refs, Problem> {
        // This asks only if the last question has failed: nothing is fetched from a name that is in doubt.
        forge.about_within(Duration::MAX).await?;
        let remote = self.connection.remote().await?;
        let fetched = async {
            self.mirror.fetch(&remote).await?;
            self.mirror.refs().await
        };
        let fetched = fetched.await;
        if fetched.as_ref().is_ok_and(|refs| self.confirmed_refs.lock().as_ref() == Some(refs)) {
            forge.about_within(forge.idle_about_age()).await?;
            return Ok(fetched?);
        }
        if let Err(error) = forge.confirm(&remote.address).await {
            if fetched.is_ok() && matches!(error, ForgeError::Replaced) {
                self.mirror.discard().await;
            }
            return Err(error.into());
        }
        let refs = fetched?;
        if let Some(before) = self.confirmed_refs.lock().replace(refs.clone()) {
            self.polling.refs_changed(&before, &refs);
        }
        Ok(refs)
    }
}
