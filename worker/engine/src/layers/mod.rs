//! Exports and imports image layers, so that snapshots can move between Docker Engines (P23). Also measures how full an
//! Engine's disk is (P27).

mod digest;

use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use longshore_protocol::SnapshotId;
use longshore_supervisor::full_disk::{is_out_of_bytes, is_out_of_inodes};
pub use longshore_supervisor::overlay::LayerFormat;
use tokio::sync::mpsc;

pub use self::digest::Digest;
use super::{EngineError, Image, ImageId};

/// Reads and loads images layer by layer, in constant memory. Every method's future is safe to cancel. `scratch` is a
/// directory for temporary files, which are always deleted afterwards.
pub trait Layers {
    /// Returns a reader for each layer of an ordinary image, lowest layer first. The caller must verify the data
    /// against the layer's digest (diff id), because the layer's files may have been damaged or removed.
    fn read_layers(
        &self,
        image: &Layered,
        route: Route,
        scratch: &Path,
    ) -> impl Future<Output = Result<Vec<LayerReader>, EngineError>> + Send;

    /// Packs a layer above an image's [ordinary base](Layered::ordinary_base). A tar has a new diff id. The archive is
    /// complete only if the image still exists after it was read. Returns `None` if the image must be
    /// [made ordinary](crate::Snapshots::ensure_form) instead.
    fn pack_layer(
        &self,
        image: &Layered,
        index: usize,
        format: LayerFormat,
    ) -> impl Future<Output = Result<Option<LayerReader>, EngineError>> + Send;

    /// The *origins* of an image's layers above its ordinary base, lowest first, if they can be
    /// [dumped](LayerFormat::Dump). An origin identifies a layer and its copies on all Engines.
    fn origins<'a>(&self, image: &'a Layered) -> &'a [Digest];

    /// Returns as many of the first [`origins`](Self::origins) as this Engine has. Fails if it cannot take dumps.
    fn find_copies(&self, origins: &[Digest]) -> impl Future<Output = Result<Vec<Digest>, EngineError>> + Send;

    /// Like [`load`](Self::load), but `pieces` has [dumps](LayerFormat::Dump).
    fn restore(
        &self,
        restore: Restore<'_>,
        pieces: mpsc::Receiver<LayerPiece>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// How many of these layers the Engine has, counted from the lowest. If the Engine cannot look up individual
    /// layers, only the layers of the images in `hints` are considered. Fails with [`EngineError::LayerLost`] if the
    /// Engine knows a layer but its files are missing.
    fn layers_present(
        &self,
        layers: &[Digest],
        hints: &[String],
        route: Route,
    ) -> impl Future<Output = Result<Present, EngineError>> + Send;

    /// Creates a snapshot from the layers that the Engine already has, plus the missing layers that arrive through
    /// `pieces`. An existing snapshot with the same name is replaced. If `pieces` closes before [`LayerPiece::End`],
    /// this fails and makes no snapshot.
    fn load(
        &self,
        load: Load<'_>,
        pieces: mpsc::Receiver<LayerPiece>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// The credentials and certificates that the Engine's own tools would use for the registry at `host[:port]`. They
    /// are read again on every call.
    fn registry_access(&self, host: &str) -> impl Future<Output = RegistryAccess> + Send;
}

/// An image with its layers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layered {
    /// The image's registry digest in the repository that the requested reference names, if the Engine knows one.
    pub digest: Option<String>,
    /// The image's id on this Engine, and its content hash, which is the same on every Engine.
    pub image: Image,
    /// The diff ids (digests of the uncompressed layers), lowest first.
    pub layers: Vec<Digest>,
    /// The image's OCI configuration, in JSON.
    pub config: Bytes,
    /// Set if only Longshore can use the image. The ids of the layers above the base are then not those of tars.
    pub ordinary_base: Option<OrdinaryBase>,
}

impl Layered {
    /// The image's configuration with other diff ids.
    pub fn config_with(&self, layers: &[Digest]) -> Bytes {
        if layers == self.layers {
            return self.config.clone();
        }
        let mut config: serde_json::Value = serde_json::from_slice(&self.config).expect("INVARIANT: it is JSON");
        config["rootfs"]["diff_ids"] = serde_json::json!(layers);
        config.to_string().into()
    }
}

/// The ordinary layers of an image that has others above them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrdinaryBase {
    /// An ordinary image that begins with these layers, if one is known. It may have been removed since.
    pub id: Option<ImageId>,
    /// How many layers there are.
    pub layers: usize,
}

/// A reader for a layer's uncompressed archive. A read may block on disk I/O, but never waits for another task.
pub type LayerReader = Box<dyn Read + Send>;

/// How layers are exported from an Engine and imported into it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Use the faster methods that this Engine appears to support, such as reading layers directly from its data
    /// directory.
    Quick,
    /// Use only whole image archives, as the Engine's API documents them. This is the fallback for a retry.
    Slow,
}

/// Describes which of an image's layers an Engine already has. They are always the lowest layers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Present {
    /// The number of layers.
    pub count: usize,
    /// A local image that contains these layers. If the Engine can load only complete image archives, [`Layers::load`]
    /// copies the layers from that image.
    pub copy_from: Option<String>,
    /// Whether loading layers can damage a later pull on this Engine. Such a pull skips the loaded layers, and the
    /// pulled image then cannot be saved or pushed.
    pub spoils_pulls: bool,
}

