//! Explains a cache miss for `longshore why`: why a step ran although it has a cache key.

use longshore_pipeline::{PlannedStep, duration_text};
use longshore_protocol::{PoolName, WorkerId};

use super::words::{self, list};
use crate::journal::CacheLook;

/// Explains the cache miss of a step whose sources become part of an image that leaves the fleet.
pub(super) const EXPORTED: &str = "the cache had no result for the same image, earlier steps, command, environment and \
     sources; all its sources count, because they end up in the image of a `push` or of `snapshot: always`";

/// Builds the sentence that explains a cache miss. `look` lists the workers whose local caches were considered. It is
/// `None` if the coordinator looked in its own cache records instead.
pub(super) fn missed(key: &str, look: Option<&CacheLook>, owner: Option<&WorkerId>, pool: &PoolName) -> String {
    let reason = look.map_or_default(|look| format!(": {}", reason(look, owner, pool)));
    format!("no snapshot was found for its cache key {key}{reason}")
}

/// Builds the sentence that explains a cache miss for a step without an explicit `cache.key`.
pub(super) fn no_result(step: &PlannedStep) -> String {
    let rule = step.cache.as_ref();
    let content = if rule.is_some_and(|rule| !rule.files.is_empty()) { "`files`" } else { "sources" };
    let age = rule.and_then(|rule| rule.ttl_ms).map_or_default(|ttl| format!(" of the last {}", duration_text(ttl)));
    format!("the cache had no result{age} for the same image, earlier steps, command, environment and {content}")
}

fn reason(look: &CacheLook, owner: Option<&WorkerId>, pool: &PoolName) -> String {
    let has = list(look.has.iter().map(words::worker));
    if owner.is_some_and(|owner| look.has.contains(owner)) {
        return format!("{has} had reported one, but it was gone or belonged to another version of the image");
    }
    if !look.has.is_empty() {
        return format!("{has} had reported one, but the step had to run where the files of its parent are");
    }
    let workers = match look.asked {
        0 => return format!("pool {pool} had no live worker"),
        1 => format!("the only live worker of pool {pool}"),
        n => format!("none of the {n} live workers of pool {pool}"),
    };
    let had = if look.asked == 1 { "had not reported one" } else { "had reported one" };
    let silent = match look.silent {
        0 => String::new(),
        n => format!("; {n} had not reported any snapshots yet"),
    };
    format!("{workers} {had} ({}){silent}", list(&look.named))
}
