//! Reads the operator's policy file, checks a pipeline against the policy, and shows each violation at its line.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::policy::{Breach, FORK_TENANTS, OTHER_POOLS, Policy, PoolRules, StartImage, dataset_breaches};
use longshore_protocol::{DatasetName, PoolName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::deferred::Part;
use crate::diagnostic::{Diagnostic, Diagnostics, PipelineErrors};
use crate::file::texts::{Texts, without_mark};
use crate::file::{keys, shape};
use crate::limits::Check;
use crate::model::{Parent, Pipeline, PlannedStep};
use crate::normalize::normalized;
use crate::syntax::tree::{self, Node};
use crate::triggers::Patterns;

/// The maximum number of violations that are reported. People do not read more.
const BREACHES_MAX: usize = 20;

/// A policy violation by a step of a pipeline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct StepBreach {
    /// The step's name, without its matrix values.
    pub step: String,
    /// What the step asks for that the policy forbids.
    #[serde(flatten)]
    pub breach: Breach,
}

/// Reads a policy, YAML or JSON.
///
/// # Errors
/// Everything that is wrong with the file. An unknown key is an error, because a misspelt rule would not be enforced.
pub fn parse_policy(file_name: &str, text: &str) -> Result<Policy, PipelineErrors> {
    let text = without_mark(text);
    crate::checked(file_name, text, |_, diagnostics| read(text, diagnostics))
}

fn read(text: &str, diagnostics: &mut Diagnostics) -> Option<Policy> {
    if text.trim().is_empty() {
        diagnostics.add(Diagnostic::new("the file is empty").hint("`pools: {}` allows everything"));
        return None;
    }
    let root = tree::parse(text, diagnostics)?;
    let value = shape::check(&root, &schema(), "the policy", diagnostics)?;
    let mut checks = root.get("runners").map_or_default(crate::runner_policy::checks);
    checks.extend(root.get("worker_logins").map_or_default(Node::items).iter().flat_map(grant_checks));
    // A value of the wrong kind already has its error.
    checks.retain(|(_, node)| !diagnostics.has_error_at(node.head().start));
    let mut check = |checked: Result<(), String>, span| {
        checked.map_err(|message| diagnostics.add(Diagnostic::new(message).at(span, "invalid value"))).ok()
    };
    for pool in root.get("pools")?.entries() {
        if pool.key != OTHER_POOLS {
            check(pool.key.parse::<PoolName>().map(drop).map_err(|error| error.to_string()), pool.key_span.clone());
        }
        for pattern in pool.node.get("images").map_or_default(Node::items) {
            check(PoolRules::check_pattern(pattern.text()), pattern.span.clone());
        }
    }
    for dataset in root.get("datasets").map_or_default(Node::entries) {
        let name = dataset.key.parse::<DatasetName>();
        check(name.map(drop).map_err(|error| error.to_string()), dataset.key_span.clone());
    }
    for (checked, node) in checks {
        check(checked, node.span.clone());
    }
    let policy = Policy::deserialize(value);
    check(policy.as_ref().map(drop).map_err(ToString::to_string), root.head());
    policy.ok()
}

/// The nodes of one entry of `worker_logins`, each with the result of its check.
fn grant_checks(grant: &Node) -> Vec<(Check, &Node)> {
    let list = |key| grant.get(key).map_or_default(Node::items);
    let refs: Vec<_> = list("branches").iter().chain(list("tags")).collect();
    let has_refs = if refs.is_empty() { Err("name the `branches` or `tags` that may push".to_owned()) } else { Ok(()) };
    let of_images = list("images").iter().map(|node| (check_image_repository(node.text()), node));
    let of_refs = refs.into_iter().map(|node| (Patterns::check_glob(node.text()), node));
    of_images.chain(of_refs).chain([(has_refs, grant)]).collect()
}

fn check_image_repository(pattern: &str) -> Check {
    match pattern.rsplit_once('/') {
        Some((_, last)) if !last.contains(':') => PoolRules::check_pattern(pattern),
        _ => Err(format!("`{pattern}` must be HOST/REPOSITORY, without a tag")),
    }
}

