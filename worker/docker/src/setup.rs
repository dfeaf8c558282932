//! Prepares the Engine for a worker, and finds out whether supervisors work on it. For that, the Engine's containers
//! must see the worker's files, be allowed to execute them, and have process ids that the worker can tell apart. The
//! first container that holds a network namespace tests all of these conditions, unless an earlier worker has saved its
//! test results as [`Findings`].

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::ContainerCreateBody;
use longshore_engine::{ContainerName, EngineError, ErrorClass, ExecMode, WorkerSetup};
use longshore_protocol::backoff::Backoff;
use longshore_protocol::job::{Network, Resources};
use longshore_protocol::{Attempt, ExecutionId, Fence, WorkerId};
use uuid::Uuid;

use super::containers::{self, names_of};
use super::findings::{Findings, Subject};
use super::images::{EMPTY_IMAGE, ensure_empty_image};
use super::lifecycle;
use super::parts::Parts;
use super::supervised::Directories;

/// The delay before the first retry when the Engine does not respond. It doubles up to the maximum.
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(3);

/// How many times to try starting the test container. An unrelated problem on the host can make a start fail, but not
/// three times in a row.
const TRIES: u32 = 3;

/// Unpacks the supervisor, and starts a background task that tests whether supervisors work. A failure of the worker's
/// disk is not an error here: the worker then runs without supervisors.
pub(super) async fn begin(parts: &Arc<Parts>, duty: WorkerSetup) {
    let worker = duty.worker.clone();
    let refused = match parts.supervisors.begin(duty).await {
        Ok(true) => None,
        Ok(false) => return, // the second call for this Engine: the first one's work goes on
        Err(because) => Some(because),
    };
    parts.supervisors.set_way(None);
    let life = parts.api.life().clone();
    let parts = Arc::clone(parts);
    tokio::spawn(async move { Box::pin(life.run_until_cancelled(run(&parts, worker, refused))).await });
}

/// Prepares the Engine for an alternative runtime such as gVisor. Every container then needs a supervisor, and network
/// namespaces are not pooled. If a test container fails, the worker exits now, because otherwise every step would fail.
pub(super) async fn begin_under_runtime(parts: &Parts, duty: WorkerSetup) -> Result<(), EngineError> {
    let worker = duty.worker.clone();
    let runtime = duty.runtime.clone().unwrap_or_default();
    let dir = duty.dir.clone();
    let unusable =
        |why: String| EngineError::Unusable { reason: format!("steps cannot run under the runtime {runtime}: {why}") };
    parts.supervisors.begin(duty).await.map_err(unusable)?;
    parts.ipv6.set(false);
    // Name the test container like an attempt's container. If the worker is killed now, it then removes the container
    // after its restart.
    let name = ContainerName::of(&Fence {
        execution: ExecutionId(Uuid::new_v4()),
        attempt: Attempt(0),
        owner: worker.clone(),
    });
    let body = ContainerCreateBody {
        image: Some(EMPTY_IMAGE.to_owned()),
        host_config: Some(containers::host_config(&Resources::default())),
        ..Default::default()
    };
    ensure_empty_image(&parts.api).await?;
    let body = containers::own_network(body, Network::None, false);
    match parts.supervisors.create(name.as_str(), body, None, Resources::default()).await {
        Ok(()) => lifecycle::destroy(parts, &name).await?,
        Err(error @ EngineError::Unreachable { .. }) => return Err(error),
        Err(error) => return Err(unusable(explain(&error, &dir, false))),
    }
    if let Err(error) = parts.snapshots.remove_unfinished(&worker).await {
        tracing::debug!(%error, "unfinished snapshots could not be removed");
    }
    use_supervisors(parts, parts.supervisors.directories().await).await;
    Ok(())
}

