//! What an ID token says about its attempt. The claims have the names that GitHub Actions uses, where it has them.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_protocol::StepName;
use longshore_protocol::event::AttemptId;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::labels::{BASE, BRANCH, COMMIT, EVENT, FILE, PULL_REQUEST, TrustedRef};
use serde::Serialize;

/// The attempt that gets a token.
pub struct Bearer<'a> {
    /// The run's tenant.
    pub tenant: &'a str,
    /// The repository whose event has started the run. `None` for a run that somebody has submitted.
    pub repository: Option<&'a Repository>,
    /// The run's labels. They count only if there is a repository, because a submitter chooses them freely.
    pub labels: &'a BTreeMap<String, String>,
    /// The attempt's step.
    pub step: &'a StepName,
    /// The attempt's id.
    pub claim: &'a AttemptId,
    /// When a worker accepted the attempt.
    pub accepted_at: Millis,
}

/// The payload of a token. It depends only on the attempt, so a worker that asks again gets the same token.
#[derive(Debug, Serialize)]
pub struct Claims {
    iat: u64,
    nbf: u64,
    exp: u64,
    /// All other claims are strings, because most verifiers can match nothing else.
    #[serde(flatten)]
    texts: BTreeMap<&'static str, String>,
}

/// A token is valid this long before it is issued, because the verifier's clock may be behind.
const CLOCKS_APART_S: u64 = 60;

impl Claims {
    /// The names of all claims.
    pub const NAMES: &str = "iss aud sub jti iat nbf exp tenant run_id step attempt event_name repository \
                             repository_id workflow sha ref ref_type head_ref base_ref";

    /// The claims of the token that `bearer` has under this name.
    pub fn new(issuer: &str, bearer: &Bearer<'_>, name: &str, audience: &str, lifetime_ms: u64) -> Self {
        let AttemptId { run, execution, attempt } = bearer.claim;
        let mut texts = BTreeMap::from([
            ("iss", issuer.to_owned()),
            ("aud", audience.to_owned()),
            ("jti", format!("{execution}-{attempt}-{name}")),
            ("tenant", bearer.tenant.to_owned()),
            ("run_id", run.to_string()),
            ("step", bearer.step.to_string()),
            ("attempt", attempt.to_string()),
        ]);
        let origin = if let Some(repository) = bearer.repository {
            let context = add_event(&mut texts, repository, bearer.labels);
            format!("repo:{}:{context}", escaped(repository.label()))
        } else {
            texts.insert("event_name", "submitted".to_owned());
            "submitted".to_owned()
        };
        texts.insert("sub", format!("tenant:{}:{origin}", escaped(bearer.tenant)));
        let iat = bearer.accepted_at / 1000;
        Self { iat, nbf: iat.saturating_sub(CLOCKS_APART_S), exp: iat + lifetime_ms / 1000, texts }
    }
}

/// Adds the claims about a repository's event, and returns the last part of the subject.
fn add_event(
    texts: &mut BTreeMap<&'static str, String>,
    repository: &Repository,
    labels: &BTreeMap<String, String>,
) -> String {
    let of_labels = |pairs: &[(&'static str, &str)]| -> Vec<_> {
        pairs.iter().filter_map(|(claim, label)| Some((*claim, labels.get(*label)?.clone()))).collect()
    };
    // Unlike its current name, a repository's label never passes to another repository.
    texts.insert("repository", repository.label().to_owned());
    texts.extend(repository.identity.map(|identity| ("repository_id", identity.id.to_string())));
    texts.extend(of_labels(&[("event_name", EVENT), ("workflow", FILE), ("sha", COMMIT)]));
    let (kind, reference) = match TrustedRef::of(labels) {
        Some(TrustedRef::Branch(name)) => ("branch", format!("refs/heads/{name}")),
        Some(TrustedRef::Tag(name)) => ("tag", format!("refs/tags/{name}")),
        None => {
            texts.extend(labels.get(PULL_REQUEST).map(|number| ("ref", format!("refs/pull/{number}/head"))));
            texts.extend(of_labels(&[("head_ref", BRANCH), ("base_ref", BASE)]));
            return "pull_request".to_owned();
        }
    };
    let context = format!("ref:{}", escaped(&reference));
    texts.extend([("ref_type", kind.to_owned()), ("ref", reference)]);
    context
}

/// Keeps a name from posing as several parts of the subject.
fn escaped(name: &str) -> String {
    name.replace('%', "%25").replace(':', "%3A")
}