fn schema() -> serde_json::Value {
    let mut schema = keys::schema_of::<Policy>();
    crate::runner_policy::add_examples(&mut schema["properties"]["runners"]["properties"]);
    schema
}

/// Checks a tenant's pipeline against the policy, and returns up to `BREACHES_MAX` violations.
pub fn breaches(policy: &Policy, tenant: &str, pipeline: &Pipeline) -> Vec<StepBreach> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    let mut roots = BTreeMap::new();
    // A pool without rules allows everything, except to pull requests from forks.
    let closed = tenant.starts_with(FORK_TENANTS).then(PoolRules::default);
    for step in &pipeline.steps {
        // Find the ancestor whose image this step's files are based on. That image must satisfy this pool's policy too,
        // even if the ancestor ran in another pool.
        let root = match &step.parent {
            Parent::Step(parent) => roots.get(parent).copied().unwrap_or(step),
            Parent::Image(_) => step,
        };
        roots.insert(&step.name, root);
        let rules = policy.of(&step.spec.pool).or(closed.as_ref());
        let mut own = rules.map_or_default(|rules| breaches_in_pool(rules, tenant, step, root));
        own.extend(dataset_breaches(&policy.datasets, tenant, &step.spec));
        let own = own.into_iter().map(|breach| StepBreach { step: step.name.base().to_owned(), breach });
        found.extend(own.filter(|breach| seen.insert(breach.clone())));
        if found.len() >= BREACHES_MAX {
            break;
        }
    }
    found
}

/// Checks a step against the rules of its pool. `root` is the ancestor that names the step's image.
fn breaches_in_pool(rules: &PoolRules, tenant: &str, step: &PlannedStep, root: &PlannedStep) -> Vec<Breach> {
    let image = if root.name == step.name { image_of(step) } else { StartImage::None };
    let mut found = rules.breaches(tenant, &step.spec, image);
    if root.spec.pool != step.spec.pool {
        let mut inherited = root.spec.clone();
        inherited.pool = step.spec.pool.clone();
        let of_root = rules.breaches(tenant, &inherited, image_of(root)).into_iter();
        found.extend(of_root.filter(|it| it.key == "image").map(|it| Breach { key: "from".to_owned(), ..it }));
    }
    found
}

fn image_of(step: &PlannedStep) -> StartImage<'_> {
    match (step.deferred.as_ref().and_then(|deferred| deferred.image.as_ref()), &step.parent) {
        (Some(template), _) => match template.0.first() {
            Some(Part::Text(start)) => StartImage::BeginsWith(start),
            Some(Part::Expression(_)) | None => StartImage::BeginsWith(""),
        },
        (None, Parent::Image(image)) => StartImage::Named(image),
        (None, Parent::Step(_)) => StartImage::None,
    }
}

/// Turns policy violations into errors that point at the offending keys in the pipeline file.
pub fn locate(file_name: &str, text: &str, breaches: &[StepBreach]) -> PipelineErrors {
    let text = without_mark(text);
    let mut diagnostics = Diagnostics::default();
    let root = tree::parse(text, &mut diagnostics);
    for StepBreach { step, breach } in breaches {
        let place = root.as_ref().and_then(|root| {
            let is_it = |node: &&Node| node.get("name").is_some_and(|name| normalized(name.text()) == **step);
            let node = root.get("steps")?.items().iter().find(is_it)?;
            let key = [Some(node), root.get("defaults").filter(|_| node.get("extends").is_none())]
                .into_iter()
                .flatten()
                .find_map(|it| it.entry(&breach.key));
            Some(key.map_or_else(|| node.head(), |entry| entry.key_span.clone()))
        });
        let diagnostic = Diagnostic::new(&breach.message);
        diagnostics.add(match place {
            Some(place) => diagnostic.at(place, format!("in step `{step}`")),
            None => diagnostic.hint(format!("in step `{step}`")),
        });
    }
    diagnostics.into_errors(Texts::new(file_name, text))
}
