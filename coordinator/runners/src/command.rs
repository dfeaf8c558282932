//! The command that starts a Git host's runner program.

use longshore_repositories::forges::Registration;
use longshore_supervisor::calls::Start;
use serde_json::{Value, json};

use crate::fleet::script;
use crate::profile::Profile;

/// By this tag a new leader finds the program among a sandbox's processes.
pub(crate) const TAG: &str = "runner";

const TOOL_CACHE: &str = "/opt/hostedtoolcache";

/// Where jobs in containers have their workspaces, the list of earlier ones, and the script that links those.
const WORKSPACES: &str = "/opt/longshore/work";
const EARLIER_WORKSPACES: &str = "/opt/longshore/cache/workspaces";
const LINK_WORKSPACES: &str = "/opt/longshore/link-workspaces";

/// What a job's containers call the sandbox, in which the cache server of Gitea's runner listens.
const SANDBOX_NAME: &str = "runner.internal";

/// Longer than Gitea lets a job run.
const UNLIMITED: &str = "168h";

pub(crate) fn of(profile: &Profile, registration: Registration) -> Start {
    let mut variables =
        vec![("RUNNER_TOOL_CACHE", TOOL_CACHE.to_owned()), ("LONGSHORE_REGISTRATION", registration.config.0)];
    if profile.is_warm {
        variables.push(("LONGSHORE_ORIGIN", profile.repository.url.trim_end_matches(".git").to_owned()));
    }
    if !profile.is_github() {
        variables.push(("LONGSHORE_CONFIG", gitea_config(profile).to_string()));
    }
    Start {
        env: variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        tag: Some(TAG.to_owned()),
        ..script(include_str!("scripts/start.sh"), &[&profile.repository.forge.to_string()])
    }
}

/// Gitea's runner serves `services` only for a job in a container. So with Docker, steps run in a container of the
/// label's image, which mounts the warm directories. The script replaces `@HOME@`.
fn gitea_config(profile: &Profile) -> Value {
    let label = &profile.label;
    let (place, cache_host, hook) = if label.docker {
        (format!("docker://{}", label.image), SANDBOX_NAME, LINK_WORKSPACES)
    } else {
        ("host".to_owned(), "127.0.0.1", "/opt/longshore/job-started.sh")
    };
    let outside_home = label.warm.iter().map(String::as_str).filter(|path| path.starts_with('/'));
    let usual = ["@HOME@", TOOL_CACHE, WORKSPACES, EARLIER_WORKSPACES, LINK_WORKSPACES];
    let mounts = usual.into_iter().chain(outside_home).map(|path| format!("--volume '{path}:{path}'"));
    let options: Vec<_> = mounts.chain([format!("--add-host {SANDBOX_NAME}:host-gateway")]).collect();
    json!({
        "runner": {
            "labels": profile.runs_on.iter().map(|name| format!("{name}:{place}")).collect::<Vec<_>>(),
            "envs": { "RUNNER_TOOL_CACHE": TOOL_CACHE },
            "timeout": UNLIMITED,
            // So SIGTERM cancels the job.
            "shutdown_timeout": "0s",
            "post_task_script": "/opt/longshore/job-ended",
            // Gitea loses a job that it assigns after the runner has stopped waiting for the answer.
            "fetch_timeout": "1m",
            "hooks": { "job_started": hook },
        },
        "cache": { "dir": "/opt/longshore/cache", "host": cache_host },
        "host": { "workdir_parent": "/opt/longshore/act" },
        "container": {
            "options": options.join(" "),
            "valid_volumes": ["**"],
            "workdir_parent": WORKSPACES,
            "bind_workdir": label.docker,
            "docker_timeout": "2m",
        },
    })
}
