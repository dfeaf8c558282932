//! Resolves template names. A name can refer to a template that a tenant has built, a snapshot of a sandbox, the
//! default template `base`, a step of a run, or a Docker image.

use std::collections::BTreeSet;
use std::str::FromStr;

use longshore_core::journal::Millis;
use longshore_core::lineage::kept_files;
use longshore_documents::random;
use longshore_documents::sandboxes::{Container, Record, StartCommand, read_pages};
use longshore_protocol::features::KeptFiles;
use longshore_protocol::process::blocking;
use longshore_protocol::{RunId, StepName};
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_service::runs::steps::step_of;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use longshore_supervisor::calls::Settings;
use longshore_wire::tokens::Scope;
use serde::{Deserialize, Serialize};

use crate::recipe::Recipe;
use crate::table::id_part;
use crate::unwanted::unwanted;
use crate::{SandboxError, Sandboxes};

/// The name of the operator's default image. A tenant's own template of this name takes precedence.
const BASE: &str = "base";

/// The tag that is used when a name has none.
const DEFAULT_TAG: &str = "default";

/// The prefix of `run:ID/STEP`, which uses a step's files as a template.
const OF_RUN: &str = "run:";

/// The maximum length of a template's name or tag.
const NAME_BYTES_MAX: usize = 128;

/// The files and settings from which sandboxes start.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Template {
    /// The tenant that owns the template.
    pub tenant: String,
    /// The template's name and tag.
    pub name: TemplateName,
    /// When the build finished or the snapshot was taken.
    pub created_at_ms: Millis,
    pub(crate) container: Container,
    pub(crate) settings: Settings,
    pub(crate) service: Option<StartCommand>,
    /// A script that each new sandbox runs first, as root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) setup: Option<String>,
    pub(crate) source: Source,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Source {
    /// The name itself identifies an image or a step, so the template is not stored.
    Named,
    /// A snapshot of the sandbox with this id. INVARIANT: the snapshot's files are deleted when the last tag that
    /// refers to them is deleted.
    Sandbox(String),
    /// The result of a build. INVARIANT: the run stays pinned as long as a tag refers to it.
    Build(RunId, Recipe),
    /// The request for the sandbox with this run. Hosts build its images when they need them. INVARIANT: the run stays
    /// pinned as long as a tag refers to it, which keeps the project's files.
    Saved(RunId),
}

/// A template's full name, written `NAME:TAG`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{name}:{tag}")]
pub struct TemplateName {
    /// The part before the colon.
    pub name: String,
    /// The part after the colon, or `default` if there is none.
    pub tag: String,
}

impl Template {
    /// The id of the original sandbox, if this template is a snapshot.
    pub fn sandbox(&self) -> Option<&str> {
        if let Source::Sandbox(id) = &self.source { Some(id) } else { None }
    }

    /// The run that produced the template's files.
    pub fn run(&self) -> Option<RunId> {
        match &self.source {
            Source::Build(run, _) | Source::Saved(run) => Some(*run),
            Source::Named | Source::Sandbox(_) => self.container.files.as_ref().map(|files| files.made_by.run),
        }
    }

    /// Returns a copy of this template under another name or tag.
    #[must_use]
    pub fn named(&self, name: TemplateName) -> Self {
        Self { name, ..self.clone() }
    }

    fn rest_of_id(&self) -> String {
        format!("{}/{}", id_part(&self.name.name), id_part(&self.name.tag))
    }
}

/// The stored templates, by tenant, name and tag.
struct Templates;

impl Collection for Templates {
    const KIND: Kind = Kind::Template;
    type Value = Template;
    type Key<'a> = &'a Template;

    fn id(template: Self::Key<'_>) -> String {
        format!("{}/{}", id_part(&template.tenant), template.rest_of_id())
    }
}

impl TemplateName {
    pub(crate) fn random() -> Self {
        Self { name: format!("snapshot-{}", random::hex::<8>()), tag: DEFAULT_TAG.to_owned() }
    }

    /// The same name with another tag.
    pub fn with_tag(&self, tag: &str) -> Result<Self, SandboxError> {
        format!("{}:{tag}", self.name).parse()
    }
}

impl FromStr for TemplateName {
    type Err = SandboxError;

