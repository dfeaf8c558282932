//! An S3 server that checks signatures: `SeaweedFS`, on loopback. The service `s3` of `scripts/services.sh` is moto,
//! which accepts any signature.

use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::ports::free_address;
use crate::wait::poll;
use crate::{FleetBuilder, services};

const BUCKET: &str = "longshore";
const REGION: &str = "us-east-1";
const KEY_ID: &str = "tester";
const SECRET_KEY: &str = "secret-of-the-tester";

/// The options of `weed server` that take a port.
const PORTS: [&str; 7] = [
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port",
    "filer.port.grpc",
    "s3.port.grpc",
];

/// A running server with one bucket. It is killed when this is dropped.
#[derive(Debug)]
pub struct S3Server {
    address: String,
    _process: Child,
    _dir: TempDir,
}

impl S3Server {
    /// Starts the server, and waits until it stores objects.
    pub async fn start() -> Self {
        let dir = tempfile::tempdir_in(services::target_dir()).expect("a directory");
        let address = free_address();
        let server = Self { _process: spawn(&dir, &address).await, address, _dir: dir };
        let is_ready = || async {
            server.try_request("PUT", "", "").await;
            server.try_request("PUT", "/ready", "yes").await.is_some()
        };
        assert!(poll(Duration::from_millis(200), is_ready).await, "SeaweedFS stores nothing at {}", server.address);
        server
    }

    /// Its `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Makes a fleet keep its blobs below this prefix. Its coordinator reaches the server at `address`.
    pub fn serve(fleet: FleetBuilder, prefix: &str, address: &str) -> FleetBuilder {
        let fleet = fleet.coordinator_args(&["--blobs", &Self::location(prefix)]);
        Self::env(address).iter().fold(fleet, |fleet, (name, value)| fleet.env(name, value))
    }

    /// The value of `--blobs` for this prefix.
    pub fn location(prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// The environment of a coordinator that reaches the server at `address`.
    pub fn env(address: &str) -> Vec<(String, String)> {
        let endpoint = format!("http://{address}");
        let variables = [
            ("AWS_ENDPOINT", endpoint.as_str()),
            ("AWS_REGION", REGION),
            ("AWS_ACCESS_KEY_ID", KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
        ];
        variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    /// Sends a signed request for a path or query of the bucket, which must succeed. Returns the response's body.
    pub async fn request(&self, method: &str, path: &str, body: &str) -> String {
        self.try_request(method, path, body).await.unwrap_or_else(|| panic!("S3 refuses {method} {path}"))
    }

    async fn try_request(&self, method: &str, path: &str, body: &str) -> Option<String> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail", "--noproxy", "*", "--request", method, "--data-raw", body])
            .args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3"), "--user", &format!("{KEY_ID}:{SECRET_KEY}")])
            .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--header", "content-type: text/plain"])
            .arg(format!("http://{}/{BUCKET}{path}", self.address));
        let done = curl.output().await.expect("curl is installed");
        done.status.success().then(|| String::from_utf8_lossy(&done.stdout).into_owned())
    }
}

async fn spawn(dir: &TempDir, address: &str) -> Child {
    let mut setup = Command::new(services::root().join("scripts/setup.sh"));
    let installed = setup.arg("seaweedfs").stderr(Stdio::inherit()).output().await.expect("the script is there");
    assert!(installed.status.success(), "scripts/setup.sh seaweedfs has failed");
    let identity = serde_json::json!({
        "name": KEY_ID,
        "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET_KEY}],
        "actions": ["Admin", "Read", "Write", "List"],
    });
    let accounts = serde_json::json!({"identities": [identity]}).to_string();
    std::fs::write(dir.path().join("accounts.json"), accounts).expect("writable");
    let port_of = |address: &str| address.rsplit_once(':').expect("an address has a port").1.to_owned();
    Command::new(String::from_utf8_lossy(&installed.stdout).trim())
        .args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"])
        // Without peers, the master need not wait for an election.
        .args(["-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=100"])
        .args(["-s3", "-s3.config=accounts.json", "-s3.port.iceberg=0", &format!("-s3.port={}", port_of(address))])
        .args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"])
        .args(PORTS.map(|option| format!("-{option}={}", port_of(&free_address()))))
        .current_dir(dir)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("scripts/setup.sh has named the program")
}
