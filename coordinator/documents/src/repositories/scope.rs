//! Isolates the caches of some runs from the rest of their tenant. Each pull request from a fork has its own *scope*,
//! and so does each ref whose run gets an ID token, a worker's login, or a secret that is limited to some branches or
//! tags. Runs outside a scope can neither read nor poison its caches.

use longshore_pipeline::Pipeline;
use longshore_protocol::features::Build;
use longshore_protocol::job::StepSpec;

/// The environment variable that names a run's cache scope. If a run has isolated caches, each of its steps gets this
/// variable, which makes the scope part of the step's cache key.
const VARIABLE: &str = "LONGSHORE_SCOPE";

/// The prefix for the keys of a scoped run's cache directories, and for the value of its [`BUILD_ARGUMENT`].
const KEY_PREFIX: &str = "longshore-scope:";

/// `BuildKit` keeps the directories of `RUN --mount=type=cache` apart by this argument. Like every argument, it is also
/// part of the built image's name.
const BUILD_ARGUMENT: &str = "BUILDKIT_CACHE_MOUNT_NS";

/// Rejects a pipeline that tries to set its own scope.
pub fn check_unscoped(pipeline: &Pipeline) -> Result<(), String> {
    for step in &pipeline.steps {
        let is_deferred = step.deferred.as_ref().is_some_and(|deferred| deferred.env.contains_key(VARIABLE));
        let has_key = step.spec.features.shape.caches.iter().any(|cache| cache.key.starts_with(KEY_PREFIX));
        if is_deferred || has_key || step.spec.env.contains_key(VARIABLE) {
            let name = &step.name;
            return Err(format!("step {name}: only the coordinator sets {VARIABLE}, and keys with `{KEY_PREFIX}`"));
        }
    }
    check_unscoped_builds(pipeline)
}

/// Rejects a pipeline whose built images could get the names of those of a scoped run.
pub fn check_unscoped_builds(pipeline: &Pipeline) -> Result<(), String> {
    if pipeline.builds().filter_map(|build| build.args.get(BUILD_ARGUMENT)).any(|value| value.contains(KEY_PREFIX)) {
        return Err(format!("only the coordinator gives {BUILD_ARGUMENT} a value with `{KEY_PREFIX}`"));
    }
    Ok(())
}

/// Moves the cached steps, the cache directories and the built images of a pipeline into `scope`.
pub fn scope_caches(pipeline: &mut Pipeline, scope: &str) {
    pipeline.builds_mut().for_each(|build| scope_build(build, scope));
    for step in &mut pipeline.steps {
        for cache in &mut step.spec.features.shape.caches {
            cache.key = format!("{KEY_PREFIX}{}", scoped(&cache.key, scope));
        }
        step.spec.env.insert(VARIABLE.to_owned(), scope.to_owned());
    }
}

fn scope_build(build: &mut Build, scope: &str) {
    let namespace = build.args.entry(BUILD_ARGUMENT.to_owned()).or_default();
    *namespace = format!("{KEY_PREFIX}{}", scoped(namespace, scope));
    build.from.iter_mut().for_each(|parent| scope_build(parent, scope));
}

/// Whether a step's caches are in a scope.
pub fn is_scoped(step: &StepSpec) -> bool {
    step.env.contains_key(VARIABLE)
}

/// Derives a name that is different in each scope, and that stays within the length limit for names.
pub fn scoped(name: &str, scope: &str) -> String {
    let hash = blake3::hash(format!("{scope}\0{name}").as_bytes()).to_hex();
    format!("{}-{}", name.chars().take(30).collect::<String>(), &hash[..32])
}
