//! Image references, as Docker reads them: `alpine` is `docker.io/library/alpine:latest`.

use std::fmt;

use longshore_protocol::pull::{DEFAULT_REGISTRY, split_registry};

/// A fully qualified image reference. It always has a tag or a digest, so it never stands for all tags of a repository.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Reference {
    /// The registry's host, such as `docker.io` or `registry.example:5000`.
    pub(super) registry: String,
    /// The repository, such as `library/alpine`.
    repository: String,
    version: Version,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Version {
    Tag(String),
    /// A digest such as `sha256:…`. If the reference also has a tag, the tag is ignored.
    Digest(String),
}

impl Reference {
    /// Parses what a user wrote. The error says what is wrong with it.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (named, digest) = match text.split_once('@') {
            Some((named, digest)) => (named, Some(check_digest(digest)?)),
            None => (text, None),
        };
        // A colon after the last slash starts a tag. A colon before that slash starts a port.
        let name_at = named.rfind('/').map_or(0, |slash| slash + 1);
        let (name, tag) = match named[name_at..].find(':') {
            Some(colon) => (&named[..name_at + colon], Some(check_tag(&named[name_at + colon + 1..])?)),
            None => (named, None),
        };
        let (registry, repository) = split_registry(name);
        let official = registry == DEFAULT_REGISTRY && !repository.contains('/');
        let repository = if official { format!("library/{repository}") } else { repository.to_owned() };
        check_repository(&repository)?;
        let version = match (digest, tag) {
            (Some(digest), _) => Version::Digest(digest.to_owned()),
            (None, Some(tag)) => Version::Tag(tag.to_owned()),
            (None, None) => Version::Tag("latest".to_owned()),
        };
        Ok(Self { registry: registry.to_owned(), repository, version })
    }

    /// Registry and repository: `fromImage` in the pull call.
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.registry, self.repository)
    }

    /// Whether the reference names a tag, whose content can change.
    pub(super) fn is_tag(&self) -> bool {
        matches!(self.version, Version::Tag(_))
    }

    /// The tag or digest, for the `tag` parameter of the pull call. Without that parameter, the Engine would pull every
    /// tag.
    pub(super) fn version(&self) -> &str {
        match &self.version {
            Version::Tag(text) | Version::Digest(text) => text,
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.version {
            Version::Tag(tag) => write!(f, "{}/{}:{tag}", self.registry, self.repository),
            Version::Digest(digest) => write!(f, "{}/{}@{digest}", self.registry, self.repository),
        }
    }
}

/// Whether `text` is an image id, with or without `sha256:`. An image cannot be pulled by its id.
pub(crate) fn is_image_id(text: &str) -> bool {
    let hex = text.strip_prefix("sha256:").unwrap_or(text);
    hex.len() == 64 && is_hex(hex)
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

fn check_digest(digest: &str) -> Result<&str, String> {
    match digest.split_once(':') {
        Some(("sha256", hex)) if hex.len() == 64 && is_hex(hex) => Ok(digest),
        Some(("sha512", hex)) if hex.len() == 128 && is_hex(hex) => Ok(digest),
        _ => Err(format!("{digest:?} is not a digest (sha256: and 64 hex digits)")),
    }
}

fn check_tag(tag: &str) -> Result<&str, String> {
    let good = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
    let starts_well = tag.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric() || b == b'_');
    if starts_well && tag.len() <= 128 && tag.bytes().all(good) {
        Ok(tag)
    } else {
        Err(format!("{tag:?} is not a tag (up to 128 letters, digits, '_', '.' and '-')"))
    }
}

fn check_repository(repository: &str) -> Result<(), String> {
    let good = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'_' | b'.' | b'-');
    let edge = |b: Option<u8>| b.is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    let part_is_good = |part: &str| edge(part.bytes().next()) && edge(part.bytes().last()) && part.bytes().all(good);
    if repository.len() <= 255 && repository.split('/').all(part_is_good) {
        Ok(())
    } else {
        Err(format!("{repository:?} is not a repository's name (lower-case letters, digits, '.', '_', '-', '/')"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_completed_as_docker_does() {
        let digest = format!("sha256:{}", "0a".repeat(32));
        for (written, normalised) in [
            ("alpine", "docker.io/library/alpine:latest"),
            ("alpine:3.20", "docker.io/library/alpine:3.20"),
            ("docker.io/alpine", "docker.io/library/alpine:latest"),
            ("index.docker.io/library/alpine", "docker.io/library/alpine:latest"),
            ("someone/tool:v1", "docker.io/someone/tool:v1"),
            ("localhost/tool", "localhost/tool:latest"),
            ("localhost:5000/tool", "localhost:5000/tool:latest"),
            ("127.0.0.1:5000/a/b/c:x", "127.0.0.1:5000/a/b/c:x"),
            ("registry.example/tool", "registry.example/tool:latest"),
            (&format!("alpine@{digest}"), &format!("docker.io/library/alpine@{digest}")),
            (&format!("r.example:1/t:tag@{digest}"), &format!("r.example:1/t@{digest}")),
        ] {
            let reference = Reference::parse(written).unwrap();
            assert_eq!(reference.to_string(), normalised);
            assert!(!reference.version().is_empty(), "an empty version would pull every tag");
            assert_eq!(Reference::parse(normalised).unwrap(), reference);
        }
    }

    #[test]
    fn an_invalid_reference_is_an_error() {
        for bad in [
            "",
            ":",
            "a:",
            "a b",
            "Alpine",
            "a//b",
            "/a",
            "a@",
            "a@sha256:12",
            "a:b:c",
            "-a",
            "a/",
            "r.example/",
            "a:-x",
        ] {
            assert!(Reference::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn an_images_id_differs_from_a_name() {
        assert!(is_image_id(&format!("sha256:{}", "0a".repeat(32))));
        assert!(is_image_id(&"0a".repeat(32)));
        assert!(!is_image_id("alpine") && !is_image_id("0a0a"));
    }
}