/// Detects whether supervisors work on this Engine. If they do, keeps the pool of network namespaces filled until the
/// Engine is dropped. `refused` is the reason why supervisors cannot be used, if one is already known.
async fn run(parts: &Parts, worker: WorkerId, refused: Option<String>) {
    let file = parts.supervisors.duty().and_then(|duty| duty.findings.as_deref());
    let shared = file.zip(parts.identity.get()).map(|(file, engine)| (file, Subject::now(engine)));
    if let Some((file, subject)) = &shared
        && let Some(findings) = Findings::read(file, subject).await
    {
        if rely_on(parts, &findings).await {
            return pool_namespaces(parts).await;
        }
        drop(tokio::fs::remove_file(file).await);
    } else if let Err(error) = parts.snapshots.remove_unfinished(&worker).await {
        // Unfinished snapshots are removed only here, before any container is created or taken over. A later cleanup
        // could mistake a snapshot that is being flattened for the leftover of a crash.
        tracing::debug!(%error, "unfinished snapshots could not be removed");
    }
    let directories = parts.supervisors.directories().await;
    let tried = match refused {
        Some(because) => Err(because),
        None => try_supervisor(parts).await,
    };
    parts.supervisors.end_assumption();
    if let Err(because) = tried {
        find_ipv6(parts, &worker).await;
        tracing::info!(because, "there are no supervisors: each command is the first process of its container");
        return parts.supervisors.set_way(Some(ExecMode::Direct { because }));
    }
    // Save the test results for later workers, but only if a container was really started. None is started if the
    // worker has stopped, for example.
    if let Some((file, subject)) = shared.filter(|_| parts.namespaces.has_begun()) {
        let has_ipv6 = parts.ipv6.is_there();
        let lowers_oom_score = parts.supervisors.lowers_oom_score();
        Findings { subject, has_ipv6, lowers_oom_score }.write(file.to_owned()).await;
    }
    use_supervisors(parts, directories).await;
    if file.is_some() {
        parts.namespaces.until_wanted().await;
    }
    Box::pin(parts.namespaces.fill()).await; // boxed: it is large, and there is one in a process
}

/// Trusts an earlier worker's saved test results, so that steps can start without a test container. Returns `true` once
/// pooling network namespaces becomes worthwhile. Returns `false` if a container fails first, in which case supervisors
/// must be tested again.
async fn rely_on(parts: &Parts, findings: &Findings) -> bool {
    parts.ipv6.set(findings.has_ipv6);
    if !findings.lowers_oom_score {
        parts.supervisors.leave_oom_score();
    }
    parts.supervisors.assume();
    tokio::select! {
        biased;
        () = parts.supervisors.until_doubted() => false,
        () = parts.namespaces.until_wanted() => parts.supervisors.end_assumption(),
    }
}

async fn pool_namespaces(parts: &Parts) {
    match Box::pin(parts.namespaces.first()).await {
        Ok(()) => Box::pin(parts.namespaces.fill()).await,
        Err(error) => tracing::warn!(%error, "no network namespaces are pooled: each container gets its own"),
    }
}

/// Also deletes those `directories` that a crash has left. They must be listed before steps can create new ones.
async fn use_supervisors(parts: &Parts, directories: Option<Directories>) {
    parts.supervisors.set_way(Some(ExecMode::Supervised));
    if let (Some(directories), Ok(containers)) = (directories, parts.api.list_containers(None).await) {
        let names = containers.iter().flat_map(names_of).map(str::to_owned).collect();
        directories.retain(names).await;
    }
}

/// Detects IPv6. Retries while the Engine does not respond, and callers that need the execution mode wait meanwhile.
/// After any other failure, steps run without IPv6.
async fn find_ipv6(parts: &Parts, worker: &WorkerId) {
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    while let Err(error) = parts.ipv6.find(&parts.api, worker).await {
        if !matches!(error, EngineError::Unreachable { .. }) {
            parts.ipv6.set(false);
            tracing::warn!(%error, "it is not known whether the Engine has IPv6: steps do without it");
            return;
        }
        backoff.wait().await;
    }
}

