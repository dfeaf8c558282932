//! Finds the dependencies between a pipeline's image builds. A Dockerfile can refer to another build by name, as in
//! `FROM tools`.

use std::collections::BTreeMap;

use longshore_pipeline::Pipeline;
use longshore_protocol::dockerfile::{Dockerfile, PlatformBase};
use longshore_protocol::features::Build;

use super::error::SourceError;

/// Finds the base images that are other builds of the pipeline, and moves them from `bases` to `from`. The base images
/// of those other builds are added to `bases` instead.
pub(super) fn link(pipeline: &mut Pipeline) -> Result<(), SourceError> {
    let mut named: BTreeMap<String, Option<Build>> = BTreeMap::new();
    for build in pipeline.builds() {
        let Some(name) = &build.name else { continue };
        let first = named.entry(name.clone()).or_insert_with(|| Some(build.clone()));
        // Mark the name as ambiguous (`None`) if the instances of a matrix have different builds under it.
        first.take_if(|first| first != build);
    }
    pipeline.builds_mut().try_for_each(|build| link_one(build, &named, &mut 0))
}

/// Recursively links one build with the builds that it starts from. `count` is how many builds were linked below the
/// outermost build.
fn link_one(build: &mut Build, named: &BTreeMap<String, Option<Build>>, count: &mut usize) -> Result<(), SourceError> {
    let mut bases = Vec::new();
    for base in std::mem::take(&mut build.bases) {
        let for_platform = PlatformBase::parse(&base);
        let image = for_platform.map_or(&*base, |base| base.image);
        // Look for another build that has the base image's name. Exclude the current build: in a build named `python`,
        // `FROM python` does not refer to the build itself.
        let other = named.get_key_value(image).or_else(|| named.get_key_value(Dockerfile::as_built(image)));
        let Some((_, other)) = other.filter(|(name, _)| build.name.as_ref() != Some(name)) else {
            bases.push(base);
            continue;
        };
        // The list also has this image under its plain name, and that entry creates the link.
        if for_platform.is_some() {
            continue;
        }
        let wrong = |reason| SourceError::Base { build: build.path.clone(), base: base.clone(), reason };
        let mut other =
            other.clone().ok_or_else(|| wrong("it differs between the instances of a matrix".to_owned()))?;
        *count += 1;
        if *count > Build::FROM_MAX {
            return Err(wrong(format!(
                "the images are based on each other, or on more than {} others",
                Build::FROM_MAX
            )));
        }
        link_one(&mut other, named, count)?;
        bases.extend(other.bases.iter().cloned());
        build.from.push(other);
    }
    for base in bases {
        if !build.bases.contains(&base) {
            build.bases.push(base);
        }
    }
    Ok(())
}
