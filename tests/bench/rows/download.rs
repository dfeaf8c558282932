//! Downloads through an allow list, and the same step with `network: bridge`.
//!
//! nginx and `longshore run` are in the Engine's network namespace. Both sides reach nginx at the bridge's address.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::{Child, Command};

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::{self, Testbed};

/// An image that has curl.
const TOOLS: &str = "longshore-test/tools:latest";

/// The size of a large Python wheel or a small model.
const LARGE_MB: u32 = 500;

/// The number and size of the small files resemble the packages of an npm project.
const SMALL_FILES: u32 = 1000;
const SMALL_BYTES: u32 = 100_000;

pub(crate) struct Download {
    testbed: Testbed,
    dir: PathBuf,
    address: String,
    _nginx: Child,
}

const fn figure(name: &'static str, title: &'static str) -> Figure {
    Figure { name, title, unit: "MB/s", baseline: "a bridge network", goal: Goal::RatioAtLeast(0.7), limit: None }
}

impl Row for Download {
    const FIGURES: &'static [Figure] = &[
        figure("download-https", "download of 500 MB through an allow list, with TLS"),
        figure("download-small", "download of 1,000 files of 100 kB through an allow list, with TLS, 8 at once"),
        figure("download-http", "download of 500 MB through an allow list, without TLS"),
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let mut image = Command::new(longshore_tests::services::root().join("scripts/base-image.sh"));
        testbed::output_of(image.args(["tools", TOOLS]).env("DOCKER_HOST", &testbed.engine)).await?;
        let subnet = ["network", "inspect", "bridge", "--format", "{{(index .IPAM.Config 0).Subnet}}"];
        let address = first_address(&testbed.docker_output(&subnet).await?)?;
        let dir = testbed.work_dir("download")?;
        let files = format!(
            "head -c {LARGE_MB}000000 /dev/urandom >large; head -c {SMALL_BYTES} large >small; \
             openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bench -keyout key -out certificate"
        );
        testbed::output_of(Command::new("sh").args(["-ec", &files]).current_dir(&dir)).await?;
        std::fs::write(dir.join("nginx.conf"), nginx_settings(&dir, &address))?;
        let mut nginx = beside_engine(testbed, &dir);
        nginx.args(["nginx", "-e", "nginx.log", "-c", "nginx.conf", "-p"]).arg(&dir);
        let nginx = nginx.stdin(Stdio::null()).kill_on_drop(true).spawn()?;
        let listens = async || Ok(dir.join("nginx.pid").exists().then_some(()));
        client::until("nginx listens", Duration::from_millis(50), Duration::from_mins(1), listens).await?;
        Ok(Self { testbed: testbed.clone(), dir, address, _nginx: nginx })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.rates(&format!("{{allow: [{}]}}", self.address)).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.rates("bridge").await
    }

    fn settings(&self) -> String {
        "Both sides run the same step, in which curl downloads and saves the files. The server is nginx, which runs on \
         the same CPU cores. The download time is measured inside the step. curl ignores the proxy variables."
            .to_owned()
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

impl Download {
    /// Runs the step, which prints how many hundredths of a second each download took.
    async fn rates(&self, network: &str) -> Result<Vec<f64>> {
        let Self { testbed, dir, address, .. } = self;
        let file = format!(
            "name: download
steps:
  - name: s
    image: {TOOLS}
    network: {network}
    workdir: /tmp
    run: |
      now() {{ cut -d' ' -f1 /proc/uptime | tr -d .; }}
      get() {{ began=$(now); curl --noproxy '*' -fksS \"$@\"; echo took $(($(now) - began)); rm got*; }}
      get -o got https://{address}/large
      get -o 'got#1' --parallel --parallel-max 8 'https://{address}/small?[1-{SMALL_FILES}]'
      get -o got http://{address}/large
"
        );
        std::fs::write(dir.join("download.yaml"), file)?;
        let mut run = beside_engine(testbed, dir);
        run.arg(longshore_tests::binary::longshore()).env("LONGSHORE_STATE", dir.join("state"));
        run.args(["run", "download.yaml", "--docker", &testbed.engine, "--network-allow", address]);
        let printed = testbed::output_of(&mut run).await?;
        let hundredths = printed.lines().filter_map(|line| line.split_once("took ")?.1.parse::<f64>().ok());
        let megabytes = [LARGE_MB, SMALL_FILES * SMALL_BYTES / 1_000_000, LARGE_MB];
        Ok(hundredths.zip(megabytes).map(|(hundredths, size)| f64::from(size) * 100.0 / hundredths).collect())
    }
}

/// The first address in the subnet, which belongs to the bridge itself.
fn first_address(subnet: &str) -> Result<String> {
    let network =
        subnet.split_once(".0/").ok_or_else(|| Failure::new(format!("the bridge has the subnet {subnet}")))?;
    Ok(format!("{}.1", network.0))
}

/// A command that runs a program in the Docker Engine's network namespace. The caller adds the program as the next
/// argument.
fn beside_engine(testbed: &Testbed, dir: &Path) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--net", "--target", &testbed.engine_pid.to_string()]).current_dir(dir);
    for proxy in ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"] {
        command.env_remove(proxy).env_remove(proxy.to_lowercase());
    }
    command
}

/// Configures nginx to run as a single process, so that killing it leaves nothing behind.
fn nginx_settings(dir: &Path, address: &str) -> String {
    format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
http {{
  access_log off; sendfile on; ssl_certificate certificate; ssl_certificate_key key;
  server {{ listen {address}:80; listen {address}:443 ssl; root \"{}\"; }}
}}",
        dir.display()
    )
}
