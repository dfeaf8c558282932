//! The images that depend on a platform: a name with platform variables, and the base image of a `FROM --platform=…`,
//! which can differ from the image that a plain pull of the tag gives.

use super::dialects::Expansion;
use super::expand::expand;
use super::variables::{Args, Variables};

/// A base image for one CPU architecture. Among a build's base images it is written as `debian:12#arm64`, which is not
/// a valid image reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{image}#{architecture}")]
pub struct PlatformBase<'a> {
    /// The image as the Dockerfile names it.
    pub image: &'a str,
    /// Docker's name for the architecture.
    pub architecture: &'a str,
}

impl<'a> PlatformBase<'a> {
    /// Stands for the images that a build may use although their names are not known: those of the `ONBUILD` triggers
    /// of `image`, or those of the Dockerfile itself if `image` is empty. This base has another content in each run, so
    /// no run reuses the image that another run has built, or a result that depends on it. Workers up to 0.4.0 take it
    /// for a missing image of an unused stage.
    pub const fn unknown_images(image: &'a str) -> Self {
        Self { image, architecture: "unknown-images" }
    }

    /// Whether this base stands for [`unknown_images`](Self::unknown_images).
    pub fn is_unknown(self) -> bool {
        self == Self::unknown_images(self.image)
    }

    /// Like [`is_unknown`](Self::is_unknown), for the name of a build's base image.
    pub fn is_unknown_name(name: &str) -> bool {
        PlatformBase::parse(name).is_some_and(PlatformBase::is_unknown)
    }

    /// Parses the name of a build's base image. Returns `None` for an ordinary image reference.
    pub fn parse(name: &'a str) -> Option<Self> {
        name.rsplit_once('#').map(|(image, architecture)| Self { image, architecture })
    }

    /// The base of `FROM --platform=PLATFORM IMAGE`. Returns `None` if the image's own name already identifies the
    /// content: it has a digest, or the platform is the worker's own, as with `$BUILDPLATFORM`.
    pub fn new(image: &'a str, platform: &'a str) -> Option<Self> {
        let architecture = match platform.split('/').find(|part| *part != "linux" && !part.ends_with("OS}"))? {
            "x86_64" | "x86-64" => "amd64",
            "aarch64" => "arm64",
            "armhf" | "armel" => "arm",
            "i386" => "386",
            other => other,
        };
        let is_fixed = !architecture.is_empty() && architecture.bytes().all(|byte| byte.is_ascii_alphanumeric());
        (is_fixed && !image.contains('@')).then_some(Self { image, architecture })
    }

    /// Whether this host has the requested architecture.
    pub fn is_native(self) -> bool {
        self.architecture == this_architecture()
    }
}

/// Fills in the platform variables in an image name, using this host's platform.
pub fn on_this_platform(image: &str) -> String {
    on_platform(image, this_architecture())
}

/// Docker's name for this host's CPU architecture.
pub fn this_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

pub(super) fn on_platform(image: &str, architecture: &str) -> String {
    if !image.contains('$') {
        return image.to_owned();
    }
    let variables = Variables::predefined(&Args::new(), Some(architecture), Expansion::Newest);
    expand(image, '\\', &variables).unwrap_or_else(|_| image.to_owned())
}
