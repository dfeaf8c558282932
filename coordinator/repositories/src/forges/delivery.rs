//! Parses and verifies webhook deliveries. Gitea sends GitHub's headers too, so one parser serves both.
//!
//! A delivery is only a hint about which ref to check. The actual state comes from git and the host's API, so a late,
//! duplicate or lost delivery changes no result.

use hmac::{Hmac, KeyInit as _, Mac as _};
use longshore_protocol::secret::SecretValue;
use longshore_storage::store::documents::{Kind, StringKeyed};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use crate::git::is_object_id;

/// A delivery that is queued until the repository's watcher processes it.
#[derive(Serialize, Deserialize)]
pub struct Delivery {
    /// The document's id, which determines its position in the queue.
    pub id: String,
    /// What the delivery says has changed.
    pub hint: Hint,
}

/// Each repository's queue of deliveries from its Git host, by [`Delivery::id`].
pub struct ForgeDeliveries;

impl StringKeyed for ForgeDeliveries {
    const KIND: Kind = Kind::ForgeDelivery;
    type Value = Delivery;
}

/// The ref or pull request that the watcher should check.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hint {
    /// A branch or a tag has moved, or was deleted.
    Ref {
        /// The ref's full name.
        name: String,
        /// The object to which the ref has moved, or `None` if the ref was deleted.
        after: Option<String>,
    },
    /// The pull request with this number has changed.
    Pull(u64),
}

#[derive(Deserialize)]
struct Push {
    #[serde(rename = "ref")]
    name: String,
    after: String,
}

#[derive(Deserialize)]
struct Deletion {
    #[serde(rename = "ref")]
    name: String,
    ref_type: String,
}

#[derive(Deserialize)]
struct PullEvent {
    action: String,
    number: u64,
    /// For an `edited` event, the pull request's changed fields, keyed by field name.
    #[serde(default)]
    changes: serde_json::Value,
}

#[derive(Deserialize)]
struct MergeGroupEvent {
    action: String,
    merge_group: MergeGroup,
}

#[derive(Deserialize)]
struct MergeGroup {
    head_ref: String,
    head_sha: String,
}

impl Hint {
    /// Parses the body of a delivery. Returns `None` for an event that starts nothing.
    pub(crate) fn read(event: &str, body: &[u8]) -> Result<Option<Self>, serde_json::Error> {
        Ok(match event {
            "push" => {
                let Push { name, after } = serde_json::from_slice(body)?;
                let after = Some(after).filter(|id| is_object_id(id) && id.bytes().any(|digit| digit != b'0'));
                (name.starts_with("refs/heads/") || name.starts_with("refs/tags/")).then_some(Self::Ref { name, after })
            }
            "delete" => {
                let Deletion { name, ref_type } = serde_json::from_slice(body)?;
                let kind = if ref_type == "tag" { "tags" } else { "heads" };
                let name = if name.starts_with("refs/") { name } else { format!("refs/{kind}/{name}") };
                Some(Self::Ref { name, after: None })
            }
            "pull_request" => {
                let PullEvent { action, number, changes } = serde_json::from_slice(body)?;
                let matters = matches!(&*action, "opened" | "reopened" | "closed" | "synchronize" | "synchronized");
                // In `changes`, GitHub calls the base branch `base`, and Gitea calls it `ref`.
                let has_new_base = action == "edited" && !(changes["base"].is_null() && changes["ref"].is_null());
                (matters || has_new_base).then_some(Self::Pull(number))
            }
            "merge_group" => {
                let MergeGroupEvent { action, merge_group } = serde_json::from_slice(body)?;
                let branch = merge_group.head_ref.trim_start_matches("refs/heads/");
                let after = Some(merge_group.head_sha).filter(|id| action == "checks_requested" && is_object_id(id));
                Some(Self::Ref { name: format!("refs/heads/{branch}"), after })
            }
            _ => None,
        })
    }
}

/// Whether `signature` is `sha256=` and the HMAC of the body. Compares in constant time.
pub(crate) fn is_signed(secret: &SecretValue, signature: &[u8], body: &[u8]) -> bool {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.0.as_bytes()).expect("HMAC takes keys of any length");
    mac.update(body);
    // BLAKE3's hash type serves only as a hex parser here: it has 32 bytes, like SHA-256.
    let given = signature.strip_prefix(b"sha256=").and_then(|digits| blake3::Hash::from_hex(digits).ok());
    given.is_some_and(|given| mac.verify_slice(given.as_bytes()).is_ok())
}
