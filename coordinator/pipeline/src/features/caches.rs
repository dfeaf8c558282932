//! The pipeline key `caches`: directories that are mounted into a step and persist on the host afterwards.

use longshore_protocol::features::CacheDir;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::{self, Check, mount_point};
use crate::matrix::Values;
use crate::reader::{Reader, all};
use crate::syntax::tree::Node;

/// A directory that stays on the host.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"path": "/root/.cache"}]))]
pub(crate) struct RawCacheDir {
    /// The absolute path at which the step sees the directory.
    #[schemars(extend("examples" = ["/root/.cache"]))]
    pub(crate) path: String,
    /// Your steps with the same key share the directory. The default key is the path.
    pub(crate) key: Option<String>,
    /// Whether only one command at a time may use the directory; `false` by default.
    pub(crate) exclusive: Option<bool>,
}

pub(crate) fn read(
    reader: &mut impl Reader,
    written: &[RawCacheDir],
    list: Option<&Node>,
    values: &Values,
) -> Option<Vec<CacheDir>> {
    let places = reader.list("caches", list)?;
    all(written.iter().zip(places).map(|(cache, place)| {
        let path = reader.render(&cache.path, place.get("path"), values)?;
        let key = reader.optional(cache.key.as_ref(), place.get("key"), values, |_| Ok(()))?;
        let key = key.unwrap_or_else(|| path.clone());
        let cache = CacheDir { path, key, exclusive: cache.exclusive.unwrap_or_default() };
        reader.check(check(&cache), Some(place)).map(|()| cache)
    }))
}

pub(super) fn check(cache: &CacheDir) -> Check {
    limits::cache_key(&cache.key)?;
    mount_point("the cache", &cache.path)
}
