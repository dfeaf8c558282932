//! Implements the trait [`Host`] for a Docker Engine.

use longshore_engine::layers::DiskUsage;
use longshore_engine::{EngineError, EngineInfo, ExecMode, Host, WorkerSetup};
use longshore_protocol::{EngineId, WorkerId};

use super::unenforced;
use crate::api::identity_of;
use crate::{DockerEngine, recovery, setup, traces};

impl Host for DockerEngine {
    async fn info(&self) -> Result<EngineInfo, EngineError> {
        let client = self.parts.api.client();
        let info = self.parts.api.info().await?;
        self.parts.api.note_data_root(&info);
        self.parts.storage.note(&info);
        self.parts.identity.get_or_init(|| identity_of(&info));
        let version = client.client_version();
        let is_gvisor = |name: &String| {
            let path = info.runtimes.as_ref().and_then(|all| all.get(name)?.path.as_ref());
            [name].into_iter().chain(path).any(|text| text.contains("runsc") || text.contains("gvisor"))
        };
        let gvisor_by_default = info.default_runtime.clone().filter(is_gvisor);
        self.parts.supervisors.note_engine(&info, gvisor_by_default.is_some());
        let product = if self.parts.api.is_podman() { "Podman " } else { "" };
        Ok(EngineInfo {
            unenforced: unenforced::of(&info, || std::fs::read_to_string("/proc/meminfo").unwrap_or_default()),
            gvisor_by_default,
            id: EngineId::from(info.id.unwrap_or_default()),
            version: format!("{product}{}", info.server_version.unwrap_or_default()),
            api_version: format!("{}.{}", version.major_version, version.minor_version),
            storage_driver: info.driver.unwrap_or_default(),
            data_root: info.docker_root_dir.unwrap_or_default(),
            cpus: info.ncpu.and_then(|cpus| u32::try_from(cpus).ok()).filter(|cpus| *cpus > 0),
            memory_bytes: info.mem_total.and_then(|bytes| u64::try_from(bytes).ok()).filter(|bytes| *bytes > 0),
        })
    }

    async fn begin(&self, duty: WorkerSetup) -> Result<(), EngineError> {
        self.parts.api.set_worker(&duty.worker);
        Box::pin(recovery::at_start(&self.parts, &duty.dir)).await?;

        if duty.runtime.is_some() {
            return Box::pin(setup::begin_under_runtime(&self.parts, duty)).await;
        }
        setup::begin(&self.parts, duty).await;
        Ok(())
    }

    async fn exec_mode(&self) -> Result<ExecMode, EngineError> {
        Ok(self.parts.supervisors.exec_mode().await)
    }

    fn proxies(&self) -> Vec<(String, String)> {
        self.parts.proxies.below(&[])
    }

    async fn end(&self) {
        self.parts.ipv6.end().await;
        self.parts.next_load.end().await;
        // Stop the helper containers before removing the containers that hold network namespaces. Some
        // Engines can deadlock when several containers end at the same time.
        self.parts.supervisors.end_helpers().await;
        let settle = Box::pin(recovery::settle(&self.parts, |worker| worker.as_str() == self.parts.api.worker()));
        if let ((), (), Err(error)) = tokio::join!(self.parts.namespaces.end(), self.parts.snapshots.end(), settle) {
            tracing::warn!(%error, "cannot sync the caches, so a reboot may drop them");
        }
    }

    async fn mark(&self, worker: &WorkerId) -> Result<(), EngineError> {
        traces::mark(&self.parts.api, worker).await
    }

    async fn holds(&self, worker: &WorkerId) -> Result<bool, EngineError> {
        traces::holds(&self.parts, worker).await
    }

    async fn disk_usage(&self) -> Result<Option<DiskUsage>, EngineError> {
        self.parts.storage.disk_usage().await
    }
}
