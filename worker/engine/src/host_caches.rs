//! The data other than snapshots that stays on a Docker Engine between runs: cache directories, and built or pulled
//! images.

use longshore_protocol::features::Build;
use longshore_protocol::{BlobHash, ImageHash};

use super::EngineError;

/// Lists and removes caches and built images. A cache is created with the first container that mounts it.
pub trait HostCaches {
    /// Lists the caches and built images of all workers. The list has no last-use times, because the Engine does not
    /// track them.
    fn host_caches(&self) -> impl Future<Output = Result<Vec<HostCache>, EngineError>> + Send;

    /// The images that this process has pulled since the last call. An Engine does not know who pulled an image, so
    /// the caller must remember them.
    fn take_pulled(&self) -> Vec<HostCache>;

    /// Removes a cache or an image, unless a container is using it. Returns `true` if it was removed or did not exist.
    /// If a pulled image's reference now points to other content, the image is left in place but reported as removed.
    fn remove_host_cache(&self, cache: &HostCache) -> impl Future<Output = Result<bool, EngineError>> + Send;
}

/// A cache, or an image that was built or pulled.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum HostCache {
    /// A cache, by the name of its volume.
    Volume(String),
    /// A built image, identified by its name from [`Build::reference_on`].
    Image(String),
    /// A pulled image. The string is the image's content hash and its reference, separated by a space.
    Pulled(String),
}

impl HostCache {
    /// The prefix of the names of cache volumes.
    pub const CACHE_PREFIX: &str = "longshore-cache-";

    /// Returns the cache volume for `key`. Each tenant gets a separate volume for the same key.
    pub fn volume(tenant: &str, key: &str) -> Self {
        Self::Volume(format!("{}{}", Self::CACHE_PREFIX, BlobHash::of(format!("{tenant}\0{key}").as_bytes())))
    }

    /// Makes a cache key specific to one Unix user, by appending the uid. For root, the key is returned unchanged.
    pub fn key_of_user(key: &str, uid: u32) -> String {
        if uid == 0 { key.to_owned() } else { format!("{key}\0{uid}") }
    }

    /// The image that was pulled for this reference.
    pub fn pulled(reference: &str, hash: ImageHash) -> Self {
        Self::Pulled(format!("{hash} {reference}"))
    }

    /// Reads the [`name`](Self::name) of a pulled image: its reference and its hash. Returns `None` for any other name.
    pub fn parse_pulled(name: &str) -> Option<(&str, ImageHash)> {
        let (hash, reference) = name.split_once(' ')?;
        Some((reference, ImageHash::from_hex(hash)?))
    }

    /// Parses the name of a volume or an image. Returns `None` if it is not one of Longshore's caches or built images.
    pub fn parse(name: &str) -> Option<Self> {
        let is_hash = |text: &str, digits| text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        if name.strip_prefix(Self::CACHE_PREFIX).is_some_and(|hash| is_hash(hash, 64)) {
            return Some(Self::Volume(name.to_owned()));
        }
        let tag = name.strip_prefix(Build::REPOSITORY)?.strip_prefix(':')?;
        tag.splitn(2, '-').all(|hash| is_hash(hash, 32)).then(|| Self::Image(name.to_owned()))
    }

    /// Returns the name by which a pipeline knows this cache or image. For a built image, this strips the suffix that
    /// depends on its base images, which leaves its [`Build::reference`].
    #[must_use]
    pub fn as_planned(&self) -> Self {
        match self {
            Self::Image(name) => Self::Image(name.split('-').next().unwrap_or(name).to_owned()),
            Self::Volume(_) | Self::Pulled(_) => self.clone(),
        }
    }

    /// The name of the volume or image on the Engine. For a pulled image, the name is prefixed with the content hash.
    pub fn name(&self) -> &str {
        let (Self::Volume(name) | Self::Image(name) | Self::Pulled(name)) = self;
        name
    }
}
