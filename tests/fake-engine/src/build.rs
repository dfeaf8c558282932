//! Implements [`Images`] and [`HostCaches`]. Only single-stage Dockerfiles are supported, with `FROM`, `ARG`, `RUN`,
//! `COPY` of one file, and the JSON forms of `ENTRYPOINT` and `CMD`.

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_engine::layers::Layered;
use longshore_engine::{EngineError, Entrypoint, HostCache, HostCaches, Images};
use longshore_protocol::features::Build;
use parking_lot::Mutex;
use serde_json::{Map, json};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;

use crate::FakeEngine;
use crate::files::{Files, Node, lock};
use crate::image::Image;
use crate::layers::diff_ids;
use crate::state::EngineState;

impl Images for FakeEngine {
    async fn ensure_image(&self, reference: &str) -> Result<longshore_engine::Image, EngineError> {
        if reference.starts_with("slow/") && !self.lock().tags.contains_key(reference) {
            drop(self.enter("slow_pull").await?);
        }
        let mut state = self.enter("ensure_image").await?;
        let no_image =
            |reason: &str| EngineError::NoImage { reference: reference.to_owned(), reason: reason.to_owned() };
        if reference.starts_with("sha256:") {
            let here = state.images.contains_key(reference);
            return here.then(|| state.described(reference)).ok_or_else(|| no_image("no image of this id is here"));
        }
        let tagged = reference.rfind('/').map_or(reference, |slash| &reference[slash..]).contains(':');
        let key = if tagged { reference.to_owned() } else { format!("{reference}:latest") };
        if let Some((id, _)) = state.tags.get(&key) {
            return Ok(state.described(id));
        }
        let repository = key.rsplit_once(':').map_or("", |(repository, _)| repository);
        if repository.ends_with("missing") || repository.starts_with("longshore/") {
            return Err(no_image("manifest unknown"));
        }
        state.pulls += 1;
        let image = Image::base(&key, EngineState::root_files(), Vec::new());
        self.pulled.lock().push(HostCache::pulled(&key, image.hash()));
        let id = state.add_image(key, image);
        Ok(state.described(&id))
    }

    /// No tag of the fake's registry ever moves.
    async fn refresh_image(&self, reference: &str) -> Result<longshore_engine::Image, EngineError> {
        self.ensure_image(reference).await
    }

    async fn is_from_registry(&self, _reference: &str) -> Result<bool, EngineError> {
        Ok(false)
    }

    async fn registry_digest(&self, reference: &str) -> Result<String, EngineError> {
        Err(EngineError::NoImage { reference: reference.to_owned(), reason: "there is no registry".to_owned() })
    }

    async fn entrypoint(&self, image: &str) -> Result<Entrypoint, EngineError> {
        let state = self.enter("entrypoint").await?;
        let no_image = || EngineError::NoImage { reference: image.to_owned(), reason: "it is not here".to_owned() };
        Ok(state.images[state.id_of(image).ok_or_else(no_image)?].entrypoint())
    }

    async fn find_image(&self, reference: &str) -> Result<Option<Layered>, EngineError> {
        let state = self.enter("find_image").await?;
        Ok(state.id_of(reference).map(|id| {
            let image = &state.images[id];
            let layers = diff_ids(&image.layers);
            let volumes: Map<_, _> = image.volumes.iter().map(|path| (path.clone(), json!({}))).collect();
            let config = json!({"config": {"Volumes": volumes}, "rootfs": {"type": "layers", "diff_ids": layers}});
            Layered {
                digest: reference.starts_with("registry/").then(|| format!("sha256:{}", "0".repeat(64))),
                image: state.described(id),
                layers,
                config: config.to_string().into(),
                ordinary_base: None,
            }
        }))
    }

