//! Checks the values under the key `runners` of a policy file.

use longshore_protocol::PoolName;
use longshore_protocol::features::HostPattern;
use serde_json::{Value as Json, json};

use crate::limits::{self, Check};
use crate::syntax::tree::Node;
use crate::units::size_bytes;

/// Each value's node with the result of its check.
pub(crate) fn checks(runners: &Node) -> Vec<(Check, &Node)> {
    let mut all = Vec::new();
    let mut add = |nodes: Vec<_>, check: fn(&str) -> Check| {
        all.extend(nodes.into_iter().map(|node| (check(Node::text(node)), node)));
    };
    add(["gitea", "github"].iter().filter_map(|key| runners.get(key)).collect(), |text| {
        begins(text, &["/", "http://", "https://"])
    });
    add(runners.get("registry_mirror").into_iter().collect(), |text| begins(text, &["http://", "https://"]));
    add(runners.get("cache_size").into_iter().collect(), |text| size_bytes(text).map(drop));
    let labels = runners.get("labels").map_or_default(Node::entries);
    let values = |key| labels.iter().filter_map(move |label| label.node.get(key));
    add(values("pool").collect(), |text| text.parse::<PoolName>().map(drop).map_err(|error| error.to_string()));
    add(values("memory").collect(), |text| limits::memory(size_bytes(text)?));
    add(values("cpus").collect(), |text| text.parse().map_or(Ok(()), limits::cpus));
    add(values("warm").flat_map(Node::items).collect(), directory);
    let cold = labels.iter().filter(|label| label.node.get("cold").is_some_and(|cold| cold.text() == "true"));
    add(cold.filter_map(|label| label.node.get("warm")).flat_map(Node::items).collect(), |text| {
        Err(format!("a label with `cold: true` cannot keep `{text}` warm; remove `cold` or `warm`"))
    });
    add(values("network").filter(|network| network.get("allow").is_none()).collect(), |text| {
        if text == "internet" { Ok(()) } else { Err("`network` must be internet or `{allow: [NAME, …]}`".to_owned()) }
    });
    let hosts = values("network").filter_map(|network| network.get("allow")).flat_map(Node::items);
    add(hosts.collect(), |text| text.parse::<HostPattern>().map(drop));
    all
}

/// Marks the keys whose values have their own syntax, so that hints show that syntax. `keys` are those of `runners`.
pub(crate) fn add_examples(keys: &mut Json) {
    keys["gitea"]["examples"] = json!(["/usr/local/bin/gitea-runner"]);
    keys["github"]["examples"] = json!(["https://example.org/actions-runner.tar.gz"]);
    keys["registry_mirror"]["examples"] = json!(["https://mirror.example.org"]);
    keys["cache_size"]["examples"] = json!(["10GiB"]);
    let label = &mut keys["labels"]["additionalProperties"]["properties"];
    label["memory"]["examples"] = json!(["4GiB"]);
    label["network"]["examples"] = json!(["internet", {"allow": ["example.org"]}]);
    label["warm"]["items"]["examples"] = json!(["~/.cache"]);
}

fn begins(text: &str, starts: &[&str]) -> Check {
    let is_good = starts.iter().any(|start| text.starts_with(start));
    if is_good { Ok(()) } else { Err(format!("`{text}` must begin with `{}`", starts.join("` or `"))) }
}

fn directory(text: &str) -> Check {
    begins(text, &["/", "~/"])?;
    if text.split('/').skip(1).any(|part| matches!(part, "" | "." | "..")) || text.contains(char::is_control) {
        return Err(format!("`{text}` must name one directory, without `.`, `..` or a final `/`"));
    }
    Ok(())
}
