//! The key `network`: no network, the Docker Engine's bridge, or the hosts that the worker's proxy allows.

use std::borrow::Cow;

use longshore_protocol::features::{Egress, HostPattern};
use longshore_protocol::job::Network;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::json;

use crate::diagnostic::Diagnostic;
use crate::limits::Check;
use crate::matrix::Values;
use crate::reader::{Reader, all};
use crate::syntax::tree::Node;

const WORDS: [&str; 3] = ["none", "internet", "bridge"];

/// The maximum number of host names in an allow list. Each connection is compared with every name.
const NAMES_MAX: usize = 200;

#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum RawNetwork {
    Word(String),
    List(RawAllowList),
}

/// `none`, `internet`, `bridge`, or a list of the host names that the step can reach.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = ["internet", {"allow": ["example.org"]}, "none"]))]
pub(crate) struct RawAllowList {
    /// The allowed hosts, each written as `example.org`, `*.example.org` or `example.org:443`.
    #[schemars(extend("examples" = [["example.org"]]))]
    allow: Vec<String>,
}

impl JsonSchema for RawNetwork {
    fn schema_name() -> Cow<'static, str> {
        "Network".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = RawAllowList::json_schema(generator);
        schema.insert("type".to_owned(), json!(["string", "object"]));
        schema.insert("anyOf".to_owned(), json!([{ "enum": WORDS }, { "type": "object" }]));
        schema
    }
}

/// Returns the container's network, and the hosts that the worker's proxy allows.
pub(crate) fn read(
    reader: &mut impl Reader,
    raw: Option<&RawNetwork>,
    place: Option<&Node>,
    values: &Values,
) -> Option<(Network, Option<Egress>)> {
    let names = match raw {
        None => return Some((Network::None, None)),
        Some(RawNetwork::List(RawAllowList { allow })) => allow,
        Some(RawNetwork::Word(word)) => match word.as_str() {
            "none" => return Some((Network::None, None)),
            "bridge" => return Some((Network::Bridge, None)),
            "internet" => return Some((Network::None, Some(Egress::Internet))),
            _ => {
                let message =
                    format!("`network` must be none, internet, bridge or `{{allow: [NAME, …]}}`, not `{word}`");
                reader.report(Diagnostic::new(message).at(place?.span.clone(), "unknown value").suggest(word, WORDS));
                return None;
            }
        },
    };
    let list = place?.get("allow")?;
    reader.check(count(names.len()), Some(list))?;
    let names = names.iter().zip(list.items()).map(|(name, place)| {
        let name = reader.render(name, Some(place), values)?;
        reader.check(name.parse::<HostPattern>(), Some(place)).map(|_| name)
    });
    Some((Network::None, Some(Egress::Allow(all(names)?))))
}

pub(crate) fn check(egress: &Egress) -> Check {
    let Egress::Allow(names) = egress else { return Ok(()) };
    count(names.len())?;
    names.iter().try_for_each(|name| name.parse::<HostPattern>().map(drop))
}

fn count(names: usize) -> Check {
    if (1..=NAMES_MAX).contains(&names) { Ok(()) } else { Err(format!("`allow` must have 1 to {NAMES_MAX} names")) }
}