/// Describes the snapshot that [`Layers::load`] creates.
#[derive(Clone, Copy, Debug)]
pub struct Load<'a> {
    /// The snapshot's name.
    pub snapshot: &'a SnapshotId,
    /// The snapshot's OCI configuration, as in [`Layered::config`].
    pub config: &'a Bytes,
    /// The diff ids of all the snapshot's layers, as in [`Layered::layers`].
    pub layers: &'a [Digest],
    /// The layers that the Engine already has, as returned by [`Layers::layers_present`].
    pub present: &'a Present,
    /// A directory for temporary files.
    pub scratch: &'a Path,
}

/// Describes the snapshot that [`Layers::restore`] creates.
#[derive(Clone, Copy, Debug)]
pub struct Restore<'a> {
    /// The snapshot's name.
    pub snapshot: &'a SnapshotId,
    /// The snapshot's OCI configuration. Its diff ids do not matter.
    pub config: &'a Bytes,
    /// The diff ids of the snapshot's ordinary layers.
    pub base: &'a [Digest],
    /// The images among which one must have exactly those layers, and the snapshot's settings.
    pub hints: &'a [String],
    /// The origins of the layers above, as far as the Engine has [copies](Layers::find_copies).
    pub copies: &'a [Digest],
    /// The origins of the other layers.
    pub missing: &'a [Digest],
}

/// One message in the stream that delivers missing layers to an Engine. The lowest layer is sent first.
#[derive(Clone, Debug)]
pub enum LayerPiece {
    /// The next layer begins. Its uncompressed archive has this many bytes.
    Begin(u64),
    /// The next bytes of the current layer's archive.
    Data(Bytes),
    /// All layers were sent, and the sender found them intact.
    End,
}

/// A snapshot's name, and when it was last used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// The snapshot's name.
    pub id: SnapshotId,
    /// When the snapshot was last committed, loaded or used, ms since the Unix epoch.
    pub used_at_ms: u64,
}

/// How full a disk is. Blocks that are reserved for root count as neither used nor available, as in `df`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// Bytes in use.
    pub used: u64,
    /// Free bytes.
    pub available: u64,
    /// Inodes in use. Both numbers of inodes are zero on a file system that has no limit on them, such as Btrfs.
    pub inodes_used: u64,
    /// Free inodes.
    pub inodes_available: u64,
}

impl DiskUsage {
    /// Measures the disk that holds this path, if this process can see it. This call blocks.
    pub fn of(path: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(Self {
            used: bytes(disk.f_blocks.saturating_sub(disk.f_bfree)),
            available: bytes(disk.f_bavail),
            inodes_used: disk.f_files.saturating_sub(disk.f_ffree),
            inodes_available: disk.f_ffree.min(disk.f_files),
        })
    }

    /// Of this disk and another, the one that is closer to being full.
    #[must_use]
    pub fn or_fuller(self, other: Self) -> Self {
        let rank = |disk: Self| (disk.is_nearly_full(), (0..=100).rfind(|percent| disk.reaches(*percent)));
        if rank(other) > rank(self) { other } else { self }
    }

    /// Whether at least this percentage of the bytes or of the inodes is in use.
    pub fn reaches(self, percent: u8) -> bool {
        let reaches = |used, total| total > 0 && !is_below(used, percent, total);
        reaches(self.used, self.bytes()) || reaches(self.inodes_used, self.inodes())
    }

    /// Whether less than 1 GiB and less than 3% are free. Both must hold, because less than 1 GiB is normal on a small
    /// disk, and less than 3% is normal on a large disk. The same rule applies to inodes, of which ext4 has 65,536 for
    /// each GiB by default.
    pub fn is_nearly_full(self) -> bool {
        (self.available < 1 << 30 && is_below(self.available, 3, self.bytes()))
            || (self.inodes_available < 1 << 16 && is_below(self.inodes_available, 3, self.inodes()))
    }

    /// Whether the disk is so full that writes fail.
    pub fn is_exhausted(self) -> bool {
        is_out_of_bytes(self.available, self.bytes()) || is_out_of_inodes(self.inodes_available, self.inodes())
    }

    fn bytes(self) -> u64 {
        self.used.saturating_add(self.available)
    }

    fn inodes(self) -> u64 {
        self.inodes_used.saturating_add(self.inodes_available)
    }
}

fn is_below(part: u64, percent: u8, total: u64) -> bool {
    u128::from(part) * 100 < u128::from(total) * u128::from(percent)
}

/// The credentials and certificates for a registry.
#[derive(Clone, Debug, Default)]
pub struct RegistryAccess {
    /// `None` means anonymous access.
    pub login: Option<Login>,
    /// Certificate authorities to trust in addition to the system's, in PEM format.
    pub authorities: Vec<u8>,
}

/// Credentials for a registry.
#[derive(Clone)]
pub enum Login {
    /// A user's name and password.
    Password(String, String),
    /// An OAuth refresh token, which Docker calls an identity token.
    Token(String),
}

impl std::fmt::Debug for Login {
    /// Omits the secret (promise 8).
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}
