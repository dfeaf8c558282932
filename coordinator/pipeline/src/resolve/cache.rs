//! Resolves a step's `cache`.

use std::collections::HashMap;
use std::path::Path;

use super::resolver::Resolver;
use crate::file::keys::RawStep;
use crate::matrix::Values;
use crate::model::{CacheRule, Parent, PlannedStep, SourceDir};
use crate::reader::Reader as _;
use crate::syntax::scalars::Either;
use crate::syntax::tree::Node;
use crate::{limits, units};

impl Resolver<'_> {
    /// Returns the step's cache key and its other cache settings, or `None` after an error.
    pub(super) fn cache(
        &mut self,
        step: &RawStep,
        node: &Node,
        values: &Values,
    ) -> Option<(Option<String>, Option<CacheRule>)> {
        let raw = match &step.cache {
            None | Some(Either::Short(false)) => return Some((None, None)),
            Some(Either::Short(true)) => return Some((None, Some(CacheRule::default()))),
            Some(Either::Long(raw)) => raw,
        };
        let place = |key| node.get("cache").and_then(|cache| cache.get(key));
        let key = self.optional(raw.key.as_ref(), place("key"), values, limits::cache_key);
        let ttl_ms = self.check(raw.ttl.as_ref().map(|ttl| units::duration_ms(&ttl.0)).transpose(), place("ttl"));
        let files: Vec<_> = (raw.files.iter().flatten())
            .map(|pattern| self.optional(Some(pattern), place("files"), values, limits::cache_pattern).flatten())
            .collect();
        if raw.files.is_some() {
            self.check(limits::cache_patterns(files.len()), place("files"))?;
        }
        let only_files = raw.only_files.unwrap_or_default();
        if only_files && raw.files.is_none() {
            return self.check(Err("`only_files` needs `files`".to_owned()), place("only_files"));
        }
        let key = key?;
        let files = files.into_iter().collect::<Option<_>>()?;
        let rule = CacheRule { ttl_ms: ttl_ms?, files, files_hash: None, only_files };
        let is_only_key = key.is_some() && rule == CacheRule::default();
        Some((key, (!is_only_key).then_some(rule)))
    }
}

/// A step with `cache.only_files` gets only some of its source files. This adds its full sources to each of its
/// children, before the child's own sources. `steps` must be in topological order.
pub(crate) fn pass_on_withheld_sources(steps: &mut [PlannedStep]) {
    let mut withheld: HashMap<_, Vec<SourceDir>> = HashMap::new();
    for step in steps {
        if let Parent::Step(parent) = &step.parent
            && let Some(of_parent) = withheld.get(parent)
        {
            let is_repeated = |source: &SourceDir| {
                step.sources.iter().any(|own| {
                    own.path == source.path
                        && own.files == source.files
                        && Path::new(&own.target) == Path::new(&source.target)
                })
            };
            step.sources =
                of_parent.iter().filter(|source| !is_repeated(source)).chain(&step.sources).cloned().collect();
        }
        if step.only_files().is_some() {
            withheld.insert(step.name.clone(), step.sources.clone());
        }
    }
}
