//! Resolves a step's `cache`.

use super::resolver::Resolver;
use crate::file::keys::{RawCache, RawStep};
use crate::matrix::Values;
use crate::model::CacheRule;
use crate::reader::Reader as _;
use crate::syntax::tree::Node;
use crate::{limits, units};

impl Resolver<'_> {
    /// The step's key, and the rest of its rule. `None` after an error.
    pub(super) fn cache(
        &mut self,
        step: &RawStep,
        node: &Node,
        values: &Values,
    ) -> Option<(Option<String>, Option<CacheRule>)> {
        let raw = match &step.cache {
            None | Some(RawCache::Enabled(false)) => return Some((None, None)),
            Some(RawCache::Enabled(true)) => return Some((None, Some(CacheRule::default()))),
            Some(RawCache::Rule(raw)) => raw,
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
        let (key, rule) =
            (key?, CacheRule { ttl_ms: ttl_ms?, files: files.into_iter().collect::<Option<_>>()?, files_hash: None });
        let is_only_key = key.is_some() && rule == CacheRule::default();
        Some((key, (!is_only_key).then_some(rule)))
    }
}
