//! Serves a step's outgoing connections, and writes notes about network access to the step's log.

use longshore_engine::{CommandSpec, Engine, PROXY_PORT};
use longshore_protocol::features::Egress;
use longshore_protocol::job::StepSpec;
use longshore_protocol::{InfraStage, Outcome};
use longshore_supervisor::mask::Masker;

use crate::egress::{Seen, Server, direct_hosts};
use crate::state::context::Context;
use crate::step::task::{End, Task};

/// The messages that resolvers and common tools print when a DNS lookup fails, in lower case.
const FAILED_LOOKUPS: [&str; 17] = [
    "temporary failure in name resolution", // glibc
    "name or service not known",
    "name does not resolve", // musl
    "[errno -3] try again",
    "bad address '",                     // BusyBox
    "temporary failure resolving",       // apt
    "temporary error (try again later)", // apk
    "could not resolve",                 // curl, git, ssh, dnf, Gradle
    "couldn't resolve host",             // cargo
    "unable to resolve host",            // wget
    "failed to resolve",                 // urllib3
    "failed to lookup address",          // Rust
    "dial tcp: lookup",                  // Go
    "getaddrinfo",                       // Node, Ruby, PHP
    "unknownhostexception",              // Java
    "unknown host",
    "network is unreachable",
];

/// Listens for the command's connections, if the step has `internet` or `allow`. They wait until they are served.
pub(in crate::step) async fn open<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
) -> Result<Option<Box<Server>>, End> {
    let Some(wanted) = own_egress(&task.job.spec).cloned() else { return Ok(None) };
    let server = Box::pin(Server::open(&context.engine, task.workspace.container(), wanted, &context.config));
    let failed =
        |error| End { may_still_run: true, ..End::infra(InfraStage::Exec, format!("its network: {error}")).outside() };
    let server = server.await.map_err(failed)?;
    task.why_unrouted = server.why_unrouted();
    Ok(Some(server))
}

pub(in crate::step) async fn serve(server: Option<&mut Server>) -> ! {
    match server {
        Some(server) => Box::pin(server.serve()).await,
        None => std::future::pending().await,
    }
}

/// Records which hosts the command reached and which were refused. Call when the command has ended. The host names
/// could contain its secrets, so they are masked.
pub(in crate::step) async fn close(mut server: Box<Server>, task: &mut Task, has_ended_by_itself: bool) {
    // P18: nothing more is sent for a command that was stopped.
    if has_ended_by_itself {
        server.flush().await;
    }
    note_hosts(task, server.close().await).await;
}

pub(super) async fn note_hosts(task: &mut Task, seen: Seen) {
    // Host names have been converted to lower case, so mask the lower-case form of each secret too.
    let secrets: Vec<_> = task.secrets.iter().flat_map(|it| [it.value.clone(), it.value.to_lowercase()]).collect();
    let mut masker = Masker::new(secrets.iter().map(String::as_str));
    let mut mask =
        |text: &str| String::from_utf8_lossy(&[masker.push(text.as_bytes()), masker.finish()].concat()).into_owned();
    let new: Vec<_> =
        seen.reached.iter().map(|host| mask(host)).filter(|it| !task.observed.reached.contains(it)).collect();
    task.observed.reached.extend(new);
    for reason in seen.failed.values() {
        task.note(&mask(reason)).await;
    }
    for (host, reason) in seen.refused {
        task.observed.refused.push(mask(&host));
        task.note(&mask(&reason)).await;
    }
}

/// Sets the environment variables that point a command to the worker's proxy. They replace the step's own proxy
/// variables, because the step cannot reach any other proxy.
pub(super) fn give<E: Engine>(context: &Context<E>, mut command: CommandSpec, task: &Task) -> CommandSpec {
    let spec = &task.job.spec;
    let Some(wanted) = own_egress(spec) else { return command };
    command.provided.proxy = true;
    // The proxy cannot reach a step's own containers or a sandbox's services, and no released pipeline has those.
    if task.why_unrouted.is_none() && (spec.features.has_docker() || !spec.features.members().is_empty()) {
        command.env.splice(..0, without_proxies(context));
        return command;
    }
    let proxy = format!("http://127.0.0.1:{PROXY_PORT}");
    let mut direct = Vec::from(["localhost", "127.0.0.1", "::1", "0.0.0.0"].map(str::to_owned));
    direct.extend(spec.features.services.iter().map(|service| service.name.clone()));
    if task.why_unrouted.is_none() {
        direct.extend(direct_hosts(wanted, &context.config.egress, &context.engine.proxies()));
    }
    let direct = direct.join(",");
    for (name, value) in [("http_proxy", &proxy), ("https_proxy", &proxy), ("all_proxy", &proxy), ("no_proxy", &direct)]
    {
        command.env.extend([name.to_owned(), name.to_uppercase()].map(|name| (name, value.clone())));
    }
    // Node's built-in `fetch` ignores the proxy variables unless `NODE_USE_ENV_PROXY` is set.
    command.env.push(("NODE_USE_ENV_PROXY".to_owned(), "1".to_owned()));
    command
}

/// Empty values for the proxy variables of the operator's Docker configuration. The worker uses those proxies for a
/// routed container, which cannot reach them itself.
pub(super) fn without_proxies<E: Engine>(context: &Context<E>) -> Vec<(String, String)> {
    context.engine.proxies().into_iter().map(|(name, _)| (name, String::new())).collect()
}

/// What the step's own container may reach.
fn own_egress(spec: &StepSpec) -> Option<&Egress> {
    spec.features.egress.as_ref().filter(|_| spec.features.members().first().is_none_or(|main| !main.is_offline))
}

/// Explains in the log why a step's DNS lookup failed, because users of other CI systems expect network access by
/// default. Call this last, since people look at a log's last line.
pub(super) async fn explain_failure(task: &mut Task, outcome: &Outcome) {
    let has_failed = matches!(outcome, Outcome::Failed { .. } | Outcome::TimedOut);
    if !has_failed || !task.observed.refused.is_empty() || !names_a_failed_lookup(task.spool.tail()) {
        return;
    }
    if let Some(why) = task.why_unrouted.take() {
        task.note(&format!("a program that ignores $HTTPS_PROXY has no network on this worker, because {why}")).await;
    } else if !task.job.spec.has_network() {
        task.note("this step has no network; if it needs one, write `network: internet` or `network: bridge`").await;
    }
}

fn names_a_failed_lookup(output: &[u8]) -> bool {
    let output = String::from_utf8_lossy(output).to_ascii_lowercase();
    FAILED_LOOKUPS.iter().any(|words| output.contains(words))
}
