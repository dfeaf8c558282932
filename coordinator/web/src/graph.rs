//! Lays out the graph of a run: a node for each step of the file, in columns from left to right. An edge that skips
//! columns gets a lane (a reserved horizontal strip) in each of them, so that it crosses no node.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use indexmap::IndexMap;
use longshore_core::view::StepView;
use longshore_pipeline::{Parent, Pipeline};
use serde::Serialize;

use crate::status::{Class, Status};

/// A graph with more nodes is not drawn, because it would be unreadable.
const NODES_MAX: usize = 200;

// The layout's sizes are in pixels.
const WIDTH: usize = 168;
const HEIGHT: usize = 46;
const COLUMN: usize = WIDTH + 44;
const LANE: usize = 4;
const GAP: usize = 10;

/// How many characters of a label fit into a node.
const LABEL_CHARS: usize = 19;

#[derive(Serialize)]
pub(crate) struct Graph<'a> {
    width: usize,
    height: usize,
    nodes: Vec<Node<'a>>,
    edges: Vec<Edge>,
}

#[derive(Serialize)]
struct Node<'a> {
    x: usize,
    y: usize,
    name: &'a str,
    label: String,
    /// The step to which the node links. For a matrix, this is the instance with the most important status, such as a
    /// failed one.
    step: &'a str,
    status: Status,
    instances: usize,
    passed: usize,
}

#[derive(Serialize)]
struct Edge {
    /// The edge as SVG path data.
    path: String,
    /// Whether the edge passes files (`from`), and is not just an ordering (`needs`).
    has_files: bool,
}

/// For each node, the earlier nodes that it waits for, and whether it gets their files.
type Before = Vec<BTreeMap<usize, bool>>;

impl<'a> Graph<'a> {
    /// Returns `None` if the graph is too large.
    pub(crate) fn of(pipeline: &Pipeline, groups: &IndexMap<&'a str, Vec<&'a StepView>>) -> Option<Self> {
        if !(1..=NODES_MAX).contains(&groups.len()) {
            return None;
        }
        let before = without_implied(before(pipeline, groups));
        let mut columns: Vec<usize> = Vec::new();
        for earlier in &before {
            columns.push(earlier.keys().map(|node| columns[*node] + 1).max().unwrap_or(0));
        }
        let middles = middles(&before, &columns);
        let nodes = groups.iter().enumerate().filter_map(|(at, (name, steps))| {
            node(name, steps, columns[at] * COLUMN, middles[&(columns[at], at)] - HEIGHT / 2)
        });
        let edges = before.iter().enumerate().flat_map(|(to, earlier)| earlier.iter().map(move |edge| (to, edge)));
        let edges =
            edges.map(|(to, (from, files))| Edge { path: path(*from, to, &columns, &middles), has_files: *files });
        Some(Self {
            width: columns.iter().max()? * COLUMN + WIDTH,
            height: middles.values().max()? + HEIGHT / 2,
            nodes: nodes.collect(),
            edges: edges.collect(),
        })
    }
}

fn before(pipeline: &Pipeline, groups: &IndexMap<&str, Vec<&StepView>>) -> Before {
    let mut before = vec![BTreeMap::new(); groups.len()];
    for step in &pipeline.steps {
        let Some(to) = groups.get_index_of(step.name.base()) else { continue };
        for needed in step.waits_for() {
            // Ignore backward edges. A client could interleave the instances of two steps, which would make a cycle.
            if let Some(from) = groups.get_index_of(needed.base()).filter(|from| *from < to) {
                *before[to].entry(from).or_default() |=
                    matches!(&step.parent, Parent::Step(parent) if parent == needed);
            }
        }
    }
    before
}

/// Removes each `needs` edge that is redundant because other edges already imply the same order.
fn without_implied(mut before: Before) -> Before {
    let mut ancestors: Vec<Vec<bool>> = Vec::new();
    for earlier in &mut before {
        let mut reached: Vec<bool> = (0..NODES_MAX).map(|node| earlier.keys().any(|at| ancestors[*at][node])).collect();
        earlier.retain(|node, has_files| *has_files || !reached[*node]);
        for node in earlier.keys() {
            reached[*node] = true;
        }
        ancestors.push(reached);
    }
    before
}

/// Computes the vertical centre of each node, and of each edge that passes through a column. The result is keyed by
/// column and node. Each item is placed as close as possible to its predecessors.
fn middles(before: &Before, columns: &[usize]) -> BTreeMap<(usize, usize), usize> {
    let mut lane_until = columns.to_vec();
    for (to, earlier) in before.iter().enumerate() {
        for from in earlier.keys() {
            lane_until[*from] = lane_until[*from].max(columns[to] - 1);
        }
    }
    let mut middles: BTreeMap<(usize, usize), usize> = BTreeMap::new();
    for column in 0..=columns.iter().copied().max().unwrap_or(0) {
        let left = |node: usize| middles[&(column - 1, node)];
        let here = (0..columns.len()).filter(|node| (columns[*node]..=lane_until[*node]).contains(&column));
        let wishes = here.map(|node| {
            if columns[node] < column {
                return (left(node), true, node);
            }
            (before[node].keys().map(|from| left(*from)).sum::<usize>() / before[node].len().max(1), false, node)
        });
        let mut wishes: Vec<_> = wishes.collect();
        wishes.sort_unstable();
        let mut free = 0;
        for (wish, is_lane, node) in wishes {
            let half = if is_lane { LANE } else { HEIGHT } / 2;
            let middle = wish.max(free + half);
            middles.insert((column, node), middle);
            free = middle + half + GAP;
        }
    }
    middles
}

fn path(from: usize, to: usize, columns: &[usize], middles: &BTreeMap<(usize, usize), usize>) -> String {
    let mut x = columns[from] * COLUMN + WIDTH;
    let mut y = middles[&(columns[from], from)];
    let mut path = format!("M{x} {y}");
    for column in columns[from] + 1..=columns[to] {
        let is_last = column == columns[to];
        let next_x = column * COLUMN;
        let next_y = middles[&(column, if is_last { to } else { from })];
        let bend = x.midpoint(next_x);
        let _ = write!(path, "C{bend} {y} {bend} {next_y} {next_x} {next_y}");
        x = next_x + WIDTH;
        y = next_y;
        if !is_last {
            let _ = write!(path, "H{x}");
        }
    }
    path
}

fn node<'a>(name: &'a str, steps: &[&'a StepView], x: usize, y: usize) -> Option<Node<'a>> {
    let (status, step) =
        steps.iter().map(|step| (Status::of_step(step), step)).min_by_key(|(status, _)| status.class)?;
    let passed =
        steps.iter().filter(|step| matches!(Status::of_step(step).class, Class::Passed | Class::Cached)).count();
    let label = if name.chars().count() > LABEL_CHARS {
        name.chars().take(LABEL_CHARS - 1).chain(['…']).collect()
    } else {
        name.to_owned()
    };
    Some(Node { x, y, name, label, step: step.step.as_str(), status, instances: steps.len(), passed })
}
