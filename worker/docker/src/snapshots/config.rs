//! Calls the Engine's commit API. The new image keeps the configuration of the image from which the container was
//! created, without the step's own settings.

use std::collections::HashSet;
use std::time::Duration;

use bollard::models::{ContainerConfig, ImageConfig, ImageInspect};
use bollard::query_parameters::CommitContainerOptionsBuilder;
use longshore_engine::EngineError;

use super::draft::Draft;
use super::remove::Snapshots;
use crate::api::{Api, errors};
use crate::images::layered;
use crate::layers::load_present;

/// The `PATH` that the Engine gives a process whose image sets none.
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

impl Snapshots {
    /// Commits a container under the name of `draft`. `container` is the configuration that the container was created
    /// with, and `image` is the configuration of the container's image.
    pub(super) async fn commit_as(
        &self,
        name: &str,
        container: &ContainerConfig,
        image: ImageConfig,
        draft: &Draft<'_>,
        limit: Duration,
    ) -> Result<(), EngineError> {
        let api = &self.api;
        if !api.is_podman() {
            return commit(api, name, restored(image, container), draft, limit).await;
        }
        // Podman's commit can neither unset a variable nor clear the entrypoint. So only its layers are used, for an
        // image that is loaded with the right configuration.
        let layers = self.draft();
        let emptied = container.env.iter().flatten().map(|entry| format!("{}=", name_of(entry)));
        commit(api, name, ContainerConfig { env: Some(emptied.collect()), ..Default::default() }, &layers, limit)
            .await?;
        let made = api.inspect_exactly(layers.name()).await?;
        let made = made.and_then(|made| layered::describe(ImageInspect { config: Some(image), ..made }));
        let made = made.ok_or_else(|| errors::refused("commit", 500, format!("the image of {name} is gone")))?;
        load_present(api, draft.name(), made.config, made.layers.len()).await?;
        layers.remove().await;
        Ok(())
    }
}

async fn commit(
    api: &Api,
    name: &str,
    config: ContainerConfig,
    draft: &Draft<'_>,
    limit: Duration,
) -> Result<(), EngineError> {
    let (repository, tag) = draft.repository_and_tag();
    let options = CommitContainerOptionsBuilder::new().container(name).repo(&api.exact(repository)).tag(tag);
    // Do not pause the container, because no process is writing in it. The idle supervisor uses only its binary and its
    // socket, which are in a mount. Pausing would cost 10 ms, and keep the supervisor from responding.
    let call = api.client().commit_container(options.pause(false).build(), config);
    api.limited("commit", limit, call).await.map(drop)
}

fn name_of(variable: &str) -> String {
    variable.split('=').next().unwrap_or_default().to_owned()
}

/// Builds the configuration to send with a commit, so that the new image has the same settings as the original image.
///
/// The Engine merges this configuration with the one that the *container* was created with: an empty field takes the
/// container's value, and maps and environments are combined. So every field is set explicitly.
fn restored(image: ImageConfig, container: &ContainerConfig) -> ContainerConfig {
    let own = |image: Option<String>, container: Option<&String>, neutral: &str| {
        let image = image.filter(|value| !value.is_empty());
        // An unset field would inherit the container's value. So send an explicit value that behaves like an unset one.
        image.or_else(|| container.filter(|value| !value.is_empty()).map(|_| neutral.to_owned()))
    };
    ContainerConfig {
        user: own(image.user, container.user.as_ref(), "0"),
        working_dir: own(image.working_dir, container.working_dir.as_ref(), "/"),
        env: Some(environment(image.env.unwrap_or_default(), container.env.as_deref().unwrap_or_default())),
        // Always send an entrypoint, even an empty one. A missing entrypoint would become the container's, which is the
        // step's command.
        entrypoint: Some(image.entrypoint.unwrap_or_default()),
        cmd: image.cmd,
        healthcheck: image.healthcheck,
        exposed_ports: image.exposed_ports,
        volumes: image.volumes,
        labels: image.labels,
        on_build: image.on_build,
        shell: image.shell,
        stop_signal: image.stop_signal,
        ..Default::default()
    }
}

/// Returns the image's environment, plus the bare name of each variable that the step added. A bare name keeps the
/// Engine from copying the step's value into the image. When a container of the image starts, such a variable is not
/// set.
fn environment(image: Vec<String>, container: &[String]) -> Vec<String> {
    let known: HashSet<String> = image.iter().map(|entry| name_of(entry)).collect();
    let added = container.iter().map(|entry| name_of(entry)).filter(|name| !known.contains(name));
    // Set `PATH` to the default instead of unsetting it, because the next step would otherwise have no `PATH` at all.
    let added = added.map(|name| if name == "PATH" { DEFAULT_PATH.to_owned() } else { name });
    let added: Vec<String> = added.collect();
    image.into_iter().chain(added).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steps_variables_lose_their_values() {
        let image = vec!["PATH=/usr/bin".to_owned(), "A=1".to_owned()];
        let step = ["PATH=/evil".to_owned(), "A=2".to_owned(), "TOKEN=secret".to_owned()];
        assert_eq!(environment(image.clone(), &step), ["PATH=/usr/bin", "A=1", "TOKEN"]);
        assert_eq!(environment(Vec::new(), &["PATH=/x".to_owned()]), [DEFAULT_PATH]);
        // A second commit in a chain changes nothing more.
        assert_eq!(environment(vec!["TOKEN".to_owned()], &["TOKEN=again".to_owned()]), ["TOKEN"]);
    }

    #[test]
    fn missing_settings_are_sent_as_neutral_values() {
        let container =
            ContainerConfig { user: Some("me".into()), working_dir: Some("/w".into()), ..Default::default() };
        let sent = restored(ImageConfig::default(), &container);
        assert_eq!((sent.user.as_deref(), sent.working_dir.as_deref()), (Some("0"), Some("/")));
        assert_eq!((sent.entrypoint, sent.cmd), (Some(Vec::new()), None));
        let sent = restored(ImageConfig::default(), &ContainerConfig::default());
        assert_eq!((sent.user, sent.working_dir), (None, None));
    }
}