    fn from_str(text: &str) -> Result<Self, SandboxError> {
        let (name, tag) = text.split_once(':').unwrap_or((text, DEFAULT_TAG));
        let is_plain = |part: &str| {
            (1..=NAME_BYTES_MAX).contains(&part.len())
                && part.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
                && !part.starts_with('.')
        };
        if !is_plain(name) || !is_plain(tag) {
            return Err(SandboxError::Invalid(format!(
                "a template is NAME or NAME:TAG, each of up to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`"
            )));
        }
        Ok(Self { name: name.to_owned(), tag: tag.to_owned() })
    }
}

impl Sandboxes {
    /// Resolves a template's name. A name that matches nothing else is treated as a Docker image.
    pub(crate) async fn template(&self, by: &Caller, name: &str) -> Result<Template, SandboxError> {
        let tenant = by.own_tenant()?;
        if let Some(found) = self.stored_template(&tenant, name).await? {
            return Ok(found);
        }
        let (image, files) = match name.strip_prefix(OF_RUN).and_then(|rest| rest.split_once('/')) {
            Some((run, step)) => {
                // Require the scope `debug`, as a debug session does, because a step's files can contain private
                // sources and secrets.
                by.require(Scope::Debug)?;
                let run = self.service.run_named(by, run).await?;
                self.files_of_step(by, run, step.into()).await.map(|(image, files)| (image, Some(files)))?
            }
            None if is_base(name) => (self.config.image.clone(), None),
            None if name.starts_with("snapshot-") => return Err(not_found(name)),
            None => (name.to_owned(), None),
        };
        let bare = self.bare_template(tenant, name);
        Ok(Template { container: Container { image, files, ..bare.container }, ..bare })
    }

    /// A template that has only the operator's defaults.
    pub(crate) fn bare_template(&self, tenant: String, name: &str) -> Template {
        Template {
            tenant,
            name: TemplateName { name: name.to_owned(), tag: String::new() },
            created_at_ms: 0,
            container: Container {
                image: self.config.image.clone(),
                files: None,
                memory_bytes: self.config.memory_bytes,
                cpus: None,
                equipment: Box::default(),
            },
            settings: Settings::default(),
            service: None,
            setup: None,
            source: Source::Named,
        }
    }

    /// Stores the template from which a sandbox has just started.
    pub(crate) async fn save_template(&self, record: &Record, template: Template) -> Result<(), SandboxError> {
        let run = record.place().ok_or_else(|| SandboxError::unusable(record))?.claim.run;
        let container = record.container.clone();
        let saved = Template { container, created_at_ms: record.created_at_ms, source: Source::Saved(run), ..template };
        self.pin(run, true).await?;
        self.set_templates(&[saved], DocumentChanges::new()).await
    }

    /// Finds a stored template by `NAME:TAG`. `NAME:BUILD_ID` works too, as long as a tag refers to that build. Fails
    /// if the name exists but the tag does not.
    pub async fn stored_template(&self, tenant: &str, name: &str) -> Result<Option<Template>, SandboxError> {
        let Ok(wanted) = name.parse::<TemplateName>() else { return Ok(None) };
        let all = self.tags_of(tenant, &wanted.name).await?;
        let is_meant = |it: &&Template| it.name == wanted || it.run().is_some_and(|run| run.to_string() == wanted.tag);
        if all.is_empty() {
            Ok(None)
        } else {
            all.iter().find(is_meant).cloned().map(Some).ok_or_else(|| not_found(name))
        }
    }

    /// Whether `name` is a stored template or `base`. Image names do not count.
    pub async fn has_template(&self, tenant: &str, name: &str) -> Result<bool, SandboxError> {
        match self.stored_template(tenant, name).await {
            Err(SandboxError::NotFound(_)) => Ok(!name.contains(':')),
            found => Ok(found?.is_some() || is_base(name)),
        }
    }

    /// The tenant's templates with this name, one for each tag.
    pub async fn tags_of(&self, tenant: &str, name: &str) -> Result<Vec<Template>, SandboxError> {
        let prefix = format!("{}/{}/", id_part(tenant), id_part(name));
        Ok(read_pages::<Templates>(&*self.service.store, &prefix, |it| id_part(&it.name.tag)).await?)
    }

    /// All stored templates of a tenant, including snapshots.
    pub async fn templates_of(&self, tenant: &str) -> Result<Vec<Template>, SandboxError> {
        Ok(read_pages::<Templates>(&*self.service.store, &format!("{}/", id_part(tenant)), Template::rest_of_id)
            .await?)
    }

