//! The command that starts a Git host's runner program.

use longshore_repositories::forges::Registration;
use longshore_supervisor::calls::Start;
use serde_json::{Value, json};

use crate::fleet::script;
use crate::profile::Profile;

/// By this tag a new leader finds the program among a sandbox's processes.
pub(crate) const TAG: &str = "runner";

/// The ports at which the cache's relay listens for the job and for the coordinator. They are above Linux's ephemeral
/// ports.
const JOB_PORT: u16 = 61731;
pub(crate) const COORDINATOR_PORT: u16 = 61732;

const TOOL_CACHE: &str = "/opt/hostedtoolcache";

const JOB_STARTED: &str = "/opt/longshore/job-started.sh";
const SHARE_WORKSPACE: &str = "/opt/longshore/share-workspace";

/// Where `scripts/engine.cjs` listens, and the image name for which it runs steps in the sandbox itself.
const ENGINE_SOCKET: &str = "/opt/longshore/engine.sock";
const SANDBOX_IMAGE: &str = "longshore-sandbox";

/// What a job's containers call the sandbox.
const SANDBOX_NAME: &str = "runner.internal";

/// Longer than Gitea lets a job run.
const UNLIMITED: &str = "168h";

pub(crate) fn of(profile: &Profile, registration: Registration) -> Start {
    let mut variables =
        vec![("RUNNER_TOOL_CACHE", TOOL_CACHE.to_owned()), ("LONGSHORE_REGISTRATION", registration.config.0)];
    let mut arguments = vec![profile.repository.forge.to_string()];
    if !profile.is_github() {
        variables.push(("LONGSHORE_CONFIG", config_with_agent(profile).to_string()));
        variables.push(("LONGSHORE_CONFIG_WITHOUT_AGENT", config_without_agent(profile).to_string()));
        let address = if profile.label.docker { "0.0.0.0" } else { "127.0.0.1" };
        arguments.extend([address.to_owned(), JOB_PORT.to_string(), COORDINATOR_PORT.to_string()]);
        if !profile.label.docker {
            arguments.extend([ENGINE_SOCKET, SANDBOX_IMAGE].map(str::to_owned));
        }
    } else if profile.is_warm {
        variables.push(("ACTIONS_RUNNER_HOOK_JOB_STARTED", JOB_STARTED.to_owned()));
    }
    Start {
        env: variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        tag: Some(TAG.to_owned()),
        ..script(include_str!("scripts/start.sh"), &arguments.iter().map(String::as_str).collect::<Vec<_>>())
    }
}

/// The address of the cache service for a job's steps.
pub(crate) fn cache_url(profile: &Profile) -> String {
    format!("http://{}:{JOB_PORT}/", sandbox_host(profile))
}

fn sandbox_host(profile: &Profile) -> &'static str {
    if profile.label.docker { SANDBOX_NAME } else { "127.0.0.1" }
}

/// The configuration of Gitea's runner beside `scripts/agent.cjs`.
fn config_with_agent(profile: &Profile) -> Value {
    let mut config = if profile.label.docker {
        in_container(profile)
    } else {
        let mut config = common_config(profile, &format!("docker://{SANDBOX_IMAGE}"));
        // On a named network, the request that creates a service has the service's name.
        config["container"] = json!({ "docker_host": format!("unix://{ENGINE_SOCKET}"), "network": "sandbox" });
        config
    };
    config["cache"] = json!({ "enabled": false });
    config["runner"]["envs"]["ACTIONS_CACHE_URL"] = cache_url(profile).into();
    config
}

/// The configuration for an image without Node. The runner's own cache server begins empty, and ends with the job.
fn config_without_agent(profile: &Profile) -> Value {
    let mut config = if profile.label.docker {
        in_container(profile)
    } else {
        let mut config = common_config(profile, "host");
        config["runner"]["hooks"] = json!({ "job_started": JOB_STARTED });
        config
    };
    config["cache"] = json!({ "dir": "/opt/longshore/cache", "host": sandbox_host(profile) });
    config
}

