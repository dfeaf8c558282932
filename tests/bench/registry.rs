//! A registry that both Engines reach at one address.
//!
//! Each Docker Engine has its own network namespace, and accepts a registry without TLS only on loopback. So one
//! registry process runs in each namespace, and both serve the same directory.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::{Child, Command};

use crate::client;
use crate::failure::Result;
use crate::testbed::Testbed;

/// Nothing else listens in the Engines' namespaces.
const ADDRESS: &str = "127.0.0.1:5000";

/// A running registry, which stops when it is dropped.
pub(crate) struct Registry {
    _servers: Vec<Child>,
}

impl Registry {
    /// Starts the registry and pushes the base image, so that later pushes and pulls do not transfer it.
    pub(crate) async fn start(engines: [&Testbed; 2]) -> Result<Self> {
        let dir = engines[0].work_dir("registry")?;
        let config = dir.join("config.yml");
        let storage = format!("storage: {{filesystem: {{rootdirectory: \"{}\"}}}}", dir.display());
        std::fs::write(&config, format!("version: 0.1\n{storage}\nhttp: {{addr: \"{ADDRESS}\"}}\n"))?;
        let base = Self::name("base");
        let mut servers = Vec::new();
        for engine in engines {
            let pid = engine.engine_pid.to_string();
            let mut command = Command::new("nsenter");
            command.args(["--net", "--target", &pid, "docker-registry", "serve"]).arg(&config);
            let log = std::fs::File::create(dir.join(format!("{pid}.log")))?;
            servers.push(command.stdout(Stdio::null()).stderr(log).kill_on_drop(true).spawn()?);
            engine.docker_output(&["tag", engine.image, &base]).await?;
            let pushed = async || Ok(engine.docker_output(&["push", &base]).await.ok());
            client::until(
                "the registry takes the base image",
                Duration::from_millis(100),
                Duration::from_mins(1),
                pushed,
            )
            .await?;
        }
        Ok(Self { _servers: servers })
    }

    /// The full name of an image in this registry.
    pub(crate) fn name(tag: &str) -> String {
        format!("{ADDRESS}/bench:{tag}")
    }
}
