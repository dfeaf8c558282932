//! `longshore sandbox create`: uploads the project, if there is one, and asks for the sandbox.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;

use longshore_client::Client;
use longshore_client::sandboxes::{Sandbox, network};
use longshore_inputs::sources::{Directory, SourceError, check_not_ignored, pack_path};
use longshore_protocol::features::CacheDir;
use longshore_protocol::process::blocking;
use longshore_wire::sandboxes::Extras;
use serde_json::{Value, json};

use crate::cli::NewSandbox;
use crate::failure::Failure;

pub(super) async fn create(client: &Client, new: NewSandbox) -> Result<Sandbox, Failure> {
    let mut extras = Extras {
        memory_bytes: new.memory,
        cpus: new.cpus,
        shm_bytes: new.shm,
        gpus: new.gpus,
        pool: new.pool,
        caches: new.cache.iter().map(|text| cache(text)).collect(),
        datasets: new.dataset,
        docker: new.docker,
        docker_image: new.docker_image,
        entrypoint: new.entrypoint,
        services: new.service.into_iter().map(|(name, image)| (name, json!({ "image": image }))).collect(),
        main: new.main,
        save_as: new.save_as,
        ..Extras::default()
    };
    if let Some(file) = new.compose.as_ref().or(new.dockerfile.as_ref()) {
        let (project, name) = locate(file, new.project.as_deref())?;
        if new.compose.is_some() {
            let env_file = Path::new(&name).with_file_name(".env").display().to_string();
            if project.has(&env_file) {
                check_not_ignored(&project, &env_file).map_err(SourceError::from)?;
            }
            extras.variables = mentioned_variables(&project, [&name, &env_file]);
            extras.compose = Some(name);
        } else {
            extras.dockerfile = Some(name);
        }
        extras.variables.extend(new.set);
        let (tar, _) = blocking(move || pack_path(&project, ".")).await?;
        client.upload_project(tar.hash.as_str(), tar.file.into(), tar.bytes).await?;
        extras.project = Some(tar.hash.to_string());
    }
    let wanted = json!({
        "templateID": new.template,
        "timeout": new.timeout.div_ceil(1000),
        "envVars": Value::from_iter(new.env),
        "network": network(&new.network),
        "longshore": extras,
    });
    Ok(client.create_sandbox(&wanted, None).await?)
}

fn cache(text: &str) -> CacheDir {
    let (path, key) = text.split_once('=').unwrap_or((text, text));
    CacheDir { path: path.to_owned(), key: key.to_owned(), exclusive: false }
}

/// Returns the project's directory, and the file's path in it.
fn locate(file: &Path, project: Option<&Path>) -> Result<(Directory, String), Failure> {
    let real =
        |path: &Path| path.canonicalize().map_err(|error| Failure::input(format!("{}: {error}", path.display())));
    if !real(file)?.is_file() {
        return Err(Failure::input(format!("{} is not a file", file.display())));
    }
    let own = real(&file.with_file_name("."))?;
    let project = project.map_or_else(|| Ok(own.clone()), real)?;
    let below =
        own.strip_prefix(&project).map_err(|_| Failure::input(format!("{} is outside --project", file.display())))?;
    let name = below.join(file.file_name().unwrap_or_default()).display().to_string();
    Ok((Directory::own(project), name))
}

/// `docker compose` sees the whole environment. Only what the file or its `.env` mentions is sent to the coordinator.
fn mentioned_variables(project: &Directory, files: [&str; 2]) -> BTreeMap<String, String> {
    // The coordinator reports a file that cannot be read.
    let text = files.map(|path| project.text(path).unwrap_or_default()).join("\n");
    let words: HashSet<_> = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_').collect();
    let all = std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    all.filter(|(name, _)| words.contains(name.as_str())).collect()
}