/// Gitea's runner serves `services` only for a job in a container. So with Docker, steps run in a container of the
/// label's image, which mounts the warm directories. The script replaces `@HOME@`.
fn in_container(profile: &Profile) -> Value {
    let label = &profile.label;
    let outside_home = label.warm.iter().map(String::as_str).filter(|path| path.starts_with('/'));
    let shared = ["@HOME@", TOOL_CACHE, SHARE_WORKSPACE].into_iter().chain(outside_home);
    let mut options: Vec<_> = shared.map(|path| format!("--volume '{path}:{path}'")).collect();
    options.push("--volume /workspace:/opt/longshore/sandbox/workspace".to_owned());
    options.push(format!("--add-host {SANDBOX_NAME}:host-gateway"));
    let mut config = common_config(profile, &format!("docker://{}", label.image));
    config["runner"]["hooks"] = json!({ "job_started": SHARE_WORKSPACE });
    config["container"] = json!({ "options": options.join(" "), "valid_volumes": ["**"], "docker_timeout": "2m" });
    config
}

/// `place` says where the runner executes steps.
fn common_config(profile: &Profile, place: &str) -> Value {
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
        },
        "host": { "workdir_parent": "/opt/longshore/act" },
    })
}

#[cfg(test)]
mod tests {
    use longshore_protocol::secret::SecretValue;

    use super::*;
    use crate::profile::tests::{on_gitea, profile};

    fn start(profile: &Profile) -> Start {
        of(profile, Registration { id: 1, config: SecretValue("credentials".to_owned()) })
    }

    fn arguments(start: &Start) -> String {
        start.argv.split(|word| word == "longshore").next_back().unwrap().join(" ")
    }

    fn configs(start: &Start) -> [Value; 2] {
        ["LONGSHORE_CONFIG", "LONGSHORE_CONFIG_WITHOUT_AGENT"]
            .map(|name| serde_json::from_str(&start.env[name]).unwrap())
    }

    #[test]
    fn the_runner_of_github_gets_a_hook_only_for_warm_directories() {
        let start = |is_cold: bool| start(&profile("github", &json!({ "cold": is_cold }), &json!({}), false));
        let cold = start(true);
        assert_eq!(
            json!(cold.env),
            json!({ "LONGSHORE_REGISTRATION": "credentials", "RUNNER_TOOL_CACHE": TOOL_CACHE })
        );
        assert_eq!(arguments(&cold), "github");
        assert_eq!((cold.tag.as_deref(), cold.workdir.as_deref()), (Some(TAG), Some("/")));
        assert_eq!(start(false).env["ACTIONS_RUNNER_HOOK_JOB_STARTED"], JOB_STARTED);
    }

    #[test]
    fn without_docker_the_steps_run_in_the_sandbox_itself() {
        let start = start(&on_gitea(&json!({})));
        assert_eq!(arguments(&start), "gitea 127.0.0.1 61731 61732 /opt/longshore/engine.sock longshore-sandbox");
        let [with_agent, without] = configs(&start);
        assert_eq!(with_agent["runner"]["labels"], json!(["small:docker://longshore-sandbox"]));
        assert_eq!(with_agent["runner"]["envs"]["ACTIONS_CACHE_URL"], "http://127.0.0.1:61731/");
        assert_eq!(with_agent["container"]["docker_host"], "unix:///opt/longshore/engine.sock");
        assert_eq!(with_agent["cache"], json!({ "enabled": false }));
        assert_eq!(without["runner"]["labels"], json!(["small:host"]));
        assert_eq!(without["runner"]["hooks"], json!({ "job_started": JOB_STARTED }));
        assert_eq!(without["cache"]["host"], "127.0.0.1");
    }

    #[test]
    fn with_docker_the_steps_run_in_a_container_that_mounts_the_warm_directories() {
        let start = start(&on_gitea(&json!({ "docker": true, "warm": ["/var/cache", "~/.cache"] })));
        assert_eq!(arguments(&start), "gitea 0.0.0.0 61731 61732");
        let configs = configs(&start);
        assert_eq!(configs[0]["runner"]["envs"]["ACTIONS_CACHE_URL"], "http://runner.internal:61731/");
        for config in configs {
            assert_eq!(config["runner"]["labels"], json!(["small:docker://runner"]));
            let options = config["container"]["options"].as_str().unwrap();
            assert!(options.contains("--volume '/var/cache:/var/cache'") && !options.contains('~'), "{options}");
        }
    }
}
