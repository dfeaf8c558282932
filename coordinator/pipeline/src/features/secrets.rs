//! The pipeline key `secrets`: the secrets that a command receives as environment variables or files.

use std::collections::BTreeSet;
use std::path::Path;

use longshore_protocol::features::{CacheDir, SecretOrigin, SecretUse};
use longshore_protocol::secret::check_secret_name;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::{Check, count, mount_point, plain, unique};
use crate::matrix::Values;
use crate::reader::{Reader, all};
use crate::syntax::scalars::{DurationText, Either, Templated};
use crate::syntax::tree::Node;

/// How long an ID token is valid by default. That includes the time in which the worker pulls the step's image.
const LIFETIME_MS: u64 = 15 * 60 * 1000;

/// The longest lifetime of an ID token. Nobody can revoke a single token.
pub const ID_TOKEN_LIFETIME_MS_MAX: u64 = 6 * 60 * 60 * 1000;

/// A secret under another name or as a file, or an ID token.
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
    /// Makes the secret an ID token (OpenID Connect) for this audience, instead of a stored value.
    #[schemars(extend("examples" = ["sts.amazonaws.com"]))]
    audience: Option<String>,
    /// How long the ID token is valid. The default is 15 minutes.
    lifetime: Option<Templated<DurationText>>,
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
        let file = reader.optional(file, place.get("file"), values, |_| Ok(()))?;
        let origin = match secret {
            Either::Short(_) => SecretOrigin::Stored,
            Either::Long(long) => read_origin(reader, long, place, values)?,
        };
        let secret = SecretUse { name, env, file, origin };
        reader.check(check_one(&secret), Some(place)).map(|()| secret)
    }))
}

fn read_origin(reader: &mut impl Reader, secret: &RawSecret, place: &Node, values: &Values) -> Option<SecretOrigin> {
    let audience = reader.optional(secret.audience.as_ref(), place.get("audience"), values, check_audience)?;
    let lifetime_ms = reader.duration(secret.lifetime.as_ref(), place.get("lifetime"), values, check_lifetime)?;
    let origin = match (audience, lifetime_ms) {
        (Some(audience), ms) => Ok(SecretOrigin::IdToken { audience, lifetime_ms: ms.unwrap_or(LIFETIME_MS) }),
        (None, None) => Ok(SecretOrigin::Stored),
        (None, Some(_)) => Err("only an ID token has a `lifetime`; add its `audience`".to_owned()),
    };
    reader.check(origin, place.get("lifetime"))
}

pub(super) fn check(secrets: &[SecretUse], caches: &[CacheDir]) -> Check {
    count("secrets", secrets.len())?;
    secrets.iter().try_for_each(check_one)?;
    unique("two secrets have the file", secrets.iter().filter_map(|secret| secret.file.as_deref()))?;
    check_names(secrets)?;
    check_outside(secrets, caches)
}

fn check_one(secret: &SecretUse) -> Check {
    check_secret_name(&secret.name)?;
    secret.env.as_deref().map_or(Ok(()), check_variable)?;
    if let SecretOrigin::IdToken { audience, lifetime_ms } = &secret.origin {
        check_audience(audience)?;
        check_lifetime(*lifetime_ms)?;
    }
    if secret.env.is_some() && secret.file.is_some() {
        return Err("a secret can have either `env` or `file`; for both, name it twice".to_owned());
    }
    secret.file.as_deref().map_or(Ok(()), |file| mount_point("the secret's file", file))
}

fn check_variable(name: &str) -> Check {
    check_secret_name(name)
        .map_err(|_| "`env` is the name of a variable: letters, digits and `_`, not beginning with a digit".to_owned())
}

fn check_audience(audience: &str) -> Check {
    plain("`audience`", audience)
}

pub(crate) fn check_lifetime(ms: u64) -> Check {
    let is_valid = (1000..=ID_TOKEN_LIFETIME_MS_MAX).contains(&ms);
    if is_valid { Ok(()) } else { Err("the `lifetime` of an ID token must be 1s to 6h".to_owned()) }
}

/// Checks that each name and each variable stands for one value.
pub(crate) fn check_names(secrets: &[SecretUse]) -> Check {
    let origins: BTreeSet<_> = secrets.iter().map(|secret| (&*secret.name, &secret.origin)).collect();
    unique("two different secrets have the name", origins.into_iter().map(|(name, _)| name))?;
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
