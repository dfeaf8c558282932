//! What a forge delivers to our webhook. Gitea sends GitHub's headers too.
//!
//! A delivery only says where to look. What is there, git and the forge's API say, so one that is late, doubled or lost
//! changes no result.

use hmac::{Hmac, KeyInit as _, Mac as _};
use longshore_protocol::secret::SecretValue;
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use crate::git::is_object_id;

/// The document of a delivery, until it is worked on.
#[derive(Serialize, Deserialize)]
pub struct Delivery {
    pub id: String,
    pub hint: Hint,
}

/// Where to look.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hint {
    /// At a branch or a tag, which has moved to this object, or was deleted.
    Ref { name: String, after: Option<String> },
    /// At the pull request with this number.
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
    /// What an edit has changed, by the names of the fields.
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
    /// `None` for an event that starts nothing.
    pub fn read(event: &str, body: &[u8]) -> Result<Option<Self>, serde_json::Error> {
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
                // GitHub calls the base branch `base` there, and Gitea `ref`.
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
pub fn is_signed(secret: &SecretValue, signature: &[u8], body: &[u8]) -> bool {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.0.as_bytes()).expect("HMAC takes keys of any length");
    mac.update(body);
    // A hash of BLAKE3 has as many bytes.
    let given = signature.strip_prefix(b"sha256=").and_then(|digits| blake3::Hash::from_hex(digits).ok());
    given.is_some_and(|given| mac.verify_slice(given.as_bytes()).is_ok())
}
