//! Maps a compose file onto a sandbox and its services. A key is served, or has no effect inside the containers, or is
//! refused by name (`docs/reference/sandboxes.md`).
//!
//! `variables` fills in the file's variables. `service` reads the keys of one service, with `resources`, `capabilities`
//! and `volumes`. `networks` then gives out addresses and names. All of them read nodes through `values` and `scalars`.

mod capabilities;
mod model;
mod networks;
mod resources;
mod scalars;
mod service;
mod values;
mod variables;
mod volumes;

use std::collections::BTreeMap;

use petgraph::algo::toposort;
use petgraph::graph::DiGraph;

pub use self::model::{Compose, ComposeService, Condition, Project, ReadFile, Startup};
use self::service::Reader;
use self::values::{Read, each_key, refuse, wrong};
use self::variables::Variables;
use crate::diagnostic::{Diagnostics, PipelineErrors};
use crate::syntax::tree::{self, Entry, Node};
use crate::{checked, limits};

/// Reads a compose file.
///
/// # Errors
/// Everything in the file that is wrong or cannot be served, each with its place.
pub fn read(project: &Project<'_>, text: &str) -> Result<Compose, PipelineErrors> {
    checked(project.file, text, |texts, diagnostics| {
        let text = if texts.all().trim().is_empty() { "{}" } else { texts.all() };
        let root = tree::parse(text, diagnostics)?;
        read_root(project, root, diagnostics).map_err(|error| diagnostics.add(error)).ok()
    })
}

fn read_root(project: &Project<'_>, mut root: Node, diagnostics: &mut Diagnostics) -> Read<Compose> {
    let mut variables = Variables::of(project).map_err(|reason| wrong(&root, reason))?;
    variables.fill(&mut root)?;
    each_key(&root, |entry| match &*entry.key {
        "services" | "networks" | "volumes" | "name" | "version" => Ok(()),
        _ => Err(refuse(entry)),
    })?;
    let entries = started(&root, project.main)?;
    let names = entries.iter().map(|entry| &*entry.key).collect();
    let mut reader = Reader { project, root: &root, names, variables, volumes: volumes::Volumes::default() };
    let mut services: Vec<_> = entries.iter().map(|entry| reader.service(entry, diagnostics)).collect();
    networks::connect(&root, &entries, &mut services)?;
    share_builds(&mut services);
    rank(&mut services).ok_or_else(|| wrong(&root, "the services depend on each other in a circle"))?;
    let binds = reader.volumes.into_binds();
    for ComposeService { member, startup, .. } in &mut services {
        let writable = member.mounts.iter().filter(|mount| !mount.is_read_only && binds.contains_key(&mount.volume));
        startup.settings.project_files = writable.map(|mount| mount.path.clone()).collect();
    }
    Ok(Compose { services, binds })
}

/// Gives each service a higher rank than those that it depends on, if that is possible.
fn rank(all: &mut [ComposeService]) -> Option<()> {
    let edges = all.iter().enumerate().flat_map(|(at, it)| it.startup.depends_on.iter().map(move |(on, _)| (*on, at)));
    for (rank, node) in toposort(&DiGraph::<(), (), usize>::from_edges(edges), None).ok()?.into_iter().enumerate() {
        all[node.index()].member.rank = rank;
    }
    Some(())
}

/// The services that `docker compose up` starts, with the main one first.
fn started<'a>(root: &'a Node, main: Option<&str>) -> Read<Vec<&'a Entry>> {
    let all = root.get("services").map_or_default(Node::entries);
    let has_profile = |entry: &Entry| entry.node.get("profiles").is_some_and(|it| !it.items().is_empty());
    let mut entries: Vec<_> = all.iter().filter(|entry| !has_profile(entry) || Some(&*entry.key) == main).collect();
    if entries.is_empty() {
        return Err(wrong(root, "the compose file has no `services`"));
    }
    limits::count("services", entries.len()).map_err(|reason| wrong(root, reason))?;
    let named = |name| entries.iter().position(|entry| entry.key == name);
    // Inspect marks its main service or calls it `default`, and Harbor calls it `main`.
    let marked = entries.iter().position(|entry| entry.node.get("x-default").is_some_and(|it| it.text() == "true"));
    let main = match main {
        Some(name) => named(name).ok_or_else(|| wrong(root, format!("there is no service `{name}`")))?,
        None => marked.or(named("default")).or(named("main")).unwrap_or(0),
    };
    entries[..=main].rotate_right(1);
    Ok(entries)
}

/// A service may use the image that another one builds.
fn share_builds(all: &mut [ComposeService]) {
    let name = |it: &ComposeService| it.service.image.trim_end_matches(":latest").to_owned();
    let built: BTreeMap<_, _> = all.iter().filter_map(|it| Some((name(it), it.service.build.clone()?))).collect();
    for one in all.iter_mut().filter(|it| it.service.build.is_none()) {
        one.service.build = built.get(&name(one)).cloned();
    }
}
