//! Applies a request's [`Extras`] to a template. A Dockerfile, an entrypoint and a list of services are first written
//! as a compose file, so that one mapping serves them all.

use longshore_documents::equipment::Equipment;
use longshore_inputs::sources::{Archive, Directory, Packed, pack_path};
use longshore_pipeline::compose::{self, Compose, ComposeService, Project};
use longshore_pipeline::{Parent, PlannedStep};
use longshore_protocol::features::Service;
use longshore_protocol::job::Command;
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_wire::sandboxes::Extras;
use longshore_wire::tokens::Scope;
use serde_json::{Value, json};

use crate::launch::pipeline;
use crate::templates::{Source, Template};
use crate::{SandboxError, Sandboxes};

/// The name of the main container, unless a compose file gives it one.
const MAIN: &str = "main";

/// What error messages call the compose file that is written here.
const WRITTEN_FILE: &str = "services";

impl Sandboxes {
    /// Resolves a template's name, and changes the template as `extras` say. The caller stores the returned blobs.
    pub(crate) async fn equipped(
        &self,
        by: &Caller,
        name: &str,
        extras: &Extras,
    ) -> Result<(Template, Vec<Packed>), SandboxError> {
        let mut template = if has_own_image(extras) {
            self.bare_template(by.own_tenant()?, name)
        } else {
            self.template(by, name).await?
        };
        check(by, extras, &template)?;
        let mut packs = Vec::new();
        // A worker of 0.3.0 would not reserve the GPUs. It gets no sandbox that has members.
        let has_first_gpus = extras.gpus.is_some() && template.container.equipment.members.is_empty();
        if has_own_image(extras) || extras.entrypoint || !extras.services.is_empty() || has_first_gpus {
            let compose;
            (compose, packs) = self.read_project(&template.tenant, extras.clone()).await?;
            apply(compose, has_own_image(extras), &mut template);
        }
        let container = &mut template.container;
        container.memory_bytes = extras.memory_bytes.unwrap_or(container.memory_bytes);
        container.cpus = extras.cpus.or(container.cpus);
        let Equipment { pool, shape, services, grows, .. } = &mut *container.equipment;
        *grows |= extras.grows;
        *pool = extras.pool.clone().or(pool.take());
        shape.shm_bytes = extras.shm_bytes.or(shape.shm_bytes);
        shape.gpus = extras.gpus.unwrap_or(shape.gpus);
        shape.caches.extend_from_slice(&extras.caches);
        shape.datasets.extend_from_slice(&extras.datasets);
        if extras.docker || extras.docker_image.is_some() {
            let engine = Service::docker();
            services.retain(|service| !service.docker);
            services.push(Service { image: extras.docker_image.clone().unwrap_or(engine.image), ..engine });
        }
        for service in services {
            // An Engine's containers do the sandbox's work, so they get as much as the sandbox.
            let usual = extras.memory_bytes.unwrap_or(self.config.memory_bytes);
            service.resources.memory_bytes.get_or_insert(if service.docker { container.memory_bytes } else { usual });
        }
        Ok((template, packs))
    }

    async fn read_project(&self, tenant: &str, extras: Extras) -> Result<(Compose, Vec<Packed>), SandboxError> {
        let missing = || SandboxError::Invalid("the `project` was not uploaded".to_owned());
        let archive = match &extras.project {
            Some(name) => Some(self.build_files(tenant, name).await?.ok_or_else(missing)?.0),
            None => None,
        };
        let step = self.step(MAIN, Parent::Image(String::new()), Command::Argv(Vec::new()));
        let work = move |archive: Option<Archive>| {
            let Some(archive) = archive else { return Ok((read(&extras, None)?, Vec::new())) };
            let mut compose = archive.reading(|files| Ok(read(&extras, Some(files))))??;
            pack(&archive, &mut compose, step).map(|packs| (compose, packs))
        };
        let planned = self.service.in_archive(tenant, archive.as_ref(), String::new(), work).await;
        planned.map_err(|error| match error {
            ServiceError::InvalidFile(reason) | ServiceError::InvalidPipeline(reason) => SandboxError::Invalid(reason),
            error => error.into(),
        })
    }
}

fn has_own_image(extras: &Extras) -> bool {
    extras.compose.is_some() || extras.dockerfile.is_some() || extras.services.contains_key(MAIN)
}

