//! What an Engine keeps between runs beside snapshots: cache directories, and images that were built or pulled.

use std::future::Future;

use longshore_protocol::features::Build;
use longshore_protocol::{BlobHash, ImageHash};

use super::EngineError;

/// Lists and removes caches and built images. A cache is made with the first container that has it.
pub trait HostCaches {
    /// All caches and built images, of every worker. An Engine does not know when they were used.
    fn host_caches(&self) -> impl Future<Output = Result<Vec<HostCache>, EngineError>> + Send;

    /// The images that this process has pulled since the last call. An Engine does not know who pulled an image, so
    /// the caller must remember them.
    fn take_pulled(&self) -> Vec<HostCache>;

    /// Removes one, unless a container uses it. Returns whether it is gone, also if it was not here. A pulled image
    /// counts as gone, and stays, if its reference names other content by now.
    fn remove_host_cache(&self, cache: &HostCache) -> impl Future<Output = Result<bool, EngineError>> + Send;
}

/// A cache, or an image that was built or pulled.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum HostCache {
    /// A cache, by the name of its volume.
    Volume(String),
    /// An image, by its [`Build::reference_on`].
    Image(String),
    /// An image that was pulled: its hash, a space, and its reference.
    Pulled(String),
}

impl HostCache {
    /// How the names of the caches' volumes begin.
    pub const CACHE_PREFIX: &str = "longshore-cache-";

    /// The cache of a tenant that has this key.
    pub fn volume(tenant: &str, key: &str) -> Self {
        Self::Volume(format!("{}{}", Self::CACHE_PREFIX, BlobHash::of(format!("{tenant}\0{key}").as_bytes())))
    }

    /// The key by which a worker knows a cache, if its caches are those of one Unix user. Root's keep the plain key.
    pub fn key_of_user(key: &str, uid: u32) -> String {
        if uid == 0 { key.to_owned() } else { format!("{key}\0{uid}") }
    }

    /// The image that a pull of this reference has brought.
    pub fn pulled(reference: &str, hash: ImageHash) -> Self {
        Self::Pulled(format!("{hash} {reference}"))
    }

    /// Reads the [`name`](Self::name) of a pulled image: its reference and its hash. `None`: it is something else.
    pub fn parse_pulled(name: &str) -> Option<(&str, ImageHash)> {
        let (hash, reference) = name.split_once(' ')?;
        Some((reference, ImageHash::from_hex(hash)?))
    }

    /// Reads the name of a volume or an image. `None`: it is something else, or somebody else's.
    pub fn parse(name: &str) -> Option<Self> {
        let is_hash = |text: &str, digits| text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        if name.strip_prefix(Self::CACHE_PREFIX).is_some_and(|hash| is_hash(hash, 64)) {
            return Some(Self::Volume(name.to_owned()));
        }
        let tag = name.strip_prefix(Build::REPOSITORY)?.strip_prefix(':')?;
        tag.splitn(2, '-').all(|hash| is_hash(hash, 32)).then(|| Self::Image(name.to_owned()))
    }

    /// How a pipeline names it: an image by its [`Build::reference`], whatever its bases were.
    #[must_use]
    pub fn as_planned(&self) -> Self {
        match self {
            Self::Image(name) => Self::Image(name.split('-').next().unwrap_or(name).to_owned()),
            Self::Volume(_) | Self::Pulled(_) => self.clone(),
        }
    }

    /// Its name on the Engine; of a pulled image, with its hash.
    pub fn name(&self) -> &str {
        let (Self::Volume(name) | Self::Image(name) | Self::Pulled(name)) = self;
        name
    }
}
