//! What the unit tests of several modules share.

use std::sync::Arc;

use longshore_core::journal::Millis;
use longshore_documents::sandboxes::SandboxState::{self, Ended, Running, Stopped, Stored};
use longshore_documents::sandboxes::{Container, Ending, OnTimeout, Place, Ports, Record};
use longshore_driver::leadership::while_leading;
use longshore_protocol::event::AttemptId;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::link::Reach;
use longshore_protocol::process::watch;
use longshore_protocol::{Attempt, BlobHash, ExecutionId, PoolName, RunId, SnapshotId};
use longshore_service::Service;
use longshore_storage::blobs::Blobs;
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::store::sqlite::SqliteStore;
use longshore_supervisor::calls::Settings;
use tempfile::TempDir;

use crate::launch::Launch;
use crate::table::Table;
use crate::{Action, Instruction, Recipe, Sandbox, SandboxConfig, Sandboxes};

/// The memory of a sandbox that asks for none.
pub(crate) const MEMORY_BYTES: u64 = 600 << 20;

/// Sandboxes that can plan, but have no driver and no worker. The operator overcommits memory twofold.
pub(crate) async fn planner() -> (Sandboxes, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let store = SqliteStore::open(&dir.path().join("state.db")).await.unwrap();
    let blob_dir = dir.path().join("blobs");
    let blobs = Blobs::open(&blob_dir, None, 1 << 20).await.unwrap();
    let service = Service::new(Arc::new(store), blobs, ChunkFiles::in_blobs(&blob_dir));
    let config = SandboxConfig {
        image: "base-image".to_owned(),
        pool: PoolName::default(),
        memory_bytes: MEMORY_BYTES,
        overcommit: 2,
        spares: 0,
        history: 0,
        domain: None,
    };
    (Sandboxes::new(config, Arc::new(service)), dir)
}

pub(crate) fn launch(template: &str) -> Launch {
    let container = Container {
        image: "i".to_owned(),
        files: None,
        memory_bytes: MEMORY_BYTES,
        cpus: None,
        equipment: Box::default(),
    };
    Launch { tenant: "acme".to_owned(), template: template.to_owned(), container, egress: None }
}

/// Parses lines such as `RUN make`, `RUN@user make`, `ENV A=b`, `USER app`, `WORKDIR /w` and `COPY FROM TO [OWNER]`.
pub(crate) fn recipe(lines: &[&str]) -> Recipe {
    let instructions = lines.iter().map(|line| Instruction { action: action(line), nonce: None }).collect();
    Recipe { image: "i".to_owned(), instructions }
}

fn action(line: &str) -> Action {
    let (keyword, rest) = line.split_once(' ').unwrap();
    let text = rest.to_owned();
    match keyword {
        "ENV" => {
            Action::Env(rest.split_once('=').map(|(name, value)| (name.into(), value.into())).into_iter().collect())
        }
        "USER" => Action::User(text),
        "WORKDIR" => Action::Workdir(text),
        "COPY" => {
            let mut words = rest.split(' ').map(str::to_owned);
            let from = words.next().unwrap();
            let to = words.next().unwrap();
            Action::Copy { files: (BlobHash::of(b""), 0), from, to, owner: words.next(), mode: None }
        }
        _ => Action::Run { script: text, user: keyword.strip_prefix("RUN@").map(str::to_owned) },
    }
}

pub(crate) fn place(worker: &str) -> Place {
    let id = "00000000-0000-0000-0000-000000000001".parse().unwrap();
    let claim = AttemptId { run: RunId(id), execution: ExecutionId(id), attempt: Attempt(1) };
    Place { claim, worker: worker.parse().unwrap() }
}

pub(crate) fn files() -> KeptFiles {
    let snapshot = SnapshotId("s".to_owned());
    KeptFiles { snapshot, made_by: place("old").claim, engine: "e".into(), image: None, bytes: 1 }
}

pub(crate) fn running(times_out_at_ms: Millis) -> SandboxState {
    Running { place: place("old"), times_out_at_ms }
}

pub(crate) fn stopped(paused_at_ms: Millis) -> SandboxState {
    Stopped { place: place("old"), paused_at_ms }
}

pub(crate) fn stored(paused_at_ms: Millis) -> SandboxState {
    Stored { files: files(), paused_at_ms }
}

pub(crate) fn ended(ended_at_ms: Millis) -> SandboxState {
    Ended { ending: Ending::Killed, ended_at_ms }
}

pub(crate) fn record(state: SandboxState) -> Record {
    Record {
        id: "0a1b".to_owned(),
        former_runs: Vec::new(),
        tenant: "acme".to_owned(),
        template: "base".to_owned(),
        container: Container {
            equipment: Box::default(),
            image: "debian".to_owned(),
            files: None,
            memory_bytes: 1,
            cpus: None,
        },
        settings: Settings { env: [("KEY".to_owned(), "secret".to_owned())].into(), ..Settings::default() },
        service: None,
        reach: Reach { egress: None, revision: 0 },
        ports: Ports::default(),
        metadata: [].into(),
        token: String::new(),
        created_at_ms: 0,
        timeout_ms: 60,
        on_timeout: OnTimeout::Pause,
        retention_ms: None,
        lost_processes: false,
        is_starting: false,
        request_id: None,
        state,
    }
}

/// Loads records into a table, as a new leader does. The returned term is already over, so it runs no task.
pub(crate) async fn load(table: &Table, records: Vec<Record>) -> Vec<Arc<Sandbox>> {
    let (leads, leading) = watch::channel(true);
    let mut leads = Some(leads);
    let mut loaded = Vec::new();
    while_leading(leading, |term| {
        loaded = table.load(term, records.clone());
        // Without its sender, `while_leading` returns.
        leads.take();
        std::future::ready(())
    })
    .await;
    loaded
}
