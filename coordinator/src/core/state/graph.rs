//! A pipeline's edges by index.

use std::collections::BTreeMap;

use crate::pipeline::{Parent, Pipeline};

/// Which step waits for which. Derived from the pipeline once, when a run is submitted.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Graph {
    /// Per step: the step whose files it continues with.
    pub(crate) parent: Vec<Option<usize>>,
    /// Per step: every step that waits for it, by `from` or `needs`, ascending.
    pub(crate) dependents: Vec<Vec<usize>>,
    /// Per step: the number of steps that it waits for.
    pub(crate) blockers: Vec<u32>,
    /// Per step: the number of steps between its files and their image.
    pub(crate) depth: Vec<u32>,
    /// Per step: its ancestor that starts from an image, or itself.
    pub(crate) root: Vec<usize>,
    /// Per step: the number of steps that continue with its files.
    pub(crate) children: Vec<u32>,
}

impl Graph {
    /// INVARIANT: a step waits for steps with a lower index only.
    pub(crate) fn of(pipeline: &Pipeline) -> Result<Self, &'static str> {
        let count = pipeline.steps.len();
        let mut graph = Self {
            parent: vec![None; count],
            dependents: vec![Vec::new(); count],
            blockers: vec![0; count],
            depth: vec![0; count],
            root: (0..count).collect(),
            children: vec![0; count],
        };
        let mut indices = BTreeMap::new();
        for (index, step) in pipeline.steps.iter().enumerate() {
            for name in step.waits_for() {
                let before: usize = *indices.get(name).ok_or("a step waits for one that does not stand before it")?;
                // A step may name its parent under `needs` too, and still waits for it once.
                if graph.dependents[before].last() != Some(&index) {
                    graph.dependents[before].push(index);
                    graph.blockers[index] += 1;
                }
            }
            if let Parent::Step(name) = &step.parent {
                let parent = indices[name];
                graph.parent[index] = Some(parent);
                graph.children[parent] += 1;
                graph.depth[index] = graph.depth[parent] + 1;
                graph.root[index] = graph.root[parent];
            }
            if indices.insert(&step.name, index).is_some() {
                return Err("two steps have the same name");
            }
        }
        Ok(graph)
    }
}
