//! Finds the builds that have a name, and resolves the `image` of a step.

use longshore_protocol::features::Build;

use super::resolver::Resolver;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::features::builds::{self, NamedBuilds, RawBuild, RawImage};
use crate::features::services::RawService;
use crate::file::keys::RawPipeline;
use crate::matrix::Values;
use crate::reader::Reader as _;
use crate::syntax::scalars::Either;
use crate::syntax::tree::Node;

pub(super) fn named_builds<'a>(raw: &'a RawPipeline, root: &'a Node, diagnostics: &mut Diagnostics) -> NamedBuilds<'a> {
    let steps = raw.steps.iter().zip(root.get("steps").map_or_default(Node::items));
    let defaults = root.get("defaults").map(|node| (&raw.defaults.image, &raw.defaults.services, node));
    let mut named = NamedBuilds::new();
    for (image, services, node) in defaults.into_iter().chain(steps.map(|(it, node)| (&it.image, &it.services, node))) {
        let services = services.iter().flatten().zip(node.get("services").map_or_default(Node::items));
        let of_services = services.map(|(RawService { image, .. }, node)| (image, node));
        for (image, node) in image.iter().map(|image| (image, node)).chain(of_services) {
            // Report two builds with the same name, unless both have the same source location. In that case a YAML
            // alias is merely repeating one build.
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
    /// Returns the image's display name, and its build. If the step has a computed matrix or runs once per data set
    /// row, the name can be a template that is rendered during the run.
    pub(super) fn step_image(
        &mut self,
        image: &RawImage,
        place: Option<&Node>,
        values: &Values,
    ) -> Option<(String, Option<Box<Build>>)> {
        if let Either::Short(name) = image {
            let is_computed = !self.computed.is_empty();
            let template =
                if is_computed { self.template(name, place, values) } else { self.by_row(name, place, values) }?;
            if !template.is_plain() {
                return Some((self.deferred.image.insert(template).to_string(), None));
            }
        }
        builds::read(self, self.builds, image, place, values)
    }
}
