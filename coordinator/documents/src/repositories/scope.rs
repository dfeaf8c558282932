//! Isolates the caches of some runs from the rest of their tenant. Each pull request from a fork has its own *scope*,
//! and so does each ref whose run gets a secret that is limited to some branches or tags. Runs outside a scope can
//! neither read nor poison its caches.

use longshore_pipeline::Pipeline;

/// The environment variable that names a run's cache scope. If a run has isolated caches, each of its steps gets this
/// variable, which makes the scope part of the step's cache key.
const VARIABLE: &str = "LONGSHORE_SCOPE";

/// The prefix for the keys of a scoped run's cache directories.
const KEY_PREFIX: &str = "longshore-scope:";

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
    Ok(())
}

/// Moves the cached steps and the cache directories of a pipeline into `scope`.
pub fn scope_caches(pipeline: &mut Pipeline, scope: &str) {
    for step in &mut pipeline.steps {
        for cache in &mut step.spec.features.shape.caches {
            cache.key = format!("{KEY_PREFIX}{}", scoped(&cache.key, scope));
        }
        step.spec.env.insert(VARIABLE.to_owned(), scope.to_owned());
    }
}

/// Derives a name that is different in each scope, and that stays within the length limit for names.
pub fn scoped(name: &str, scope: &str) -> String {
    let hash = blake3::hash(format!("{scope}\0{name}").as_bytes()).to_hex();
    format!("{}-{}", name.chars().take(30).collect::<String>(), &hash[..32])
}
