//! What the tests need from a Docker Engine besides the trait.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use bollard::Docker;
use bollard::query_parameters::{BuildImageOptionsBuilder, ListContainersOptionsBuilder};
use bytes::Bytes;
use futures_util::{TryStreamExt, future};
use longshore_engine::ContainerName;
use longshore_test_kit::lock::lock;
use longshore_test_kit::services;
use longshore_worker_docker::DockerEngine;

use crate::contract::bench::{Bench, IMAGE, Kit, Paths, Volumes};

/// The first of the Engines that the tests are given.
pub async fn address() -> String {
    tokio::task::spawn_blocking(|| services::env("LONGSHORE_TEST_DOCKER_1")).await.unwrap()
}

/// A plain Docker client, for checking what the `Engine` trait does not show.
pub async fn behind() -> Docker {
    let address = address().await;
    Docker::connect_with_unix(&address, 60, bollard::API_DEFAULT_VERSION).unwrap().negotiate_version().await.unwrap()
}

/// The volume with the workers' own layers.
pub const STORE: &str = "longshore-layers";

/// The directory with what a container has written to a root of the worker's own.
pub async fn holder_of(container: &ContainerName) -> PathBuf {
    let docker = behind().await;
    let id = docker.inspect_container(container.as_str(), None).await.unwrap().id.unwrap();
    let holder = PathBuf::from(docker.inspect_volume(STORE).await.unwrap().mountpoint).join("holders").join(id);
    assert!(!matches!(holder.try_exists(), Ok(false)), "{}", holder.display());
    holder
}

pub fn kit(direct: bool) -> Kit<DockerEngine> {
    Kit {
        connect: Arc::new(|| Box::pin(async { DockerEngine::connect(Some(&address().await)).await.unwrap() })),
        image: Arc::new(|files, volumes| Box::pin(build(files, volumes))),
        left_of: Arc::new(|worker| {
            Box::pin(async move {
                let filters = HashMap::from([("name", vec![format!("longshore.{worker}")])]);
                let options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
                let left = behind().await.list_containers(Some(options)).await.unwrap();
                left.into_iter().flat_map(|container| container.names.unwrap_or_default()).collect()
            })
        }),
        direct,
        runtime: None,
    }
}

pub fn under(runtime: &'static str) -> Kit<DockerEngine> {
    Kit { runtime: Some(runtime), ..kit(false) }
}

pub async fn supervised() -> Bench<DockerEngine> {
    Bench::new(kit(false)).await
}

/// A fixture that reaches its layers through a helper container, as a worker does that is not root.
pub async fn by_mounter() -> Bench<DockerEngine> {
    let mut bench = supervised().await;
    bench.duty.only_by_mounter = true;
    bench
}

/// Two fixtures: one that runs commands with supervisors, and one without.
pub async fn in_both_ways() -> [Bench<DockerEngine>; 2] {
    [Bench::new(kit(false)).await, Bench::new(kit(true)).await]
}

/// Builds the tests' image with these files and VOLUMEs. It stays on the Engine, under a name made of its content, so
/// that it is built only once.
async fn build(files: Paths, volumes: Volumes) -> String {
    let dockerfile = format!("FROM {IMAGE}\nCOPY files/ /\nVOLUME {volumes:?}\n");
    let mut tar = tar::Builder::new(Vec::new());
    let mut append = |path: &str, content: &str| {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, path, content.as_bytes()).unwrap();
    };
    append("Dockerfile", &dockerfile);
    append("files/built-for-a-test", "");
    for (path, content) in files {
        append(&format!("files{path}"), content);
    }
    let tar = tar.into_inner().unwrap();
    let reference = format!("longshore-test/built:{}", &blake3::hash(&tar).to_hex()[..32]);
    let _alone = tokio::task::spawn_blocking(|| lock("built-images")).await.unwrap();
    let docker = behind().await;
    if docker.inspect_image(&reference, crate::NO_OPTIONS).await.is_err() {
        // The classic builder's cache reads every child of the base image, and fails if another test removes one
        // meanwhile.
        let options = BuildImageOptionsBuilder::new().t(&reference).nocache(true).build();
        let body = bollard::body_full(Bytes::from(tar));
        docker.build_image(options, None, Some(body)).try_for_each(|_| future::ok(())).await.unwrap();
    }
    reference
}
