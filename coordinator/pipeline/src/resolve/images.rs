//! Resolves an `image`: a name to pull, a build, or the name of a build in this file.

use longshore_protocol::features::Build;

use super::resolver::{NamedBuilds, Resolver};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::file::keys::RawPipeline;
use crate::file::nested_keys::{RawBuild, RawImage, RawService};
use crate::file::scalars::Either;
use crate::file::tree::Node;
use crate::matrix::Values;
use crate::{feature_limits, limits};

pub(super) fn named_builds<'a>(raw: &'a RawPipeline, root: &'a Node, diagnostics: &mut Diagnostics) -> NamedBuilds<'a> {
    let steps = raw.steps.iter().zip(root.get("steps").map(Node::items).unwrap_or_default());
    let defaults = root.get("defaults").map(|node| (&raw.defaults.image, &raw.defaults.services, node));
    let mut named = NamedBuilds::new();
    for (image, services, node) in defaults.into_iter().chain(steps.map(|(it, node)| (&it.image, &it.services, node))) {
        let services = services.iter().flatten().zip(node.get("services").map(Node::items).unwrap_or_default());
        let of_services = services.map(|(RawService { image, .. }, node)| (image, node));
        for (image, node) in image.iter().map(|image| (image, node)).chain(of_services) {
            // A YAML alias repeats an image at the same place.
            if let (Either::Long(build @ RawBuild { name: Some(name), .. }), Some(place)) = (image, node.get("image"))
                && let Some((_, first)) = named.insert(name, (build, place))
                && first.place("name") != place.place("name")
            {
                let error = Diagnostic::new(format!("two images are called `{name}`"));
                diagnostics.add(error.at(place.place("name"), "again").at(first.place("name"), "first here"));
            }
        }
    }
    named
}

impl Resolver<'_> {
    /// Like [`image`](Self::image), but in a computed matrix the name may be deferred.
    pub(super) fn step_image(
        &mut self,
        image: &RawImage,
        place: Option<&Node>,
        values: &Values,
    ) -> Option<(String, Option<Box<Build>>)> {
        if let Either::Short(name) = image
            && !self.computed.is_empty()
            && let Some(template) = Some(self.template(name, place, values)?).filter(|template| !template.is_plain())
        {
            return Some((self.deferred.image.insert(template).to_string(), None));
        }
        self.image(image, place, values)
    }

    /// The image's name for people, and its build.
    pub(super) fn image(
        &mut self,
        image: &RawImage,
        place: Option<&Node>,
        values: &Values,
    ) -> Option<(String, Option<Box<Build>>)> {
        let (raw, node) = match image {
            Either::Long(raw) => (raw, place?),
            Either::Short(name) => {
                let name = self.checked(name, place, values, limits::image)?;
                let Some(named) = self.builds.get(&*name) else { return Some((name, None)) };
                *named
            }
        };
        let any = |_: &str| Ok(());
        let path = self.checked(&raw.build, node.get("build"), values, limits::source_path);
        let file = self.optional(raw.file.as_ref(), node.get("file"), values, any);
        let target = self.optional(raw.target.as_ref(), node.get("target"), values, any);
        let args = self.variables(&raw.args, node.get("args"), values)?.into_iter().collect();
        let file = file?.unwrap_or_else(|| "Dockerfile".to_owned());
        let build = Build { path: path?, file, args, target: target?, name: raw.name.clone(), ..Build::default() };
        self.check(feature_limits::build(&build), Some(node))?;
        Some((format!("build {}", build.path), Some(Box::new(build))))
    }
}
