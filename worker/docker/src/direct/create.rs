//! Creates a container whose first process will be the step's command.
//!
//! If the working directory does not exist, the Engine creates it with root as the owner. The directory must belong to
//! the step's user, as it does when a supervisor creates it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::models::ImageConfig;
use bollard::query_parameters::UploadToContainerOptionsBuilder;
use bytes::Bytes;
use longshore_engine::{ContainerName, ContainerSpec, EngineError};

use super::directories::Found;
use super::{owner, rewrite, uploads};
use crate::api::{Api, ProxyEnvironment};
use crate::containers::{self, Ipv6};

/// The timeout for uploading a few empty directories.
const UPLOAD: Duration = Duration::from_mins(1);

/// Creates the container. After an error, no container is left behind.
pub(crate) async fn create(
    api: &Api,
    spec: &ContainerSpec,
    image: Option<&ImageConfig>,
    proxies: &ProxyEnvironment,
    ipv6: &Ipv6,
) -> Result<(), EngineError> {
    let body = containers::direct_body(spec, image, proxies);
    let body = containers::own_network(body, spec.network, ipv6.is_there());
    let created = containers::create(api, spec.name.as_str(), body).await;
    created.map_err(|error| containers::create_error(error, spec))?;
    let Some(user) = user_of_directories(spec, image) else { return Ok(()) };
    let given = give_new_directories(api, spec, image, &user).await;
    if given.is_err()
        && let Err(error) = containers::remove(api, spec.name.as_str()).await
    {
        tracing::warn!(container = %spec.name, %error, "a container that could not be prepared was not removed");
    }
    given
}

/// The user that must own the working directory and the caches: `None` if the user is root, or if there are no such
/// directories.
fn user_of_directories(spec: &ContainerSpec, image: Option<&ImageConfig>) -> Option<String> {
    let has_any = workdir(spec, image).is_some() || !spec.shape.caches.is_empty();
    containers::unprivileged_user(spec, image).filter(|_| has_any).map(str::to_owned)
}

/// The working directory without its leading slash, unless it is the root.
fn workdir<'a>(spec: &'a ContainerSpec, image: Option<&'a ImageConfig>) -> Option<&'a Path> {
    let dir = spec.command.workdir.as_ref().filter(|dir| !dir.is_empty()).or_else(|| image?.working_dir.as_ref())?;
    Some(dir.trim_start_matches('/')).filter(|dir| !dir.is_empty()).map(Path::new)
}

/// Makes `user` the owner of the directories that the Engine created in a new container.
async fn give_new_directories(
    api: &Api,
    spec: &ContainerSpec,
    image: Option<&ImageConfig>,
    user: &str,
) -> Result<(), EngineError> {
    // Podman creates the working directory only at the start, and gives its parents to root.
    let mut missing = Vec::new();
    for dir in workdir(spec, image).filter(|_| api.is_podman()).into_iter().flat_map(Path::ancestors) {
        if dir.as_os_str().is_empty() || uploads::look_up(api, &spec.name, dir).await? != Found::Nothing {
            break;
        }
        missing.insert(0, dir.to_owned());
    }
    give(api, &spec.name, &missing, user).await?;
    // Give the cache directories to the step's user. This also makes the Engine create their parent directories.
    let caches = spec.shape.caches.iter().map(|cache| PathBuf::from(cache.path.trim_start_matches('/')));
    give(api, &spec.name, &caches.collect::<Vec<_>>(), user).await?;
    // Make the step's user the owner of all paths that are not in the image. At this point, those are only the working
    // directory and the parent directories that were created for it.
    give(api, &spec.name, &containers::added_paths(api, &spec.name).await?, user).await
}

async fn give(api: &Api, container: &ContainerName, directories: &[PathBuf], user: &str) -> Result<(), EngineError> {
    if directories.is_empty() {
        return Ok(());
    }
    let owner = match owner::find(api, container, user).await {
        Ok(owner) => owner,
        // Ignore the error here, because the container's start will fail too and report it.
        Err(EngineError::CannotStart { .. }) => return Ok(()),
        Err(error) => return Err(error),
    };
    let options = UploadToContainerOptionsBuilder::new().path("/").build();
    let body = bollard::body_full(Bytes::from(rewrite::directories(directories, owner)));
    let call = api.client().upload_to_container(container.as_str(), Some(options), body);
    api.limited("inject", UPLOAD, call).await
}

/// A tar of empty directories that belong to root. The code that unpacks it sets the real owner.
pub(crate) fn directories_of_root(paths: &[PathBuf]) -> Vec<u8> {
    rewrite::directories(paths, rewrite::Owner { uid: 0, gid: 0 })
}
