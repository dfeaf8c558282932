//! The key `docker`: a step's own Docker Engine, which is one more of its services.

use longshore_protocol::features::Service;
use schemars::JsonSchema;
use serde::Deserialize;

use super::builds::{self, NamedBuilds, RawImage};
use super::services;
use super::shape::RawResources;
use crate::matrix::Values;
use crate::reader::Reader;
use crate::syntax::scalars::{Either, Scalar};
use crate::syntax::tree::Node;

/// The settings of a step's Docker Engine.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawDocker {
    /// An image that has `dockerd`; `docker:dind` by default.
    image: Option<RawImage>,
    /// Flags for `dockerd`, such as `--registry-mirror=URL`.
    #[serde(default)]
    flags: Vec<Scalar>,
    /// Limits of the Engine and all its containers together.
    #[serde(default)]
    resources: RawResources,
}

/// Adds the Engine to the step's services, if it asks for one.
pub(crate) fn add(
    reader: &mut impl Reader,
    named: &NamedBuilds<'_>,
    written: Option<(&Either<bool, RawDocker>, &Node)>,
    values: &Values,
    mut all: Vec<Service>,
) -> Option<Vec<Service>> {
    let mut engine = Service::docker();
    match written {
        None | Some((Either::Short(false), _)) => return Some(all),
        Some((Either::Short(true), _)) => {}
        Some((Either::Long(raw), node)) => {
            if let Some(image) = &raw.image {
                (engine.image, engine.build) = builds::read(reader, named, image, node.get("image"), values)?;
            }
            engine.command.extend(reader.words(&raw.flags, node.get("flags"), values)?);
            (engine.resources, engine.shape) = services::read_resources(reader, &raw.resources, node, values)?;
        }
    }
    all.push(engine);
    reader.check(services::check(&all), written.map(|(_, node)| node)).map(|()| all)
}
