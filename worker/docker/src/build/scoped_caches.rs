//! Refuses the builds whose cache directories Podman would share between scopes. `BuildKit` keeps them apart by a build
//! argument, which Podman ignores. No scoped build then reads such a directory, so it does not matter who writes one.

use longshore_engine::EngineError;
use longshore_protocol::dockerfile::{Dockerfile, on_this_platform};
use longshore_protocol::features::Build;

use super::context::Context;
use super::instructions;
use crate::api::{Api, QUESTION};

const SCOPE: &str = "BUILDKIT_CACHE_MOUNT_NS";

/// The base images must have been pulled.
pub(super) async fn check(api: &Api, build: &Build, context: &Context) -> Result<(), EngineError> {
    if !build.args.contains_key(SCOPE) {
        return Ok(());
    }
    let mut mounts = context.dockerfile.as_ref().is_some_and(may_mount_cache);
    for base in &context.bases {
        mounts = mounts || triggers(api, &on_this_platform(base)).await?.iter().any(may_mount_cache);
    }
    let reason = "Podman would share the directory of `RUN --mount=type=cache` with the builds of other branches and of \
                  pull requests. Remove the mount, or build on a host with Docker";
    if mounts { Err(EngineError::BuildFailed { reason: reason.to_owned() }) } else { Ok(()) }
}

/// An image's `ONBUILD` instructions. Podman reports them only in the image's history.
async fn triggers(api: &Api, image: &str) -> Result<Vec<Dockerfile>, EngineError> {
    let Some(id) = api.inspect_image(image).await?.and_then(|found| found.id) else { return Ok(Vec::new()) };
    let history = api.limited("history", QUESTION, api.client().image_history(&id)).await?;
    let trigger = |made_by: &str| Some(Dockerfile(made_by.split_once("ONBUILD ")?.1.to_owned()));
    Ok(history.iter().filter_map(|entry| trigger(&entry.created_by)).collect())
}

fn may_mount_cache(dockerfile: &Dockerfile) -> bool {
    let may_mount = |instruction: &str| {
        let line = instructions::first_line(instruction).0.to_lowercase();
        let line = line.strip_prefix("onbuild").unwrap_or(&line).trim_start();
        let flags = line[..line.len() - instructions::arguments(line).len()].replace(['"', '\'', '\\'], "");
        flags.contains("--mount") && (flags.contains("cache") || flags.contains('$'))
    };
    instructions::split(dockerfile).into_iter().any(may_mount)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_mount_is_found_however_it_is_spelled() {
        for (instruction, expected) in [
            ("RUN --mount=type=cache,target=/c make", true),
            ("onbuild run --network=none --mount=type=ca\\\nche,target=/c make", true),
            ("RUN --mount=type=\"ca\"che,target=/c make", true),
            ("RUN --mount=type=$KIND,target=/c make", true),
            ("RUN --mount=type=tmpfs,target=/t pip install --no-cache-dir tool", false),
        ] {
            assert_eq!(may_mount_cache(&Dockerfile(format!("FROM a\n{instruction}\n"))), expected, "{instruction}");
        }
    }
}
