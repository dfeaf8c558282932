//! Builds images with the Engine's own `BuildKit`.
//!
//! 1. [`context`] prepares the directory, and finds the images that a build begins with. They are pulled first:
//!    `BuildKit` gets a registry's login only through a gRPC session, which the worker does not offer;
//! 2. [`trust`] gives each `RUN` the operator's CA certificates, if there are any;
//! 3. [`request`] sends the directory, and reads the response;
//! 4. [`progress`] turns `BuildKit`'s reports into lines.
//!
//! On Podman, [`buildah`] runs the build.

mod buildah;
mod context;
mod instructions;
mod progress;
mod request;
mod trust;

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use longshore_engine::{EngineError, ErrorClass, Image};
use longshore_protocol::dockerfile;
use longshore_protocol::features::Build;
use longshore_protocol::process::blocking;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;

use self::context::Context;
use self::trust::Trust;
use super::api::{Api, ProxyEnvironment, errors};
use super::images::{Images, sync_image};
use super::supervised::Supervisors;

/// The buffer size for reading the directory's tar.
const CHUNK_BYTES: usize = 256 * 1024;

pub(super) struct Builds {
    api: Api,
    images: Images,
    proxies: Arc<ProxyEnvironment>,
    /// One lock for each image reference, held while that image is being built.
    turns: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
}

impl Builds {
    pub(super) fn new(api: Api, images: Images, proxies: Arc<ProxyEnvironment>) -> Self {
        Self { api, images, proxies, turns: Mutex::default() }
    }

    /// Builds an image unless the Engine already has it.
    pub(super) async fn build(
        &self,
        reference: &str,
        build: &Build,
        parents: &BTreeMap<String, String>,
        packed: impl AsyncRead + Send + Unpin,
        supervisors: &Supervisors,
        progress: &mpsc::Sender<String>,
    ) -> Result<Image, EngineError> {
        let _turn = self.turn(reference).lock_owned().await;
        match self.images.ensure(reference).await {
            Err(EngineError::NoImage { .. }) => {}
            Ok(_) if build.no_cache => {}
            found => return found,
        }
        // Save the tar to a temporary file, because it is read twice.
        let scratch = supervisors.duty().map_or_else(std::env::temp_dir, |duty| duty.dir.clone());
        let tar = spool(packed, scratch).await?;
        let description = build.clone();
        let parents = parents.clone();
        let prepared = blocking(move || Context::read(tar, description, &parents));
        let mut context = prepared.await.map_err(|error| disk(&error))?;

        // A failed pull is not fatal yet, because the image might belong to a stage that is not built.
        let mut pull_failed = None;
        for base in &context.bases {
            if let Err(error) = self.images.ensure(&dockerfile::on_this_platform(base)).await {
                let _ = progress.send(error.to_string()).await; // the receiver may be gone
                // After a power cut, while new images must be verified, a failed pull fails the build, unless the
                // request itself was at fault. Without this check, `BuildKit` would pull the damaged base image by
                // itself, and reuse the damaged layers.
                if self.images.verification.is_on() && error.class() != ErrorClass::Request {
                    return Err(error);
                }
                pull_failed = pull_failed.or(Some(error).filter(|error| error.class() != ErrorClass::Request));
            }
        }
        let mut processes = None;
        if self.api.is_podman() {
            Box::pin(buildah::prepare(&self.api, build, &mut context)).await?;
            processes = supervisors.pid_namespace().await?;
        }
        let trust = match supervisors.trust_wrapper() {
            Some(wrapper) => Some(Trust::prepare(&self.api, wrapper, &context.bases).await?),
            None => None,
        };
        let (tar, file) = blocking(move || context.finish(trust.as_ref())).await.map_err(|error| disk(&error))?;
        // Pass the proxy variables as build arguments, which `BuildKit` keeps out of the image.
        let args = self.proxies.below(&build.args.clone().into_iter().collect::<Vec<_>>()).into_iter().collect();
        let namespaces = self.api.is_podman().then(|| buildah::namespaces(processes.as_ref()));
        let path = request::path(&self.api.exact(reference), build, &file, &args, namespaces);
        let sent = request::send(&self.api, path, tar, progress).await;
        if let Some(processes) = processes {
            processes.end().await;
        }
        match sent {
            Ok(()) => {
                sync_image(&self.api, reference).await?;
                self.images.ensure(reference).await.map_err(|error| match error {
                    EngineError::NoImage { .. } => self.api.lost("the build ended without an image"),
                    error => error,
                })
            }
            Err(error @ EngineError::BuildFailed { .. }) => Err(pull_failed.unwrap_or(error)),
            Err(error) => Err(error),
        }
    }

    fn turn(&self, reference: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(reference).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(reference.to_owned(), Arc::downgrade(&turn));
        turn
    }
}

/// Copies the tar to an anonymous temporary file.
async fn spool(mut tar: impl AsyncRead + Unpin, dir: PathBuf) -> Result<File, EngineError> {
    let file = blocking(move || tempfile::tempfile_in(dir)).await.map_err(|error| disk(&error))?;
    let mut file = tokio::fs::File::from_std(file);
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    while tar.read_buf(&mut chunk).await.map_err(|error| EngineError::Input { reason: error.to_string() })? > 0 {
        file.write_all(&chunk).await.map_err(|error| disk(&error))?;
        chunk.clear();
    }
    file.flush().await.map_err(|error| disk(&error))?;
    Ok(file.into_std().await)
}

fn disk(error: &io::Error) -> EngineError {
    errors::refused("build", 500, format!("the copy of its directory: {error}"))
}
