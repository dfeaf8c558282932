//! Keeps the caches of some runs apart from the rest of their tenant: those of each pull request from a fork, and those of
//! a ref whose run gets a limited secret. Others can neither read what these have made, nor plant what these will run.

use longshore_pipeline::Pipeline;

/// Each step of such a run has it, so it is part of their cache keys.
const VARIABLE: &str = "LONGSHORE_SCOPE";

/// What the keys of their cache directories begin with.
const KEY_PREFIX: &str = "longshore-scope:";

/// Refuses a pipeline that says its scope itself.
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

pub fn scope_caches(pipeline: &mut Pipeline, scope: &str) {
    for step in &mut pipeline.steps {
        for cache in &mut step.spec.features.shape.caches {
            cache.key = format!("{KEY_PREFIX}{}", scoped(&cache.key, scope));
        }
        step.spec.env.insert(VARIABLE.to_owned(), scope.to_owned());
    }
}

/// Another name for each scope, which stays within the limits of names.
pub fn scoped(name: &str, scope: &str) -> String {
    let hash = blake3::hash(format!("{scope}\0{name}").as_bytes()).to_hex();
    format!("{}-{}", name.chars().take(30).collect::<String>(), &hash[..32])
}
