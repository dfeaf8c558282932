//! The pipeline key `secrets`: the secrets that a command receives as environment variables or files.

use std::collections::BTreeSet;
use std::path::Path;

use longshore_protocol::features::{CacheDir, SecretUse};
use longshore_protocol::secret::check_secret_name;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::{Check, count, mount_point, unique};
use crate::matrix::Values;
use crate::reader::{Reader, all};
use crate::syntax::scalars::Either;
use crate::syntax::tree::Node;

/// A secret under another name, or as a file.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = ["NPM_TOKEN", {"name": "KEY", "file": "/run/secrets/key"}]))]
pub(crate) struct RawSecret {
    /// The secret's name.
    #[schemars(extend("examples" = ["NPM_TOKEN"]))]
    pub(crate) name: String,
    /// The environment variable in which the command gets the secret. The default is the secret's own name.
    #[schemars(extend("examples" = ["TOKEN"]))]
    pub(crate) env: Option<String>,
    /// The absolute path at which the command reads the secret. Without `file`, the secret is an environment variable.
    #[schemars(extend("examples" = ["/run/secrets/key"]))]
    pub(crate) file: Option<String>,
}

pub(crate) fn read(
    reader: &mut impl Reader,
    written: &[Either<String, RawSecret>],
    list: Option<&Node>,
    values: &Values,
) -> Option<Vec<SecretUse>> {
    let places = reader.list("secrets", list)?;
    all(written.iter().zip(places).map(|(secret, place)| {
        let (name, env, file) = match secret {
            Either::Short(name) => (name, None, None),
            Either::Long(long) => (&long.name, long.env.as_ref(), long.file.as_ref()),
        };
        let name = reader.render(name, place.get("name").or(Some(place)), values)?;
        let env = reader.optional(env, place.get("env"), values, check_variable)?.filter(|env| *env != name);
        let secret = SecretUse { name, env, file: reader.optional(file, place.get("file"), values, |_| Ok(()))? };
        reader.check(check_one(&secret), Some(place)).map(|()| secret)
    }))
}

pub(super) fn check(secrets: &[SecretUse], caches: &[CacheDir]) -> Check {
    count("secrets", secrets.len())?;
    secrets.iter().try_for_each(check_one)?;
    unique("two secrets have the file", secrets.iter().filter_map(|secret| secret.file.as_deref()))?;
    check_variables(secrets)?;
    check_outside(secrets, caches)
}

fn check_one(secret: &SecretUse) -> Check {
    check_secret_name(&secret.name)?;
    secret.env.as_deref().map_or(Ok(()), check_variable)?;
    if secret.env.is_some() && secret.file.is_some() {
        return Err("a secret can have either `env` or `file`; for both, name it twice".to_owned());
    }
    secret.file.as_deref().map_or(Ok(()), |file| mount_point("the secret's file", file))
}

fn check_variable(name: &str) -> Check {
    check_secret_name(name)
        .map_err(|_| "`env` is the name of a variable: letters, digits and `_`, not beginning with a digit".to_owned())
}

pub(crate) fn check_variables(secrets: &[SecretUse]) -> Check {
    let as_variables = secrets.iter().filter(|secret| secret.file.is_none());
    let pairs: BTreeSet<_> = as_variables.map(|secret| (secret.variable(), &secret.name)).collect();
    unique("two secrets have the variable", pairs.into_iter().map(|(variable, _)| variable))
}

/// Checks that no secret file is inside a cache directory. Other steps share the cache, and would find the link to the
/// secret there.
pub(crate) fn check_outside(secrets: &[SecretUse], caches: &[CacheDir]) -> Check {
    for file in secrets.iter().filter_map(|secret| secret.file.as_deref()) {
        if let Some(cache) = caches.iter().find(|cache| Path::new(file).starts_with(&cache.path)) {
            return Err(format!("the secret's file `{file}` must not be in the cache `{}`", cache.path));
        }
    }
    Ok(())
}
