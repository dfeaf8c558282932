//! The key `image`: the name of an image to pull, a build, or the name of a build defined in this pipeline file.

use std::collections::HashMap;

use indexmap::IndexMap;
use longshore_protocol::features::Build;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::{self, Check, count};
use crate::matrix::Values;
use crate::reader::Reader;
use crate::syntax::scalars::{Either, Scalar};
use crate::syntax::tree::Node;

/// An image's name, or how to build it.
pub(crate) type RawImage = Either<String, RawBuild>;

/// An image that the worker builds from a Dockerfile.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = ["debian:bookworm", {"build": "."}]))]
pub(crate) struct RawBuild {
    /// The directory with the Dockerfile and its files, relative to the pipeline file.
    pub(crate) build: String,
    /// The Dockerfile, relative to the `build` directory; `Dockerfile` by default.
    pub(crate) file: Option<String>,
    /// Values of the Dockerfile's `ARG`s.
    #[serde(default)]
    pub(crate) args: IndexMap<String, Scalar>,
    /// The stage to build; the last one by default.
    pub(crate) target: Option<String>,
    /// A name for the built image. Other steps and services of this file can use the name as their `image`, and other
    /// Dockerfiles can use it after `FROM`.
    pub(crate) name: Option<String>,
}

/// The builds that have a `name`.
pub(crate) type NamedBuilds<'a> = HashMap<&'a str, (&'a RawBuild, &'a Node)>;

/// Returns the image's display name, and its build if it has one.
pub(crate) fn read(
    reader: &mut impl Reader,
    named: &NamedBuilds<'_>,
    image: &RawImage,
    place: Option<&Node>,
    values: &Values,
) -> Option<(String, Option<Box<Build>>)> {
    let (raw, node) = match image {
        Either::Long(raw) => (raw, place?),
        Either::Short(name) => {
            let name = reader.checked(name, place, values, limits::image)?;
            let Some(found) = named.get(&*name) else { return Some((name, None)) };
            *found
        }
    };
    let any = |_: &str| Ok(());
    let path = reader.checked(&raw.build, node.get("build"), values, limits::source_path);
    let file = reader.optional(raw.file.as_ref(), node.get("file"), values, any);
    let target = reader.optional(raw.target.as_ref(), node.get("target"), values, any);
    let args = reader.variables(&raw.args, node.get("args"), values)?.into_iter().collect();
    let file = file?.unwrap_or_else(|| "Dockerfile".to_owned());
    let build = Build { path: path?, file, args, target: target?, name: raw.name.clone(), ..Build::default() };
    reader.check(check(&build), Some(node))?;
    Some((format!("build {}", build.path), Some(Box::new(build))))
}

pub(super) fn check(build: &Build) -> Check {
    let all = build.with_parents();
    if all.len() > Build::FROM_MAX + 1 {
        return Err(format!("an image is based on more than {} other built images", Build::FROM_MAX));
    }
    all.into_iter().try_for_each(one_build)
}

fn one_build(build: &Build) -> Check {
    limits::source_path(&build.path)?;
    limits::plain("`file`", &build.file)?;
    if build.file.starts_with('/') {
        return Err(format!("the file `{}` must be relative to the directory `{}`", build.file, build.path));
    }
    build.target.as_deref().map_or(Ok(()), |target| limits::plain("`target`", target))?;
    count("bases", build.bases.len())?;
    build.bases.iter().try_for_each(|image| limits::plain("a base image", image))?;
    limits::env(&build.args)
}
