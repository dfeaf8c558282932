//! What a template's name stands for: a build or a snapshot of the tenant, `base`, a step of a run, or an image.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use longshore_core::journal::Millis;
use longshore_core::lineage::kept_files;
use longshore_documents::random;
use longshore_documents::sandboxes::Container;
use longshore_documents::sandboxes::StartCommand;
use longshore_documents::sandboxes::read_pages;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::process::blocking;
use longshore_protocol::{RunId, StepName};
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_service::runs::steps::step_of;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_supervisor::calls::Settings;
use longshore_wire::tokens::Scope;
use serde::{Deserialize, Serialize};

use crate::recipe::Recipe;
use crate::snapshots::unwanted;
use crate::table::id_part;
use crate::{SandboxError, Sandboxes};

/// The operator's image, unless the tenant has a template of this name.
const BASE: &str = "base";

/// What a name without a tag stands for.
const DEFAULT_TAG: &str = "default";

/// `run:ID/STEP`
const OF_RUN: &str = "run:";

/// Of a name, and of a tag.
const NAME_BYTES_MAX: usize = 128;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Template {
    pub tenant: String,
    pub name: TemplateName,
    pub created_at_ms: Millis,
    pub(crate) container: Container,
    pub(crate) settings: Settings,
    pub(crate) service: Option<StartCommand>,
    pub(crate) source: Source,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Source {
    /// It is not stored.
    Named,
    /// A snapshot of this sandbox. INVARIANT: its files go with its last tag.
    Sandbox(String),
    /// INVARIANT: the run is pinned for as long as it has a tag.
    Build(RunId, Recipe),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateName {
    pub name: String,
    pub tag: String,
}

impl Template {
    /// The sandbox whose snapshot it is.
    pub fn sandbox(&self) -> Option<&str> {
        if let Source::Sandbox(id) = &self.source { Some(id) } else { None }
    }

    /// The run that has made its files.
    pub fn run(&self) -> Option<RunId> {
        match &self.source {
            Source::Build(run, _) => Some(*run),
            Source::Named | Source::Sandbox(_) => self.container.files.as_ref().map(|files| files.made_by.run),
        }
    }

    /// The same under another tag.
    pub fn named(&self, name: TemplateName) -> Self {
        Self { name, ..self.clone() }
    }

    fn rest_of_id(&self) -> String {
        format!("{}/{}", id_part(&self.name.name), id_part(&self.name.tag))
    }

    fn place(&self) -> (Kind, String) {
        (Kind::Template, format!("{}/{}", id_part(&self.tenant), self.rest_of_id()))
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

impl fmt::Display for TemplateName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.name, self.tag)
    }
}

impl Sandboxes {
    /// Any name that is nothing else is taken for an image.
    pub(crate) async fn template(&self, by: &Caller, name: &str) -> Result<Template, SandboxError> {
        let tenant = by.own_tenant()?;
        if let Some(found) = self.stored_template(&tenant, name).await? {
            return Ok(found);
        }
        let (image, files) = match name.strip_prefix(OF_RUN).and_then(|rest| rest.split_once('/')) {
            Some((run, step)) => {
                // The files of a step may have private sources and secrets, as in a debug session.
                by.require(Scope::Debug)?;
                let run =
                    run.parse().map_err(|_| SandboxError::Invalid(format!("`{run}` is not the whole id of a run")))?;
                self.files_of_step(by, run, step.into()).await.map(|(image, files)| (image, Some(files)))?
            }
            None if is_base(name) => (self.config.image.clone(), None),
            None if name.starts_with("snapshot-") => return Err(not_found(name)),
            None => (name.to_owned(), None),
        };
        Ok(Template {
            tenant,
            name: TemplateName { name: name.to_owned(), tag: String::new() },
            created_at_ms: 0,
            container: Container { image, files, memory_bytes: self.config.memory_bytes, cpus: None },
            settings: Settings::default(),
            service: None,
            source: Source::Named,
        })
    }

    /// By a tag, or the id of a build that has one. An error if the name is known, and the tag is not.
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

    /// Whether a name is that of a template, and not only of an image.
    pub async fn has_template(&self, tenant: &str, name: &str) -> Result<bool, SandboxError> {
        match self.stored_template(tenant, name).await {
            Err(SandboxError::NotFound(_)) => Ok(!name.contains(':')),
            found => Ok(found?.is_some() || is_base(name)),
        }
    }

    pub async fn tags_of(&self, tenant: &str, name: &str) -> Result<Vec<Template>, SandboxError> {
        let prefix = format!("{}/{}/", id_part(tenant), id_part(name));
        Ok(read_pages(&*self.service.store, (Kind::Template, &prefix), |it: &Template| id_part(&it.name.tag)).await?)
    }

    pub async fn templates_of(&self, tenant: &str) -> Result<Vec<Template>, SandboxError> {
        Ok(read_pages(&*self.service.store, (Kind::Template, &format!("{}/", id_part(tenant))), Template::rest_of_id)
            .await?)
    }

    /// The image of a step's files, and their snapshot.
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

    /// Stores tags of one name, each in place of what it stood for, and `also` in the same transaction.
    pub async fn set_templates(&self, new: &[Template], mut also: DocumentChanges) -> Result<(), SandboxError> {
        let Some(first) = new.first() else { return Ok(()) };
        also.extend(new.iter().map(|it| (it.place(), Some(Document::of(it, None)))));
        let is_replaced = |old: &Template| new.iter().any(|it| it.name == old.name);
        self.replace((&first.tenant, &first.name.name), is_replaced, new, also).await.map(drop)
    }

    /// Removes tags of one name; without `tags`, all. Returns whether there was any.
    pub async fn remove_templates(
        &self,
        tenant: &str,
        name: &str,
        tags: Option<&[String]>,
    ) -> Result<bool, SandboxError> {
        let is_removed = |old: &Template| tags.is_none_or(|tags| tags.contains(&old.name.tag));
        self.replace((tenant, name), is_removed, &[], DocumentChanges::new()).await
    }

    /// Removes its tag, unless that stands for other files by now.
    pub(crate) async fn remove_template(&self, it: &Template) -> Result<(), SandboxError> {
        let is_it = |old: &Template| old.name == it.name && old.run() == it.run();
        self.replace((&it.tenant, &it.name.name), is_it, &[], DocumentChanges::new()).await.map(drop)
    }

    /// Lets go of the files that no tag stands for afterwards. Returns whether any tag went.
    async fn replace(
        &self,
        (tenant, name): (&str, &str),
        goes: impl Fn(&Template) -> bool,
        new: &[Template],
        mut changes: DocumentChanges,
    ) -> Result<bool, SandboxError> {
        let _turn = self.naming.lock().await;
        let (gone, kept): (Vec<_>, Vec<_>) = self.tags_of(tenant, name).await?.into_iter().partition(goes);
        let mut builds = BTreeSet::new();
        for old in &gone {
            changes.entry(old.place()).or_insert(None);
            let mut others = kept.iter().chain(new);
            match (&old.source, &old.container.files) {
                (Source::Build(run, _), _) if others.all(|it| it.run() != Some(*run)) => drop(builds.insert(*run)),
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
        self.drop_spares(|launch| launch.tenant == tenant && gone.iter().any(|old| old.container == launch.container))
            .await;
        Ok(!gone.is_empty())
    }

    /// The cleanup keeps the snapshots of the runs that it keeps.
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
