//! Computes the recipes of a run's cached steps. A recipe is a cache key without the image.

use longshore_pipeline::{Pipeline, PlannedStep, SourceDir};
use longshore_protocol::BlobHash;
use longshore_protocol::cache::{Recipe, RecipeHash};

use super::Graph;
use super::evaluated::hash_of;

/// The hashes that determine whether a cached result is valid for a step.
#[derive(Default)]
pub(crate) struct CacheIdentity {
    /// The step's recipe (its cache key without the image), or `None` if the step is not cached.
    pub(super) recipe: Option<Box<RecipeHash>>,
    /// The hash of the source files of the step and its ancestors. See
    /// [`Common::seen_sources`](super::compact::Common::seen_sources).
    pub(super) seen_sources: Option<BlobHash>,
    /// Whether the step is cached, or a cached step continues with its files.
    pub(super) is_in_cache_key: bool,
}

/// What a step's children inherit for their own cache keys.
struct Inherited {
    recipe: RecipeHash,
    /// The hash of the sources of the step and its ancestors.
    sources: BlobHash,
    /// Whether the cache key leaves out the content of some of the sources.
    omits_sources: bool,
    /// Whether the step has `cache.only_files`. Its full sources are then copied into its children instead, but must
    /// still count as inherited in the children's cache keys.
    withholds_sources: bool,
}

/// The cache identity of each step, in the pipeline's order.
pub(super) fn of_steps(tenant: &str, pipeline: &Pipeline, graph: &Graph) -> Vec<CacheIdentity> {
    let steps = &pipeline.steps;
    // A recipe (a cache key without the image) depends on the recipes of all ancestors. Most pipelines have no cache
    // key, so compute only the recipes that are needed.
    let mut wanted: Vec<bool> = steps.iter().map(PlannedStep::is_cached).collect();
    for step in (0..steps.len()).rev() {
        if let Some(parent) = graph.parent[step] {
            wanted[parent] |= wanted[step];
        }
    }
    let mut all: Vec<Option<Inherited>> = Vec::with_capacity(steps.len());
    let mut identities = Vec::with_capacity(steps.len());
    for (index, step) in steps.iter().enumerate() {
        // The parent's recipe is already computed, because a parent is listed before its children.
        let parent = graph.parent[index].and_then(|parent| all[parent].as_ref());
        let has_children = graph.children[index] > 0;
        let own = wanted[index].then(|| inherit(tenant, step, parent, has_children));
        let identity = own.as_ref().filter(|_| step.is_cached()).map(|own| CacheIdentity {
            recipe: Some(Box::new(own.recipe.clone())),
            seen_sources: own.omits_sources.then(|| own.sources.clone()),
            is_in_cache_key: true,
        });
        identities.push(identity.unwrap_or(CacheIdentity { is_in_cache_key: wanted[index], ..Default::default() }));
        all.push(own);
    }
    identities
}

/// Computes a step's recipe (its cache key without the image) from its parent's recipe. P36: the recipe normally
/// includes the inherited source files. They are left out if the step has children and sets `cache.key` or
/// `cache.files`, because outdated sources are then updated before the children run. Exported sources are never left
/// out.
fn inherit(tenant: &str, step: &PlannedStep, parent: Option<&Inherited>, has_children: bool) -> Inherited {
    let mut recipe = recipe(tenant, step, parent.map(|parent| &parent.recipe));
    let mut omits_sources = step.is_cached_across_sources() && !step.sources.is_empty() && !step.has_exported_sources();
    if let Some(parent) = parent.filter(|parent| parent.omits_sources) {
        if step.is_cached_across_sources() && has_children {
            omits_sources = true;
        } else {
            recipe = recipe.with(&parent.sources);
        }
    }
    let own: Vec<_> = step.sources.iter().map(SourceDir::content_hash).collect();
    let sources = hash_of(&(parent.map(|parent| &parent.sources), own));
    // An exported step gets a key that no other step has, even if its recipe already covers its sources. A snapshot
    // that was made for the fleet alone may have a layer with other sources.
    if step.has_exported_sources() {
        recipe = recipe.with(&hash_of(&("exported", &sources)));
    } else if !has_children && parent.is_some_and(|parent| parent.withholds_sources) {
        recipe = recipe.with(&sources);
    }
    Inherited { recipe, sources, omits_sources, withholds_sources: step.only_files().is_some() }
}

fn recipe(tenant: &str, step: &PlannedStep, parent: Option<&RecipeHash>) -> RecipeHash {
    // Skip sources that were never uploaded. A step with such a source fails before it starts anyway.
    let sources = step.sources.iter().filter_map(|source| Some((source.content_hash()?, source.target.as_str())));
    let recipe = Recipe::new(tenant, step.cache_key.as_deref(), parent, &step.spec, sources);
    recipe.with_files(step.cache.as_ref().and_then(|cache| cache.files_hash.as_ref())).hash()
}