    async fn build_image(
        &self,
        reference: &str,
        build: &Build,
        parents: &BTreeMap<String, String>,
        mut context: impl AsyncRead + Send + Unpin + 'static,
        progress: mpsc::Sender<String>,
    ) -> Result<longshore_engine::Image, EngineError> {
        let here = self.enter("build_image").await?.id_of(reference).is_some();
        if !here || build.no_cache {
            let mut tar = Vec::new();
            let mut directory = Files::default();
            context.read_to_end(&mut tar).await.map_err(|error| EngineError::Input { reason: error.to_string() })?;
            directory.inject("/", &tar)?;
            let image = self.interpret(build, parents, &directory, &progress).await?;
            let mut state = self.lock();
            if state.id_of(reference).is_none() || build.no_cache {
                state.add_image(reference.to_owned(), image);
            }
        }
        let state = self.lock();
        Ok(state.described(state.id_of(reference).ok_or_else(|| failed("it was removed meanwhile"))?))
    }
}

impl HostCaches for FakeEngine {
    async fn host_caches(&self) -> Result<Vec<HostCache>, EngineError> {
        let state = self.enter("host_caches").await?;
        Ok(state.caches.keys().cloned().chain(state.tags.keys().filter_map(|tag| HostCache::parse(tag))).collect())
    }

    fn take_pulled(&self) -> Vec<HostCache> {
        std::mem::take(&mut self.pulled.lock())
    }

    async fn remove_host_cache(&self, cache: &HostCache) -> Result<bool, EngineError> {
        let mut state = self.enter("remove_host_cache").await?;
        let name = match HostCache::parse_pulled(cache.name()) {
            Some((reference, hash)) if state.image(reference).is_some_and(|image| image.hash() == hash) => reference,
            Some(_) => return Ok(true),
            None => cache.name(),
        };
        let id = state.id_of(name);
        let is_used = state.containers.values().any(|container| {
            container.caches().any(|(_, used)| used == *cache)
                || id.is_some() && state.id_of(&container.spec.image) == id
        });
        if !is_used {
            state.caches.remove(cache);
            if let Some((id, _)) = state.tags.remove(name) {
                state.images.remove(&id);
            }
        }
        Ok(!is_used)
    }
}

impl FakeEngine {
    async fn interpret(
        &self,
        build: &Build,
        parents: &BTreeMap<String, String>,
        directory: &Files,
        progress: &mpsc::Sender<String>,
    ) -> Result<Image, EngineError> {
        let read = |path: &str| match directory.get(&Files::resolve("", path)) {
            Some(Node::File(content)) => Ok(content.clone()),
            _ => Err(failed(&format!("{path}: not found"))),
        };
        let dockerfile = String::from_utf8_lossy(&read(&build.file)?).into_owned();
        let mut base = Image::default();
        let mut env = Vec::new();
        let files = Arc::new(Mutex::new(Files::default()));
        for line in dockerfile.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let _ = progress.send(line.to_owned()).await; // nobody need listen
            match line.split_once(' ').unwrap_or((line, "")) {
                ("FROM", image) => {
                    let id = self.ensure_image(parents.get(image).map_or(image, String::as_str)).await?.id.0;
                    base = self.lock().images[&id].clone();
                    lock(&files).clone_from(&base.files);
                }
                ("ARG", arg) => {
                    let (name, default) = arg.split_once('=').unwrap_or((arg, ""));
                    env.push((name.to_owned(), build.args.get(name).map_or(default, String::as_str).to_owned()));
                }
                ("RUN", script) => {
                    let argv = ["sh", "-c", script].map(str::to_owned).to_vec();
                    let process = self.run_beside(&self.lock(), argv, env.clone(), &files)?;
                    let (code, output) = process.finish().await;
                    for line in output.lines() {
                        let _ = progress.send(line.to_owned()).await;
                    }
                    if code != 0 {
                        return Err(failed(&format!("{script}: exit code: {code}")));
                    }
                }
                ("COPY", paths) => {
                    let (from, to) = paths.split_once(' ').unwrap_or((paths, paths));
                    lock(&files).put(Files::resolve("", to), Node::File(read(from)?));
                }
                (setting @ ("ENTRYPOINT" | "CMD"), json) => {
                    lock(&files).put(Image::setting(setting), Node::File(json.to_owned().into()));
                }
                (other, _) => return Err(failed(&format!("unknown instruction: {other}"))),
            }
        }
        Ok(base.child(lock(&files).clone()))
    }
}

fn failed(reason: &str) -> EngineError {
    EngineError::BuildFailed { reason: reason.to_owned() }
}