/// Starts a container with a supervisor. `Err` says why that does not work.
async fn try_supervisor(parts: &Parts) -> Result<(), String> {
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    let mut tries = 0;
    parts.ipv6.set(true);
    loop {
        // The future is boxed because it is large.
        let Err(error) = Box::pin(parts.namespaces.first()).await else { return Ok(()) };
        let failed_to_start = matches!(error, EngineError::Refused { operation: "start", .. });
        if failed_to_start && parts.supervisors.leave_oom_score() {
            tracing::debug!(%error, "trying a supervisor without an OOM score");
            continue;
        }
        if matches!(error, EngineError::DiskFull { .. }) {
            parts.supervisors.assume(); // the worker must start, so that it can make room
        }
        // Do not count such a try, because it does not show whether supervisors work.
        let is_away = matches!(error, EngineError::Unreachable { .. } | EngineError::DiskFull { .. });
        tries += u32::from(!is_away);
        if !is_away && (error.class() != ErrorClass::Retry || tries >= TRIES) {
            let dir = parts.supervisors.duty().map_or(Path::new(""), |duty| duty.dir.as_path());
            return Err(explain(&error, dir, has_selinux(parts).await));
        }
        tracing::debug!(%error, "trying a supervisor again");
        backoff.wait().await;
    }
}

async fn has_selinux(parts: &Parts) -> bool {
    let info = parts.api.info().await;
    info.is_ok_and(|info| info.security_options.iter().flatten().any(|option| option.contains("name=selinux")))
}

/// Why supervisors do not work, with a hint.
fn explain(error: &EngineError, dir: &Path, has_selinux: bool) -> String {
    let reason = match error {
        // Omit the container's name, because the container no longer exists.
        EngineError::Refused { operation: "supervise", reason, .. } => {
            reason.split_once(": ").map_or(reason.as_str(), |(_, why)| why).to_owned()
        }
        error => error.to_string(),
    };
    let has = |texts: &[&str]| texts.iter().any(|text| reason.contains(text));
    let dir = dir.display();
    if has(&["bind source path does not exist", "no such file or directory"]) {
        format!(
            "the Engine does not see the worker's state directory {dir}: it has other files (another machine, or the \
             worker is in a container). Mount the directory at the same path on both sides. ({reason})"
        )
    } else if has(&["root network namespace"]) {
        format!(
            "this gVisor cannot set up its network on this kernel: give it the argument `--network=none`. ({reason})"
        )
    } else if has_selinux {
        format!(
            "the Engine labels its containers for SELinux, whose policy denies them the supervisor and its socket in \
             {dir}; `ausearch -m avc` shows that. Start dockerd without --selinux-enabled. ({reason})"
        )
    } else if has(&["permission denied", "operation not permitted", "exec format error"]) {
        format!(
            "the Engine's containers may not execute the supervisor in {dir}: is it on a file system mounted noexec, \
             or is the machine of another architecture? Choose another state directory. ({reason})"
        )
    } else {
        reason
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explained(operation: &'static str, reason: &str) -> String {
        let error = EngineError::Refused { operation, status: 500, reason: reason.to_owned() };
        explain(&error, Path::new("/state"), false)
    }

    #[test]
    fn a_failure_comes_with_a_hint() {
        let reason = "invalid mount config for type \"bind\": bind source path does not exist: /state/c/net.1";
        let unseen = explained("start", reason);
        assert!(unseen.contains("/state") && unseen.contains("same path"), "{unseen}");
        let noexec = explained("start", "exec: \"/dev/longshore/supervisor\": permission denied: unknown");
        assert!(noexec.contains("noexec"), "{noexec}");
        assert_eq!(explained("supervise", "longshore.w.net.1: the kernel: sorry"), "the kernel: sorry");
    }

    #[test]
    fn a_denial_by_selinux_is_not_blamed_on_the_file_system() {
        let reason = "exec: \"/dev/longshore/supervisor\": permission denied: unknown".to_owned();
        let hint =
            explain(&EngineError::Refused { operation: "start", status: 500, reason }, Path::new("/state"), true);
        assert!(hint.contains("SELinux") && !hint.contains("noexec"), "{hint}");
    }
}
