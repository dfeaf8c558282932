//! The dependency graph of a pipeline, in which steps are identified by index.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use longshore_pipeline::{Parent, Pipeline, When};

/// The dependencies between steps. Derived from the pipeline when a run is submitted; a computed matrix adds to it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Graph {
    /// Per step: the step whose files it continues with.
    pub(crate) parent: Vec<Option<usize>>,
    /// Per step: every step that waits for it, by `from` or `needs`, ascending.
    pub(crate) dependents: Vec<Vec<usize>>,
    /// Per step: the number of steps that it waits for.
    pub(crate) blockers: Vec<u32>,
    /// For each step, the number of ancestors in its `from` chain. This is 0 for a step that starts from an image.
    pub(crate) depth: Vec<u32>,
    /// For each step, the first step of its `from` chain. A step that starts from an image is its own root.
    pub(crate) root: Vec<usize>,
    /// Per step: the number of steps that continue with its files.
    pub(crate) children: Vec<u32>,
    /// For each step with `when: failed`: the steps that it waits for.
    pub(crate) awaited: BTreeMap<usize, Vec<usize>>,
    /// Pairs `(a, b)` where the condition of step `b` reads the outcome of step `a`.
    pub(crate) asked: BTreeSet<(usize, usize)>,
    /// For each step whose matrix has been computed: the instances, which that step waits for.
    pub(crate) instances: BTreeMap<usize, Range<usize>>,
    /// For each instance of a computed matrix: the step that defines the matrix.
    pub(crate) placeholder: BTreeMap<usize, usize>,
}

impl Graph {
    /// Builds a pipeline's graph. INVARIANT: a step waits only for steps with a lower index. The exception is a step
    /// with a computed matrix, which later also waits for its instances.
    pub(crate) fn of(pipeline: &Pipeline) -> Result<Self, &'static str> {
        let count = pipeline.steps.len();
        let mut graph = Self {
            parent: vec![None; count],
            dependents: vec![Vec::new(); count],
            blockers: vec![0; count],
            depth: vec![0; count],
            root: (0..count).collect(),
            children: vec![0; count],
            ..Self::default()
        };
        let mut indices = BTreeMap::new();
        for (index, step) in pipeline.steps.iter().enumerate() {
            for name in step.waits_for() {
                let before: usize = *indices.get(name).ok_or("a step waits for one that does not stand before it")?;
                // Add each dependency only once, even if a step names it under both `from` and `needs`.
                if graph.dependents[before].last() != Some(&index) {
                    graph.dependents[before].push(index);
                    graph.blockers[index] += 1;
                }
                if step.when == When::Failed {
                    graph.awaited.entry(index).or_default().push(before);
                }
            }
            let asked = step.deferred.iter().flat_map(|deferred| &deferred.may_fail);
            graph.asked.extend(asked.filter_map(|name| Some((*indices.get(name)?, index))));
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

    /// Appends the instances of a computed matrix. Rebuilds that were added before the instances get nodes without
    /// edges.
    pub(super) fn add_instances(&mut self, placeholder: usize, instances: Range<usize>) {
        let parent = self.parent[placeholder];
        for step in self.parent.len()..instances.end {
            let is_instance = instances.contains(&step);
            self.parent.push(parent.filter(|_| is_instance));
            self.dependents.push(if is_instance { vec![placeholder] } else { Vec::new() });
            self.blockers.push(0);
            self.depth.push(self.depth[placeholder]);
            self.root.push(parent.map_or(step, |parent| self.root[parent]));
            self.children.push(0);
        }
        if let Some(parent) = parent {
            self.dependents[parent].extend(instances.clone());
        }
        self.placeholder.extend(instances.clone().map(|instance| (instance, placeholder)));
        self.instances.insert(placeholder, instances);
    }
}
