//! The settings of coordinators and workers: those of a real fleet, with shorter times.

use std::sync::Arc;
use std::time::Duration;

use longshore_coordinator::StateLocation;
use longshore_core::CoreConfig;
use longshore_documents::accounts::Tokens;
use longshore_documents::repositories::RepositoryConfig;
use longshore_protocol::PoolName;
use longshore_protocol::process::simulated::Process;
use longshore_sandboxes::SandboxConfig;
use longshore_worker::BlobSource;

use super::Fleet;
use crate::histories::SimUpstream;
use crate::plan::{ADMIN, LEASE_TICKS, TENANTS};

/// A sixth of the lease (P7).
const HEARTBEAT: Duration = Duration::from_millis(2_500);

/// How long a supervisor lives without its worker (P17): longer than any host is down here.
const ORPHAN: Duration = Duration::from_mins(1);

impl Fleet {
    pub(super) fn coordinator_config(&self, process: &Process) -> longshore_coordinator::Config {
        let store = Arc::new(self.0.database.connect(Some(process.clone())));
        let mut config =
            longshore_coordinator::Config::new("sim", StateLocation::Open(store), self.0.dir.join("blobs"));
        config.tokens = Tokens::new(TENANTS.map(|tenant| (tenant.to_owned(), tenant.to_owned()))).with_admin(ADMIN);
        config.sandboxes = self.0.has_sandboxes.then(|| SandboxConfig {
            history: 0,
            image: self.0.image.reference().to_owned(),
            pool: PoolName::default(),
            memory_bytes: 512 << 20,
            overcommit: 1,
            spares: 1,
            domain: None,
        });
        if let Some(host) = self.git_host() {
            let dir = self.0.dir.join(process.name());
            let upstream = SimUpstream::new(Arc::clone(host), self.world().clone(), self.image(), dir.join("checkout"));
            config.upstream = Some(Arc::new(upstream));
            config.repositories = Some(RepositoryConfig { dir, public_url: None, bytes_max: 1 << 20 });
        }
        config.core = CoreConfig {
            lease_ticks: LEASE_TICKS,
            accept_deadline_ticks: LEASE_TICKS,
            resend_ticks: 4,
            // Simulated hosts have few snapshots, and their heartbeats shall carry changes all the same.
            repeated_entries_max: 1,
            infra_backoff_max_ms: 4_000,
            ..CoreConfig::default()
        };
        config
    }

    pub(super) fn worker_config(&self, which: usize) -> longshore_worker::Config {
        let blobs = BlobSource::Dir(self.0.dir.join("blobs"));
        let mut config = longshore_worker::Config::new("sim", self.0.dir.join(format!("worker-{which}")), blobs);
        config.slots = self.0.workers[which].slots;
        config.worker_id = format!("w{which}").parse().ok();
        config.heartbeat = HEARTBEAT;
        config.lease = Duration::from_secs(u64::from(LEASE_TICKS));
        config.orphan = ORPHAN;
        config.pull = Some(longshore_protocol::pull::PullPolicy::Missing);
        config.dial = Some(self.dial(which));
        config.drain = Duration::from_secs(5);
        config
    }
}
