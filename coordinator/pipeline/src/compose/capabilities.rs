//! The keys `cap_drop` and `cap_add`. A service can lose capabilities, but gets none that a step lacks.

use longshore_protocol::features::LinuxCapabilities;

use super::values::{Read, texts, wrong};
use crate::syntax::tree::Node;

pub(super) const KEYS: [&str; 2] = ["cap_drop", "cap_add"];

/// The granted capabilities that a service goes without. As for Docker, `cap_add` overrides `cap_drop`.
pub(super) fn dropped(service: &Node) -> Read<Vec<String>> {
    let dropped = names(service, "cap_drop", |name| name == "ALL" || LinuxCapabilities::number(name).is_some())?;
    let added = names(service, "cap_add", |name| LinuxCapabilities::GRANTED.contains(&name))?;
    let granted = LinuxCapabilities::GRANTED.into_iter().map(str::to_owned);
    Ok(granted.filter(|name| !added.contains(name) && dropped.iter().any(|it| it == "ALL" || it == name)).collect())
}

fn names(service: &Node, key: &str, is_served: impl Fn(&str) -> bool) -> Read<Vec<String>> {
    let Some(node) = service.get(key) else { return Ok(Vec::new()) };
    let names: Vec<_> = texts(node)?.iter().map(|name| LinuxCapabilities::plain(name)).collect();
    match names.iter().find(|name| !is_served(name)) {
        Some(name) => Err(wrong(node, format!("a sandbox cannot serve `{name}` in `{key}`"))),
        None => Ok(names),
    }
}
