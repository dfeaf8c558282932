//! A step that pushes an image to a registry, instead of running a command.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::pull::split_registry;

/// Makes the worker push the files that a step starts from. The words of the step's command are the image's names, and
/// the step's only secret is the password.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImagePush {
    /// The user name for the registry. Without one the push is anonymous, unless it uses its worker's login.
    pub login: Option<String>,
    /// Replaces the image's `ENTRYPOINT`, and removes its `CMD`.
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the image's `CMD`.
    pub command: Option<Vec<String>>,
    /// Replaces the image's `WORKDIR`.
    pub workdir: Option<String>,
    /// Replaces the image's `USER`.
    pub user: Option<String>,
    /// Added to the image's environment.
    pub env: BTreeMap<String, String>,
    /// Added to the image's labels.
    pub labels: BTreeMap<String, String>,
}

impl ImagePush {
    /// Splits the names of an image into their common `host/repository` and their tags.
    pub fn destination(names: &[String]) -> Result<(String, Vec<String>), String> {
        let (mut repositories, tags): (Vec<_>, Vec<_>) = names.iter().map(|it| split(it)).collect::<Result<_, _>>()?;
        repositories.dedup();
        let [repository] = repositories.try_into().map_err(|_| "the names in `to` may differ only in their tags")?;
        Ok((repository, tags))
    }
}

fn split(name: &str) -> Result<(String, String), String> {
    let (repository, tag) = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((name, "latest"));
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    if !(1..=128).contains(&tag.len()) || tag.starts_with(['.', '-']) || !tag.bytes().all(is_plain) {
        return Err(format!("`{tag}` is not a tag: use up to 128 letters, digits, `_`, `.` and `-`"));
    }
    let (scheme, repository) = repository.split_at(repository.find("://").map_or(0, |at| at + "://".len()));
    let (host, path) = split_registry(repository);
    // Docker's default registry is not assumed, so that a mistake never sends it a password or an image.
    if path == repository || !path.bytes().all(|byte| byte == b'/' || is_plain(byte) && !byte.is_ascii_uppercase()) {
        return Err(format!("`{name}` is not HOST/REPOSITORY:TAG, with a repository in lower case"));
    }
    Ok((format!("{scheme}{host}/{path}"), tag.to_owned()))
}
