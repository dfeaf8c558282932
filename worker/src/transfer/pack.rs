//! Compresses and hashes a layer, in one pass.
//!
//! A tar becomes one ordinary gzip stream with a single header, and a dump becomes a series of zstd frames. The chunks
//! are compressed independently, so several threads share the work, and equal layers give equal blobs on every host.

use std::io::{self, Read as _, Write as _};

use bytes::Bytes;
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use longshore_engine::layers::{Digest, LayerFormat, LayerReader};
use longshore_engine::scratch::CHUNK_BYTES;
use longshore_protocol::BlobHash;
use longshore_protocol::process::blocking;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use super::manifest::{Annotations, DUMP_TYPE, Descriptor, LAYER_TYPE, PackedLayer};
use super::progress::TransferError;
use crate::remote::Upload;

/// How many chunks are compressed at once. Four threads keep up with the one that reads and hashes.
const CHUNKS: usize = 4;

/// The size of each sample that tests whether a chunk is compressible. A chunk is compressed only if samples of it
/// shrink by a tenth. Archives and media files do not shrink that much, and storing them uncompressed is many times
/// faster.
const SAMPLE_BYTES: usize = 2048;
const SAMPLE_EVERY: usize = CHUNK_BYTES / 4;

/// The gzip header (RFC 1952): deflate, no file name, no time, unknown operating system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

/// The final deflate block (RFC 1951), which is uncompressed and empty.
const LAST_BLOCK: [u8; 5] = [1, 0, 0, 0xff, 0xff];

/// For Python packages, this level takes a fifth less time than level 1, and its blobs are an eighth larger. Faster
/// levels would lose more time on a gigabit network than they save.
const ZSTD_LEVEL: i32 = -1;

/// What is known about a layer's archive before it is read.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// The Engine's tar, which must have this diff id.
    Tar(&'a Digest),
    /// A tar that is packed from a directory.
    NewTar,
    /// The dump of the layer with this origin.
    Dump(&'a Digest),
}

impl Source<'_> {
    pub(super) fn format(self) -> LayerFormat {
        if matches!(self, Self::Dump(_)) { LayerFormat::Dump } else { LayerFormat::Tar }
    }

    fn damaged(self, reason: impl std::fmt::Display) -> TransferError {
        TransferError::Damaged(match self {
            Self::Tar(layer) | Self::Dump(layer) => format!("layer {layer} is damaged: {reason}"),
            Self::NewTar => format!("a layer of the worker's own is damaged: {reason}"),
        })
    }
}

/// Compresses and hashes a layer's archive. Returns a future that does the work, and a stream of the bytes that the
/// future produces while it is polled. If the future fails, the stream ends with an error.
pub(super) fn pack(
    archive: LayerReader,
    source: Source<'_>,
) -> (impl Future<Output = Result<PackedLayer, TransferError>> + Send, Upload) {
    let (out, pieces) = mpsc::channel(CHUNKS);
    let next = |mut pieces: mpsc::Receiver<Option<Bytes>>| async move {
        let piece = pieces.recv().await.ok_or_else(|| io::Error::other("the layer's data ended early"))?;
        Ok(piece.map(|piece| (piece, pieces)))
    };
    let is_tar = source.format() == LayerFormat::Tar;
    let input = Input { archive, is_tar, sha256: Sha256::new(), crc: Crc::new(), bytes: 0 };
    let output = Output { out, is_tar, sha256: Sha256::new(), blake3: blake3::Hasher::new().into(), bytes: 0 };
    (compress(input, source, output), stream::try_unfold(pieces, next).boxed())
}

async fn compress(input: Input, source: Source<'_>, mut output: Output) -> Result<PackedLayer, TransferError> {
    let encode = if input.is_tar { blocks } else { zstd_frame };
    if input.is_tar {
        output = output.send(HEADER.to_vec()).await;
    }
    let (chunks, mut unread) = mpsc::channel(CHUNKS);
    let plain = stream::poll_fn(|context| unread.poll_recv(context));
    let packed = plain.map(|chunk: Vec<u8>| blocking(move || encode(&chunk))).buffered(CHUNKS);
    let (input, mut output) = tokio::join!(input.read_all(chunks), packed.fold(output, Output::send).boxed());
    let input = input.map_err(|error| source.damaged(error))?;
    let diff_id = if let Source::Dump(origin) = source { origin.clone() } else { Digest::finish(input.sha256) };
    if matches!(source, Source::Tar(expected) if diff_id != *expected) {
        return Err(source.damaged(format!("its bytes have the digest {diff_id}")));
    }
    if input.is_tar {
        let trailer = [&LAST_BLOCK[..], &input.crc.sum().to_le_bytes(), &input.bytes.to_le_bytes()[..4]].concat();
        output = output.send(trailer).await;
    }
    let Output { out, is_tar, sha256, blake3, bytes: size } = output;
    let _ = out.send(None).await;
    let blob = Descriptor {
        media_type: if is_tar { LAYER_TYPE } else { DUMP_TYPE }.to_owned(),
        digest: if is_tar { Digest::finish(sha256) } else { diff_id.clone() },
        size,
        annotations: Annotations { blake3: BlobHash::finish(&blake3), unpacked: input.bytes },
    };
    Ok(PackedLayer { diff_id, blob })
}

