//! The recipes of a run's cached steps: their keys, without the image.

use longshore_pipeline::{Pipeline, PlannedStep};
use longshore_protocol::cache::{Recipe, RecipeHash};

use super::Graph;

/// Per step, in the pipeline's order: the hash of its recipe, or `None` if it is not cached.
pub(super) fn of_steps(tenant: &str, pipeline: &Pipeline, graph: &Graph) -> Vec<Option<Box<RecipeHash>>> {
    let steps = &pipeline.steps;
    // A recipe depends on the recipes of all ancestors. Most pipelines have no cache key, so compute only those.
    let mut wanted: Vec<bool> = steps.iter().map(PlannedStep::is_cached).collect();
    for step in (0..steps.len()).rev() {
        if let Some(parent) = graph.parent[step] {
            wanted[parent] |= wanted[step];
        }
    }
    let mut recipes: Vec<Option<RecipeHash>> = Vec::with_capacity(steps.len());
    for (index, step) in steps.iter().enumerate() {
        // A parent stands before its children.
        let parent = graph.parent[index].and_then(|parent| recipes[parent].as_ref());
        let recipe = wanted[index].then(|| recipe(tenant, step, parent));
        recipes.push(recipe);
    }
    steps.iter().zip(recipes).map(|(step, recipe)| recipe.filter(|_| step.is_cached()).map(Box::new)).collect()
}

fn recipe(tenant: &str, step: &PlannedStep, parent: Option<&RecipeHash>) -> RecipeHash {
    // A source without a blob makes the step fail before it begins.
    let sources = step.sources.iter().filter_map(|source| Some((source.content_hash()?, source.target.as_str())));
    let recipe = Recipe::new(tenant, step.cache_key.as_deref(), parent, &step.spec, sources);
    recipe.with_files(step.cache.as_ref().and_then(|cache| cache.files_hash.as_ref())).hash()
}
