//! The simplest alternative to Longshore: a loop over the Engine's API. This module also wraps individual calls of that
//! API.

use bollard::container::LogOutput;
use bollard::exec::StartExecResults;
use bollard::models::{ContainerConfig, ContainerCreateBody, ExecConfig, HostConfig};
use bollard::query_parameters::{
    CommitContainerOptionsBuilder, CreateContainerOptionsBuilder, LogsOptionsBuilder, RemoveContainerOptionsBuilder,
    RemoveImageOptionsBuilder, WaitContainerOptions,
};
use bollard::{ClientVersion, Docker};
use futures_util::StreamExt as _;
use uuid::Uuid;

use crate::failure::{Failure, Result};
use crate::testbed::Testbed;

/// A commit of 100 MB takes a second, or longer on a machine that swaps.
const TIMEOUT_SECS: u64 = 120;

/// A client of the Engine.
pub(crate) struct Naive {
    docker: Docker,
}

impl Naive {
    pub(crate) fn connect(testbed: &Testbed) -> Result<Self> {
        // Use API version 1.41, as Longshore does with the oldest supported Docker Engine.
        let version = ClientVersion { major_version: 1, minor_version: 41 };
        Ok(Self { docker: Docker::connect_with_unix(&testbed.engine, TIMEOUT_SECS, &version)? })
    }

    /// Starts a command in a new container. Returns the container's name.
    pub(crate) async fn start(&self, image: &str, command: &[&str]) -> Result<String> {
        let name = format!("naive-{}", Uuid::new_v4().simple());
        let body = ContainerCreateBody {
            image: Some(image.to_owned()),
            cmd: Some(command.iter().map(|&word| word.to_owned()).collect()),
            host_config: Some(HostConfig { network_mode: Some("none".to_owned()), ..Default::default() }),
            ..Default::default()
        };
        self.docker.create_container(Some(CreateContainerOptionsBuilder::new().name(&name).build()), body).await?;
        self.docker.start_container(&name, None).await?;
        Ok(name)
    }

    /// Waits until a container has ended.
    pub(crate) async fn wait(&self, name: &str) -> Result<()> {
        let mut ended = Box::pin(self.docker.wait_container(name, None::<WaitContainerOptions>));
        match ended.next().await {
            Some(Ok(_)) => Ok(()),
            Some(Err(error)) => Err(error.into()),
            None => Err(Failure::new(format!("{name}: no answer to wait"))),
        }
    }

    /// The log of a container.
    pub(crate) async fn logs(&self, name: &str) -> Result<String> {
        let options = LogsOptionsBuilder::new().stdout(true).stderr(true).build();
        let mut frames = Box::pin(self.docker.logs(name, Some(options)));
        let mut text = Vec::new();
        while let Some(frame) = frames.next().await {
            text.extend_from_slice(&frame?.into_bytes());
        }
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    /// Commits a container that has ended. Returns the image's id.
    pub(crate) async fn commit(&self, name: &str) -> Result<String> {
        let options = CommitContainerOptionsBuilder::new().container(name).pause(false).build();
        Ok(self.docker.commit_container(options, ContainerConfig::default()).await?.id)
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<()> {
        let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
        Ok(self.docker.remove_container(name, Some(options)).await?)
    }

    pub(crate) async fn remove_image(&self, id: &str) -> Result<()> {
        let options = RemoveImageOptionsBuilder::new().force(true).build();
        self.docker.remove_image(id, Some(options), None).await?;
        Ok(())
    }

    /// Runs a chain of commands, each on the files of the one before: create, start, wait, logs, commit, remove.
    /// Returns the log of each.
    pub(crate) async fn chain(&self, image: &str, commands: &[Vec<&str>]) -> Result<Vec<String>> {
        let mut image = image.to_owned();
        let mut logs = Vec::new();
        for command in commands {
            let name = self.start(&image, command).await?;
            self.wait(&name).await?;
            logs.push(self.logs(&name).await?);
            image = self.commit(&name).await?;
            self.remove(&name).await?;
        }
        // The image's parent images are untagged, so they are removed with it.
        self.remove_image(&image).await?;
        Ok(logs)
    }

    /// The two API calls of `docker exec`. Returns the command's output.
    pub(crate) async fn exec(&self, name: &str, command: &[&str]) -> Result<String> {
        let config = ExecConfig {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            cmd: Some(command.iter().map(|&word| word.to_owned()).collect()),
            ..Default::default()
        };
        let exec = self.docker.create_exec(name, config).await?;
        let StartExecResults::Attached { mut output, .. } = self.docker.start_exec(&exec.id, None).await? else {
            return Err(Failure::new("the exec was not attached"));
        };
        let mut text = Vec::new();
        while let Some(frame) = output.next().await {
            text.extend_from_slice(&LogOutput::into_bytes(frame?));
        }
        Ok(String::from_utf8_lossy(&text).into_owned())
    }
}