struct Input {
    archive: LayerReader,
    /// Only a tar needs the two checksums.
    is_tar: bool,
    sha256: Sha256,
    crc: Crc,
    bytes: u64,
}

impl Input {
    async fn read_all(mut self, chunks: mpsc::Sender<Vec<u8>>) -> io::Result<Self> {
        loop {
            let chunk;
            (self, chunk) = blocking(move || self.read()).await?;
            if chunk.is_empty() {
                return Ok(self);
            }
            chunks.send(chunk).await.map_err(io::Error::other)?;
        }
    }

    /// Reads and hashes the next chunk, which is empty at the end of the archive.
    fn read(mut self) -> io::Result<(Self, Vec<u8>)> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        self.archive.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
        if self.is_tar {
            self.sha256.update(&chunk);
            self.crc.update(&chunk);
        }
        self.bytes += chunk.len() as u64;
        Ok((self, chunk))
    }
}

struct Output {
    /// Sends the compressed chunks to the upload. `None` marks the end of a complete blob. If the reader has stopped,
    /// it reports its own error.
    out: mpsc::Sender<Option<Bytes>>,
    /// Only the blob of a tar needs SHA-256.
    is_tar: bool,
    sha256: Sha256,
    blake3: Box<blake3::Hasher>,
    bytes: u64,
}

impl Output {
    async fn send(self, chunk: Vec<u8>) -> Self {
        let chunk = Bytes::from(chunk);
        let _ = self.out.send(Some(chunk.clone())).await;
        blocking(move || self.hash(&chunk)).await
    }

    fn hash(mut self, chunk: &[u8]) -> Self {
        if self.is_tar {
            self.sha256.update(chunk);
        }
        self.blake3.update(chunk);
        self.bytes += chunk.len() as u64;
        self
    }
}

fn zstd_frame(chunk: &[u8]) -> Vec<u8> {
    zstd::bulk::compress(chunk, ZSTD_LEVEL).expect("writing to memory cannot fail")
}

/// Compresses a chunk into deflate blocks that end on a byte boundary. No block is marked as final.
fn blocks(chunk: &[u8]) -> Vec<u8> {
    let samples = chunk.chunks(SAMPLE_EVERY).filter_map(|part| part[part.len() / 2..].get(..SAMPLE_BYTES));
    let sample = samples.collect::<Vec<_>>().concat();
    if !sample.is_empty() && deflate(&sample).len() * 10 < sample.len() * 9 {
        return deflate(chunk);
    }
    let parts = chunk.chunks(u16::MAX.into());
    let mut stored = Vec::with_capacity(chunk.len() + parts.len() * LAST_BLOCK.len());
    for part in parts {
        let [low, high, ..] = part.len().to_le_bytes();
        stored.extend_from_slice(&[0, low, high, !low, !high]);
        stored.extend_from_slice(part);
    }
    stored
}

fn deflate(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::with_capacity(bytes.len()), Compression::fast());
    encoder.write_all(bytes).and_then(|()| encoder.flush_finish()).expect("writing to memory cannot fail")
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt as _;

    use super::*;

    #[tokio::test]
    async fn any_mix_of_text_and_noise_is_one_gzip_member() {
        let mut noise = vec![0; 5 * CHUNK_BYTES / 2];
        blake3::Hasher::new().finalize_xof().fill(&mut noise);
        let mixed = [&noise[..], &b"some text ".repeat(CHUNK_BYTES / 2), &noise].concat();
        for (len, size_max) in [(0, 30), (1, 30), (CHUNK_BYTES, CHUNK_BYTES + 200), (mixed.len(), 6 * CHUNK_BYTES)] {
            let tar = &mixed[..len];
            let (blob, bytes) = packed(tar, &Digest::of(tar)).await;
            let blob = blob.unwrap().blob;
            let bytes = bytes.unwrap().concat();
            assert!(bytes.len() <= size_max, "{len}: {blob:?}");
            assert_eq!((blob.size, blob.digest), (bytes.len() as u64, Digest::of(&bytes)));
            let mut unpacked = Vec::new();
            flate2::read::GzDecoder::new(&bytes[..]).read_to_end(&mut unpacked).unwrap();
            assert_eq!(Digest::of(&unpacked), Digest::of(tar));
        }
    }

    #[tokio::test]
    async fn a_damaged_layer_does_not_look_like_a_whole_blob() {
        let result = packed(b"changed", &Digest::of(b"committed")).await;
        assert!(matches!(result, (Err(TransferError::Damaged(_)), Err(_))), "{result:?}");
    }

    async fn packed(tar: &[u8], diff_id: &Digest) -> (Result<PackedLayer, TransferError>, io::Result<Vec<Bytes>>) {
        let (packing, bytes) = pack(Box::new(io::Cursor::new(tar.to_vec())), Source::Tar(diff_id));
        tokio::join!(packing, bytes.try_collect())
    }
}
