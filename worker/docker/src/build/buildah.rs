//! Holds Buildah, which runs Podman's builds, to the limits that `BuildKit` keeps by itself.

use longshore_engine::EngineError;
use longshore_protocol::dockerfile::{Dockerfile, on_this_platform};
use longshore_protocol::features::Build;
use serde_json::json;

use super::context::Context;
use super::instructions;
use crate::api::{Api, QUESTION};
use crate::supervised::PidNamespace;

/// The build argument that names a build's cache scope, such as a branch or a pull request. `BuildKit` gives each scope
/// its own cache directories, and Buildah ignores the argument.
const SCOPE: &str = "BUILDKIT_CACHE_MOUNT_NS";

const SHARED_CACHE: &str = "Podman would share the directory of `RUN --mount=type=cache` with the builds of other \
                            branches and of pull requests. Remove the mount, or build on a host with Docker";

const HOST_NETWORK: &str = "a `RUN` may not use the host's network. On Podman its `--network` must be `default` or \
                            `none`, and its flags may have no backslash and no variable as a name";

/// Refuses a build that would get the host's network, and a build with a scope that would mount a cache directory. The
/// base images must have been pulled.
pub(super) async fn prepare(api: &Api, build: &Build, context: &mut Context) -> Result<(), EngineError> {
    // Buildah would pass a file with such a name through the C preprocessor.
    context.is_as_packed &= !build.file.as_bytes().ends_with(b".in");
    let mut flags: Vec<_> = context.dockerfile.iter().flat_map(flags_of_runs).collect();
    for base in &context.bases {
        flags.extend(triggers(api, &on_this_platform(base)).await?.iter().flat_map(flags_of_runs));
    }
    let reason = if flags.iter().any(|flags| may_use_host_network(flags)) {
        HOST_NETWORK
    } else if build.args.contains_key(SCOPE) && flags.iter().any(|flags| may_mount_cache(flags)) {
        SHARED_CACHE
    } else {
        return Ok(());
    };
    Err(EngineError::BuildFailed { reason: reason.to_owned() })
}

/// The query parameter that gives each `RUN` a network of its own, in place of the host's. Buildah does not stop a `RUN`
/// when the client disconnects, so the build also joins `processes`, which the worker can end.
pub(super) fn namespaces(processes: Option<&PidNamespace>) -> (&'static str, String) {
    let mut options = vec![json!({"Name": "network", "Host": false})];
    options.extend(processes.map(|namespace| json!({"Name": "pid", "Path": namespace.path()})));
    ("nsoptions", json!(options).to_string())
}

/// An image's `ONBUILD` instructions. Podman reports them only in the image's history, as they were written.
async fn triggers(api: &Api, image: &str) -> Result<Vec<Dockerfile>, EngineError> {
    let Some(id) = api.inspect_image(image).await?.and_then(|found| found.id) else { return Ok(Vec::new()) };
    let history = api.limited("history", QUESTION, api.client().image_history(&id)).await?;
    let trigger = |made_by: &str| Some(Dockerfile(made_by.to_lowercase().split_once("onbuild")?.1.trim().to_owned()));
    Ok(history.iter().filter_map(|entry| trigger(&entry.created_by)).collect())
}

/// The flags of each `RUN` as one text, in lower case and without quotes.
fn flags_of_runs(dockerfile: &Dockerfile) -> Vec<String> {
    let flags = |instruction: &str| {
        let line = instructions::first_line(instruction).0.to_lowercase().replace(char::is_whitespace, " ");
        let line = line.strip_prefix("onbuild").unwrap_or(&line).trim_start();
        let flags = &line[..line.len() - instructions::arguments(line).len()];
        Some(flags.strip_prefix("run")?.replace(['"', '\''], ""))
    };
    instructions::split(dockerfile).into_iter().filter_map(flags).collect()
}

fn may_mount_cache(flags: &str) -> bool {
    flags.contains("--mount") && (flags.contains("cache") || flags.contains('$'))
}

fn may_use_host_network(flags: &str) -> bool {
    // A backslash can hide any flag.
    flags.contains('\\')
        || flags.split_whitespace().filter_map(|word| word.strip_prefix("--")).any(|flag| {
            let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
            name.contains('$') || name == "network" && !matches!(value, "default" | "none")
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(instruction: &str, question: fn(&str) -> bool) -> bool {
        flags_of_runs(&Dockerfile(format!("FROM a\n{instruction}\n"))).iter().any(|flags| question(flags))
    }

    #[test]
    fn a_cache_mount_is_found_however_it_is_spelled() {
        for (instruction, expected) in [
            ("RUN --mount=type=cache,target=/c make", true),
            ("onbuild run --network=none --mount=type=ca\\\nche,target=/c make", true),
            ("RUN --mount=type=\"ca\"che,target=/c make", true),
            ("RUN --mount=type=$KIND,target=/c make", true),
            ("RUN --mount=type=tmpfs,target=/t pip install --no-cache-dir tool", false),
        ] {
            assert_eq!(has(instruction, may_mount_cache), expected, "{instruction}");
        }
    }

    #[test]
    fn the_hosts_network_is_found_however_it_is_spelled() {
        for (instruction, expected) in [
            ("RUN --network=host make", true),
            ("ONBUILD RUN --network=none --net\\\nwork='host' make", true),
            ("RUN --network=$WHICH make", true),
            ("RUN --$FLAG make", true),
            ("RUN \x0c--network=host make", true),
            ("RUN --mount=type=tmpfs,target=/a\\ b --network=host make", true),
            ("RUN --net\\\\\nwork=host make", true),
            ("RUN --mount=type=tmpfs,target=/a \\\n  --network=none \\\n  echo a\\ b", false),
            ("RUN --network=none --mount=type=tmpfs,target=$DIR docker run --network=host tool", false),
            ("COPY --chown=$USER . .", false),
        ] {
            assert_eq!(has(instruction, may_use_host_network), expected, "{instruction}");
        }
    }
}
