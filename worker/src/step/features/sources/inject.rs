//! Streams one source from the blob store into a container, as a single tar made of its base and its deltas. The base
//! is a full tar of the source, and each delta holds later changes.
//!
//! A file that a delta deletes is left out of the tar. If the container already has a file at that path, that file
//! stays.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

use longshore_engine::scratch::CHUNK_BYTES;
use longshore_engine::{ContainerName, Engine, EngineError};
use longshore_protocol::features::Shape;
use longshore_protocol::job::Source;
use longshore_protocol::sources::{Kind, Manifest, Name};
use tokio::io::{AsyncWriteExt as _, BufReader, DuplexStream, duplex};

use super::{read, unprepared};
use crate::blobs::{Blobs, PIPE_BYTES};
use crate::files::filter::{Choice, END_MARK, filter};
use crate::files::hide::{hide, mounts_below};
use crate::files::pipe::feeding;
use crate::state::context::Context;
use crate::step::task::End;

/// Where files go, and who owns them.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) container: &'a ContainerName,
    pub(super) user: Option<&'a str>,
    /// What is mounted in the container.
    pub(super) shape: &'a Shape,
}

/// Decides what to do with an entry, given its name in the source. `None` copies all entries.
type Chooser<'a> = Option<&'a (dyn Fn(&[u8]) -> Choice + Sync)>;

/// The tars of a source. Layer 0 is its base (the full tar), and layer n is its n-th delta (a tar of later changes).
pub(super) struct Layers<'a> {
    source: &'a Source,
    /// The latest change to each path that has changed since the source's base tar.
    pub(super) changes: BTreeMap<Name, Change>,
    /// Whether the base tar is skipped, because none of its entries are needed.
    pub(super) skips_base: bool,
}

pub(super) struct Change {
    pub(super) layer: usize,
    pub(super) kind: Kind,
}

impl<'a> Layers<'a> {
    /// Reads the manifests of a source's deltas, the tars that hold the changes since its full upload.
    pub(super) async fn load<E: Engine>(context: &Context<E>, source: &'a Source) -> Result<Self, End> {
        let mut changes = BTreeMap::new();
        for (layer, delta) in (1..).zip(&source.deltas) {
            let manifest = Manifest::decode(&read(context, delta.manifest.clone()).await.map_err(unprepared)?);
            let manifest =
                manifest.ok_or_else(|| End::error(format!("blob {} is not a manifest", delta.manifest.0)))?;
            changes.extend(manifest.0.into_iter().map(|(name, entry)| (name, Change { layer, kind: entry.kind })));
        }
        Ok(Self { source, changes, skips_base: false })
    }

    /// Writes the newest version of each selected file into the container. Returns the first file that was skipped
    /// because a cache or a data set is mounted at its path.
    pub(super) async fn inject<E: Engine>(
        &self,
        context: &Context<E>,
        to: Destination<'_>,
        choose: Chooser<'_>,
    ) -> Result<Option<PathBuf>, End> {
        let hidden = mounts_below(&self.source.target, to.shape.host_mount_points());
        let inject = |tar| context.engine.inject(to.container, to.user, &self.source.target, tar);
        // Report the first error, not the last. The store deletes a damaged blob, so retries would only say that the
        // blob is missing.
        let first = OnceLock::new();
        let call = || async {
            let (sink, tar) = duplex(PIPE_BYTES);
            let copied = async {
                let copied = self.write_tar(&context.blobs, choose, sink).await;
                copied.map_err(|error| EngineError::Input { reason: first.get_or_init(|| error.to_string()).clone() })
            };
            let injected = async {
                if hidden.is_empty() {
                    return inject(tar).await.map(|()| None);
                }
                let (rest, to_inject) = duplex(CHUNK_BYTES);
                let filtered = hide(BufReader::with_capacity(CHUNK_BYTES, tar), rest, &hidden);
                let filtered =
                    async { filtered.await.map_err(|error| EngineError::Input { reason: error.to_string() }) };
                feeding(filtered, inject(to_inject)).await.map(|(first, ())| first)
            };
            // Both the download and the unpacking must succeed, because a truncated tar may look whole to the Engine.
            feeding(copied, injected).await.map(|((), first)| first)
        };
        context.retrying("inject", call).await.map_err(End::unprepared)
    }

    async fn write_tar(&self, blobs: &Blobs, choose: Chooser<'_>, mut sink: DuplexStream) -> io::Result<()> {
        let source = self.source;
        if source.deltas.is_empty() && choose.is_none() {
            return blobs.copy(source, sink).await.map_err(io::Error::other);
        }
        let mut tars = vec![(source.blob.clone(), source.bytes)];
        tars.extend(source.deltas.iter().map(|delta| delta.tar.clone()));
        for (layer, tar) in tars.into_iter().enumerate().skip(self.skips_base.into()) {
            let (hash, bytes) = tar;
            let tar = Source::whole(hash, bytes, &source.target);
            let choose = |name: &[u8]| match self.changes.get(name) {
                // Skip an entry that another layer replaces, unless it is a directory. A directory must precede its
                // contents in every layer, and its last entry sets its mode and time.
                Some(change) if change.layer != layer && change.kind != Kind::Directory => Choice::Skip,
                _ => choose.map_or(Choice::Copy, |choose| choose(name)),
            };
            let (writer, reader) = duplex(PIPE_BYTES);
            let filtered = filter(BufReader::with_capacity(PIPE_BYTES, reader), &mut sink, choose);
            let (copied, filtered) = tokio::join!(blobs.copy(&tar, writer), filtered);
            copied.map_err(io::Error::other)?;
            filtered?;
        }
        // Ignore a write error, because the reader might stop after the first half of the end-of-archive marker.
        let _ = sink.write_all(&END_MARK).await;
        Ok(())
    }
}
