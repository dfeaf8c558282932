//! The output formats of `longshore plan`. The JSON format is not here, because it is just the serialized [`Pipeline`].

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use longshore_protocol::job::Network;
use unicode_width::UnicodeWidthStr;

use super::features::pull;
use super::members::heads_of;
use super::model::{Parent, Pipeline, PlannedStep, SnapshotRule, SourceFiles, When};
use super::row_limits::Limit;
use super::rows::{ForEach, RowSource};
use super::units::duration_text;

/// The maximum number of step names in one table cell. More would push the next column off the screen.
const NEEDS_SHOWN: usize = 3;

/// The maximum number of tree levels that are shown. For deeper steps, the leftmost levels of indentation are omitted.
/// The order of the lines still shows the chain.
const LEVELS_SHOWN: usize = 12;

/// A table of the steps. A step is indented under the one whose files it continues with. Roots are in the order in
/// which they can run.
pub fn to_text(pipeline: &Pipeline) -> String {
    let mut rows = vec![["STEP".to_owned(), "ON".to_owned(), "AFTER".to_owned(), "WITH".to_owned()]];
    let forest = Forest::of(pipeline);
    let heads = heads_of(&pipeline.steps);
    // A stack rather than recursion: a chain may be ten thousand steps long.
    let mut stack: Vec<(usize, Vec<bool>)> = forest.roots.iter().rev().map(|&root| (root, Vec::new())).collect();
    while let Some((at, lasts)) = stack.pop() {
        let step = &pipeline.steps[at];
        let on = match &step.parent {
            Parent::Image(image) => image.clone(),
            Parent::Step(_) => "↑".to_owned(),
        };
        rows.push([format!("{}{}", branch(&lasts), step.name), on, needs(step), with(step, heads[at].is_some())]);
        let children = forest.children.get(&at).map_or_default(Vec::as_slice);
        for (n, &child) in children.iter().enumerate().rev() {
            // Keep one level more than is shown, so that `branch` knows whether some are cut. Keeping all levels of a
            // chain of ten thousand steps would take fifty million entries.
            let mut below = lasts[lasts.len().saturating_sub(LEVELS_SHOWN)..].to_vec();
            below.push(n + 1 == children.len());
            stack.push((child, below));
        }
    }
    let count = pipeline.steps.len();
    let noun = if count == 1 { "step" } else { "steps" };
    let mut text = format!("{}: {count} {noun}\n\n", pipeline.name);
    let widths = [0, 1, 2].map(|column| rows.iter().map(|row| row[column].width()).max().unwrap_or(0));
    for row in &rows {
        // Widths are in terminal columns, because a Chinese character takes two.
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell}{}  ", " ".repeat(width - cell.width())));
        let line = cells.collect::<String>() + &row[3];
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// The steps, arranged in trees by parent.
struct Forest {
    roots: Vec<usize>,
    children: HashMap<usize, Vec<usize>>,
}

impl Forest {
    fn of(pipeline: &Pipeline) -> Self {
        let at: HashMap<_, _> = pipeline.steps.iter().enumerate().map(|(at, step)| (&step.name, at)).collect();
        let mut forest = Self { roots: Vec::new(), children: HashMap::new() };
        for (index, step) in pipeline.steps.iter().enumerate() {
            match &step.parent {
                Parent::Step(parent) if at.contains_key(parent) => {
                    forest.children.entry(at[parent]).or_default().push(index);
                }
                _ => forest.roots.push(index),
            }
        }
        forest
    }
}

/// The tree-drawing characters in front of a step's name. `lasts` says for each level whether the step at that level is
/// the last of its siblings.
fn branch(lasts: &[bool]) -> String {
    let cut = lasts.len().saturating_sub(LEVELS_SHOWN);
    let Some((own, above)) = lasts[cut..].split_last() else {
        return String::new();
    };
    let above: String = above.iter().map(|last| if *last { "  " } else { "│ " }).collect();
    let start = if cut > 0 { "… " } else { "" };
    format!("{start}{above}{}", if *own { "└ " } else { "├ " })
}

fn needs(step: &PlannedStep) -> String {
    // Instances of one step are shown together: `test[…] × 12`.
    let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
    for name in &step.needs {
        let base = name.base();
        match groups.iter_mut().find(|(known, _)| *known == base) {
            Some((_, names)) => names.push(name.as_str()),
            None => groups.push((base, vec![name.as_str()])),
        }
    }
    let mut words: Vec<String> = groups
        .iter()
        .map(|(base, names)| match names.as_slice() {
            [only] => (*only).to_owned(),
            several => format!("{base}[…] × {}", several.len()),
        })
        .collect();
    if words.len() > NEEDS_SHOWN {
        let rest = words.split_off(NEEDS_SHOWN).len();
        words.push(format!("and {rest} more"));
    }
    words.join(", ")
}

/// The settings that differ from the defaults.
fn with(step: &PlannedStep, has_rows: bool) -> String {
    let spec = &step.spec;
    let mut words = step.for_each.as_deref().map_or_default(for_each);
    if has_rows && words.is_empty() {
        words.push("for each row".to_owned());
    }
    let by_row = step.deferred.iter().flat_map(|deferred| &deferred.limits);
    words.extend(by_row.clone().map(|(limit, template)| format!("{} {template}", limit.key())));
    let is_fixed = |limit: Limit| by_row.clone().all(|(other, _)| *other != limit);
    if spec.timeout_ms != 3_600_000 {
        words.push(format!("timeout {}", duration_text(spec.timeout_ms)));
    }
    if step.retry.max > 0 {
        words.push(format!("retry {}", step.retry));
    }
    if spec.network == Network::Bridge {
        words.push("network bridge".to_owned());
    }
    words.extend(spec.features.egress.as_ref().map(|egress| format!("network {egress}")));
    words.extend(spec.features.disk_bytes.map(|bytes| format!("disk {} MiB", bytes >> 20)));
    if let Some(memory) = spec.resources.memory_bytes.filter(|_| is_fixed(Limit::Memory)) {
        words.push(format!("memory {} MiB", memory / 1024 / 1024));
    }
    if let Some(bytes) = spec.output_max {
        words.push(format!("output {} KiB", bytes / 1024));
    }
    if let Some(cpus) = spec.resources.cpus.filter(|_| is_fixed(Limit::Cpus)) {
        words.push(format!("cpus {cpus}"));
    }
    if spec.features.shape.gpus > 0 && is_fixed(Limit::Gpus) {
        words.push(format!("gpus {}", spec.features.shape.gpus));
    }
    if spec.pool != longshore_protocol::PoolName::default() {
        words.push(format!("pool {}", spec.pool));
    }
    if let Some(ms) = step.queue_timeout_ms {
        words.push(format!("queue timeout {}", duration_text(ms)));
    }
    if step.priority != 0 {
        words.push(format!("priority {}", step.priority));
    }
    if let Some(concurrency) = &step.concurrency {
        words.push(format!("group {} × {}", concurrency.group, concurrency.max));
    }
    if step.is_cached() {
        words.push(cache(step));
    }
    if step.snapshot == SnapshotRule::Always {
        words.push("snapshot always".to_owned());
    }
    for source in &step.sources {
        let files = if source.files == SourceFiles::Git { " (Git's files)" } else { "" };
        words.push(format!("{}{files} → {}", source.path, source.target));
    }
    words.extend(features(step));
    if step.keep_going && step.when.is_passed() {
        words.push("keep going".to_owned());
    }
    words.extend(step.allow_failure.then(|| "may fail".to_owned()));
    words.extend(step.approval.as_ref().map(|_| "approval".to_owned()));
    if spec.exclusive {
        words.push("exclusive".to_owned());
    }
    words.join(", ")
}

fn for_each(rows: &ForEach) -> Vec<String> {
    let mut words = vec![match &rows.source {
        RowSource::File { path } => format!("for each row of {path}"),
        RowSource::Range { first, last } => format!("for each n from {first} to {last}"),
        RowSource::Output { step, path } => format!("for each row of {path} from {step}"),
    }];
    words.extend(rows.key.as_ref().map(|key| format!("key {key}")));
    words.extend(rows.layout.samples.then(|| "samples".to_owned()));
    words.extend((!rows.layout.columns.is_empty()).then(|| format!("columns {}", rows.layout.columns.join(" "))));
    words.extend(rows.layout.entries.map(|entries| format!("entries are {entries:?}").to_lowercase()));
    words.extend((!rows.only_keys.is_empty()).then(|| format!("only {}", rows.only_keys.join(" "))));
    words.extend(rows.limit.map(|limit| format!("first {limit}")));
    words.extend((rows.repeat > 1).then(|| format!("repeat {}", rows.repeat)));
    words.extend(rows.parallel.map(|parallel| format!("parallel {parallel}")));
    words.extend((rows.min_passed_percent < 100.0).then(|| format!("min passed {}%", rows.min_passed_percent)));
    words
}

fn features(step: &PlannedStep) -> Vec<String> {
    let features = &step.spec.features;
    let mut words = Vec::new();
    let deferred = step.deferred.as_deref();
    words.extend(match step.when {
        When::Failed => Some("when failed".to_owned()),
        When::Always => Some("when always".to_owned()),
        When::Passed => deferred.and_then(|deferred| Some(format!("when {}", deferred.condition.as_ref()?))),
    });
    let names = step.spec.command.argv();
    let mut list = |what: &str, mut names: Vec<&str>| {
        names.dedup();
        words.extend((!names.is_empty()).then(|| format!("{what} {}", names.join(" "))));
    };
    let matrix = deferred.and_then(|deferred| deferred.matrix.as_ref());
    list("computed matrix", matrix.iter().flat_map(|matrix| matrix.axes.keys()).map(String::as_str).collect());
    list("inputs", step.inputs.iter().map(|input| input.from.base()).collect());
    list("outputs", features.outputs.iter().map(String::as_str).collect());
    list("reports", features.junit.iter().map(String::as_str).collect());
    list("secrets", features.secrets.iter().map(|secret| &*secret.name).collect());
    list("services", features.services.iter().map(|service| &*service.name).collect());
    list("push", features.push.iter().flat_map(|_| &names).map(String::as_str).collect());
    list("caches", features.shape.caches.iter().map(|cache| &*cache.path).collect());
    list("datasets", features.shape.datasets.iter().map(|dataset| dataset.name.as_str()).collect());
    words.extend(features.entrypoint.then(|| "entrypoint".to_owned()));
    words.extend(features.shape.sudo.then(|| "sudo".to_owned()));
    words.extend(features.pull.map(|policy| format!("pull {}", pull::text(policy))));
    words.extend(features.fresh.then(|| "fresh".to_owned()));
    words
}

/// The graph for Graphviz. Solid edges pass files on, dashed ones only define the order. A step with rows is drawn as a
/// 3D box.
pub fn to_dot(pipeline: &Pipeline) -> String {
    let mut dot = format!("digraph {} {{\n  rankdir=LR;\n  node [shape=box];\n", quoted(&pipeline.name));
    let mut images = HashSet::new();
    let heads = heads_of(&pipeline.steps);
    for (at, step) in pipeline.steps.iter().enumerate() {
        let name = quoted(step.name.as_str());
        let _ = writeln!(dot, "  {name}{};", if heads[at].is_some() { " [shape=box3d]" } else { "" });
        match &step.parent {
            Parent::Image(image) => {
                // The prefix distinguishes an image from a step of the same name.
                let id = quoted(&format!("image {image}"));
                if images.insert(image) {
                    let _ = writeln!(dot, "  {id} [label={}, shape=cylinder];", quoted(image));
                }
                let _ = writeln!(dot, "  {id} -> {name};");
            }
            Parent::Step(parent) => {
                let _ = writeln!(dot, "  {} -> {name};", quoted(parent.as_str()));
            }
        }
        for need in &step.needs {
            let _ = writeln!(dot, "  {} -> {name} [style=dashed];", quoted(need.as_str()));
        }
    }
    dot.push_str("}\n");
    dot
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Describes a step's caching, for example `cache`, `cache deps-1`, `cache by Cargo.lock for 1d`.
fn cache(step: &PlannedStep) -> String {
    let mut words = vec!["cache".to_owned()];
    words.extend(step.cache_key.clone());
    if let Some(rule) = &step.cache {
        words.extend((!rule.files.is_empty()).then(|| format!("by {}", rule.files.join(" "))));
        words.extend(rule.only_files.then(|| "(gets only these)".to_owned()));
        words.extend(rule.ttl_ms.map(|ttl| format!("for {}", duration_text(ttl))));
    }
    words.join(" ")
}
