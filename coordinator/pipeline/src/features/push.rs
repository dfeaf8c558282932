//! The key `push`: the step pushes the image that it starts from, instead of running a command.

use indexmap::IndexMap;
use longshore_protocol::features::{ImagePush, SecretOrigin, SecretUse};
use longshore_protocol::secret::check_secret_name;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::{self, Check};
use crate::matrix::Values;
use crate::reader::Reader;
use crate::syntax::scalars::{Either, Scalar};
use crate::syntax::tree::Node;

const NAME_EXAMPLE: &str = "registry.example.org/app:1.0";

/// Where an image goes, and how its settings change.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"to": NAME_EXAMPLE}]))]
pub(crate) struct RawPush {
    /// `HOST/REPOSITORY:TAG`, or a list of such names that differ only in their tags.
    #[expect(dead_code, reason = "the names are read with their places")]
    #[schemars(extend("examples" = [NAME_EXAMPLE], "items" = {"type": "string", "examples": [NAME_EXAMPLE]}))]
    to: Either<String, Vec<String>>,
    /// The account at the registry, or `worker` for the worker's own login. Without one the push is anonymous.
    login: Option<Either<String, RawLogin>>,
    /// Replaces the image's `ENTRYPOINT`, and removes its `CMD`.
    entrypoint: Option<Vec<Scalar>>,
    /// Replaces the image's `CMD`.
    command: Option<Vec<Scalar>>,
    /// Replaces the image's `WORKDIR`.
    #[schemars(extend("examples" = ["/app"]))]
    workdir: Option<String>,
    /// Replaces the image's `USER`.
    user: Option<Scalar>,
    /// Variables that are added to the image. The pipeline's own are not.
    #[serde(default)]
    env: IndexMap<String, Scalar>,
    /// Labels that are added to the image.
    #[serde(default)]
    labels: IndexMap<String, Scalar>,
}

/// An account at a registry.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"user": "bot", "secret": "REGISTRY_TOKEN"}, "worker"]))]
struct RawLogin {
    /// The user name.
    user: Scalar,
    /// The name of the secret that has the password or the access token.
    #[schemars(extend("examples" = ["REGISTRY_TOKEN"]))]
    secret: String,
}

/// Reads all but the image's names. Also returns the step's secrets.
pub(crate) fn read(
    reader: &mut impl Reader,
    raw: &RawPush,
    node: &Node,
    values: &Values,
) -> Option<(ImagePush, Vec<SecretUse>)> {
    let mut push = ImagePush::default();
    let mut secrets = Vec::new();
    if let Some((login, place)) = raw.login.as_ref().zip(node.get("login")) {
        let (name, origin) = match login {
            Either::Short(word) => (reader.checked(word, Some(place), values, check_word)?, SecretOrigin::WorkerLogin),
            Either::Long(login) => {
                push.login = Some(reader.render(&login.user.0, place.get("user"), values)?);
                (reader.checked(&login.secret, place.get("secret"), values, check_secret_name)?, SecretOrigin::Stored)
            }
        };
        secrets.push(SecretUse { name, env: None, file: None, origin });
    }
    if let Some(words) = &raw.entrypoint {
        push.entrypoint = Some(reader.words(words, node.get("entrypoint"), values)?);
    }
    if let Some(words) = &raw.command {
        push.command = Some(reader.words(words, node.get("command"), values)?);
    }
    push.workdir = reader.optional(raw.workdir.as_ref(), node.get("workdir"), values, |_| Ok(()))?;
    push.user = reader.optional(raw.user.as_ref().map(|user| &user.0), node.get("user"), values, limits::user)?;
    push.env = reader.variables(&raw.env, node.get("env"), values)?.into_iter().collect();
    for (name, value) in &raw.labels {
        push.labels.insert(name.clone(), reader.render(&value.0, node.get("labels")?.get(name), values)?);
    }
    reader.check(check(&push), Some(node)).map(|()| (push, secrets))
}

fn check_word(login: &str) -> Check {
    // The message does not quote the text, which may be a password.
    if login == "worker" { Ok(()) } else { Err("`login` is `worker`, or `{user: NAME, secret: SECRET}`".to_owned()) }
}

pub(super) fn check(push: &ImagePush) -> Check {
    push.login.iter().try_for_each(|user| limits::plain("the user of `login`", user))?;
    push.workdir.iter().try_for_each(|path| limits::absolute("`workdir`", path))?;
    push.entrypoint.iter().chain(&push.command).flatten().try_for_each(|word| limits::arg("an argument", word, 0))?;
    limits::count("labels", push.labels.len())?;
    limits::env(&push.env)
}