fn check(by: &Caller, extras: &Extras, template: &Template) -> Result<(), SandboxError> {
    // A token that is only for sandboxes must neither leave their pool, nor change what the tenant's steps will use.
    if extras.pool.is_some() || !extras.caches.is_empty() {
        by.require(Scope::Submit)?;
    }
    let adds_programs = extras.entrypoint || !extras.services.is_empty();
    let is_image = matches!(template.source, Source::Named) && template.container.files.is_none();
    let mistakes = [
        (
            extras.compose.is_some() && (adds_programs || extras.dockerfile.is_some()),
            "`compose` excludes `dockerfile`, `services` and `entrypoint`",
        ),
        (extras.compose.is_none() && extras.main.is_some(), "`main` needs `compose`"),
        (extras.services.contains_key(MAIN) && extras.dockerfile.is_some(), "a service `main` excludes `dockerfile`"),
        (
            adds_programs && !template.container.equipment.members.is_empty(),
            "this template's `services` and `entrypoint` cannot be changed",
        ),
        (
            extras.save_as.is_some() && !is_image,
            "only a sandbox from an image, a Dockerfile or a compose file can be saved",
        ),
    ];
    mistakes
        .iter()
        .find(|(is_made, _)| *is_made)
        .map_or(Ok(()), |(_, reason)| Err(SandboxError::Invalid((*reason).to_owned())))
}

fn read(extras: &Extras, files: Option<&Directory>) -> Result<Compose, ServiceError> {
    let no_project = || ServiceError::InvalidFile("compose files, builds and bind mounts need a `project`".to_owned());
    let text = match &extras.compose {
        Some(file) => {
            files.ok_or_else(no_project)?.text(file).map_err(|it| ServiceError::InvalidFile(format!("{file}: {it}")))?
        }
        None => format!("{:#}", as_compose(extras)),
    };
    let project = Project {
        file: extras.compose.as_deref().unwrap_or(WRITTEN_FILE),
        main: if extras.compose.is_some() { extras.main.as_deref() } else { Some(MAIN) },
        variables: &extras.variables,
        // Only a real compose file has a `.env`.
        read: &|path| {
            files
                .filter(|it| it.has(path) && (extras.compose.is_some() || path != "./.env"))
                .map(|it| it.text(path))
                .transpose()
        },
    };
    let compose = compose::read(&project, &text).map_err(|errors| ServiceError::InvalidFile(format!("{errors:#}")))?;
    let needs_files = !compose.binds.is_empty() || compose.services.iter().any(|it| it.service.build.is_some());
    if needs_files && files.is_none() { Err(no_project()) } else { Ok(compose) }
}

fn as_compose(extras: &Extras) -> Value {
    let mut main = match &extras.dockerfile {
        Some(file) => {
            let args: Vec<_> = extras.variables.keys().collect();
            json!({ "build": { "dockerfile": file.replace('$', "$$"), "args": args } })
        }
        None => json!({ "image": "template" }),
    };
    if !extras.entrypoint {
        main["entrypoint"] = json!([]);
    }
    let mut services = extras.services.clone();
    services.entry(MAIN.to_owned()).or_insert(main);
    json!({ "services": services })
}

/// Packs the build contexts as for a pipeline's `step`, and the sources of bind mounts.
fn pack(archive: &Archive, compose: &mut Compose, mut step: PlannedStep) -> Result<Vec<Packed>, ServiceError> {
    step.spec.features.services = compose.services.iter().map(|it| it.service.clone()).collect();
    let mut holder = pipeline(MAIN, MAIN, MAIN, vec![step]);
    let mut packs: Vec<_> = archive.pack(&mut holder)?.into_packs().collect();
    for (own, packed) in compose.services.iter_mut().zip(holder.steps.remove(0).spec.features.services) {
        own.service = packed;
    }
    for (volume, path) in &compose.binds {
        let (packed, file) = archive.reading(|files| pack_path(files, path))?;
        for mount in compose.services.iter_mut().flat_map(|it| &mut it.member.mounts).filter(|it| it.volume == *volume)
        {
            mount.files = Some(packed.blob());
            mount.file.clone_from(&file);
        }
        packs.push(packed);
    }
    Ok(packs)
}

/// Without `replaces_main`, the main container keeps the template's image, size and settings.
fn apply(compose: Compose, replaces_main: bool, template: &mut Template) {
    let container = &mut template.container;
    let equipment = &mut *container.equipment;
    for (position, ComposeService { service, member, mut startup }) in compose.services.into_iter().enumerate() {
        if position > 0 {
            equipment.services.push(service);
        } else if replaces_main {
            container.image = service.image;
            container.memory_bytes = service.resources.memory_bytes.unwrap_or(container.memory_bytes);
            container.cpus = service.resources.cpus;
            equipment.pids = service.resources.pids;
            equipment.build = service.build;
            equipment.forbids_sudo = !service.shape.sudo;
            equipment.shape = service.shape;
            template.settings = std::mem::take(&mut startup.settings);
        } else {
            template.settings.like_docker |= startup.program.entrypoint.is_none();
        }
        equipment.members.push(member);
        equipment.startups.push(startup);
    }
}

#[cfg(test)]
mod tests;