    /// Returns a step's base image and the snapshot of its files.
    pub(crate) async fn files_of_step(
        &self,
        by: &Caller,
        run: RunId,
        step: StepName,
    ) -> Result<(String, KeptFiles), SandboxError> {
        let found = self.service.run_of(by, run).await?;
        let (step, view) = step_of(&found, step).await?;
        let entries = found.store.entries_of_step(run, &step).await?;
        let (image, files) =
            blocking(move || kept_files(run, view.execution, &entries)).await.map_err(ServiceError::Internal)?;
        let not_kept = || {
            SandboxError::NotFound(format!(
                "template not found: step {step} has kept no files of this run; give it `snapshot: always`"
            ))
        };
        Ok((image, files.ok_or_else(not_kept)?))
    }

    /// Stores templates that share one name, replacing any with the same tags. Saves `also` in the same transaction.
    pub async fn set_templates(&self, new: &[Template], mut also: DocumentChanges) -> Result<(), SandboxError> {
        let Some(first) = new.first() else { return Ok(()) };
        also.extend(new.iter().flat_map(|template| Templates::put(template, template, None)));
        let is_replaced = |old: &Template| new.iter().any(|it| it.name == old.name);
        self.replace(&first.tenant, &first.name.name, is_replaced, new, also).await.map(drop)
    }

    /// Deletes the given tags of a name, or all its tags if `tags` is `None`. Returns whether any tag was deleted.
    pub async fn remove_templates(
        &self,
        tenant: &str,
        name: &str,
        tags: Option<&[String]>,
    ) -> Result<bool, SandboxError> {
        let is_removed = |old: &Template| tags.is_none_or(|tags| tags.contains(&old.name.tag));
        self.replace(tenant, name, is_removed, &[], DocumentChanges::new()).await
    }

    /// Deletes a template's tag, unless the tag now refers to other files.
    pub(crate) async fn remove_template(&self, it: &Template) -> Result<(), SandboxError> {
        let is_it = |old: &Template| old.name == it.name && old.run() == it.run();
        self.replace(&it.tenant, &it.name.name, is_it, &[], DocumentChanges::new()).await.map(drop)
    }

    /// Deletes the template tags that the predicate `goes` selects, and releases the files that no tag refers to
    /// afterwards. Returns whether any tag matched.
    async fn replace(
        &self,
        tenant: &str,
        name: &str,
        goes: impl Fn(&Template) -> bool,
        new: &[Template],
        also: DocumentChanges,
    ) -> Result<bool, SandboxError> {
        let _turn = self.naming.lock().await;
        let (gone, kept): (Vec<_>, Vec<_>) = self.tags_of(tenant, name).await?.into_iter().partition(goes);
        let mut changes: DocumentChanges = gone.iter().flat_map(Templates::delete).collect();
        // Add the writes after the deletions, so that writing a tag overrides the deletion of its previous template.
        changes.extend(also);
        let mut builds = BTreeSet::new();
        for old in &gone {
            let mut others = kept.iter().chain(new);
            match (&old.source, &old.container.files) {
                (Source::Build(run, _) | Source::Saved(run), _) if others.all(|it| it.run() != Some(*run)) => {
                    builds.insert(*run);
                }
                (Source::Sandbox(_), Some(files)) if others.all(|it| it.container.files.as_ref() != Some(files)) => {
                    changes.extend(unwanted(files, 0));
                }
                _ => {}
            }
        }
        self.service.save(changes).await?;
        for run in builds {
            self.pin(run, false).await?;
        }
        Ok(!gone.is_empty())
    }

    /// Pins or unpins a run. The cleanup keeps pinned runs and their snapshots.
    pub(crate) async fn pin(&self, run: RunId, pinned: bool) -> Result<(), SandboxError> {
        let Some(collector) = self.service.live.as_ref().and_then(|live| live.collector.as_ref()) else {
            return Ok(());
        };
        Ok(collector.pin(run, pinned).await.map(drop).map_err(ServiceError::from)?)
    }
}

pub(crate) fn is_base(name: &str) -> bool {
    name.parse::<TemplateName>().is_ok_and(|it| it.name == BASE && it.tag == DEFAULT_TAG)
}

pub(crate) fn not_found(name: &str) -> SandboxError {
    SandboxError::NotFound(format!("template '{name}' not found"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_tag_and_fits_a_path() {
        for (text, whole) in [("a", "a:default"), ("My_env-1.2:v1", "My_env-1.2:v1")] {
            assert_eq!(text.parse::<TemplateName>().unwrap().to_string(), whole);
        }
        for wrong in ["", "a:", ":b", "a:b:c", "a/b", "..", "a b", &"x".repeat(129)] {
            assert!(wrong.parse::<TemplateName>().is_err(), "{wrong}");
        }
    }
}
