//! The trait [`Keeps`]. A Dockerfile has one stage, and `FROM`, `ARG`, `RUN`, `COPY` of a file, and `ENTRYPOINT` and `CMD`
//! as JSON.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use longshore_engine::{Engine as _, EngineError, Keeps, Kept};
use longshore_protocol::extras::Build;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::mpsc;

use crate::engine::FakeEngine;
use crate::files::{Files, Node, lock};
use crate::image::Image;

impl Keeps for FakeEngine {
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
            let (mut tar, mut directory) = (Vec::new(), Files::default());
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

    async fn kept(&self) -> Result<Vec<Kept>, EngineError> {
        let state = self.enter("kept").await?;
        Ok(state.caches.keys().cloned().chain(state.tags.keys().filter_map(|tag| Kept::parse(tag))).collect())
    }

    async fn remove_kept(&self, kept: &Kept) -> Result<bool, EngineError> {
        let mut state = self.enter("remove_kept").await?;
        let id = state.id_of(kept.name());
        let is_used = state.containers.values().any(|container| {
            container.caches().any(|(_, cache)| cache == *kept)
                || id.is_some() && state.id_of(&container.spec.image) == id
        });
        if !is_used {
            state.caches.remove(kept);
            if let Some((id, _)) = state.tags.remove(kept.name()) {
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
        let (mut base, mut env, files) = (Image::default(), Vec::new(), Arc::new(Mutex::new(Files::default())));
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
