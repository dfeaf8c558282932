//! Checks and decompresses a layer while it is downloaded. The Engine could decompress it too, but only after the
//! download.

use std::io;

use bytes::{Buf as _, Bytes};
use flate2::{Decompress, FlushDecompress};
use futures_util::TryStreamExt as _;
use longshore_engine::layers::{LayerFormat, LayerPiece};
use longshore_engine::scratch::CHUNK_BYTES;
use longshore_protocol::BlobHash;
use longshore_protocol::process::blocking;
use tokio::sync::mpsc;
use zstd::stream::raw::{InBuffer, Operation as _, OutBuffer};

use super::manifest::Descriptor;
use super::progress::TransferError;
use crate::remote::Download;

/// Deflate's largest window.
const WINDOW_BITS: u8 = 15;

/// Decompresses a downloading layer, and sends it to the Engine through `load`. Send errors are ignored, because the
/// receiver reports its own error.
pub(super) async fn unpack(
    mut download: Download,
    blob: &Descriptor,
    load: &mpsc::Sender<LayerPiece>,
) -> Result<(), TransferError> {
    let damaged = |reason: &str| TransferError::Damaged(format!("blob {} is damaged: {reason}", blob.digest));
    let _ = load.send(LayerPiece::Begin(blob.annotations.unpacked)).await;
    let decoder = match blob.format() {
        LayerFormat::Tar => Decoder::Gzip(Decompress::new_gzip(WINDOW_BITS).into()),
        LayerFormat::Dump => Decoder::Zstd(zstd::stream::raw::Decoder::new().map_err(TransferError::Disk)?),
    };
    let mut state = Box::new(Unpacker { decoder, blake3: blake3::Hasher::new(), input: Bytes::new() });
    let mut unpacked = 0;
    while let Some(piece) = download.try_next().await? {
        state.input = piece;
        while !state.input.is_empty() {
            let before = state.input.len();
            let output;
            (output, state) = blocking(move || (state.next(), state)).await;
            let output = output.map_err(|error| damaged(&error.to_string()))?;
            unpacked += output.len() as u64;
            let past_end = output.is_empty() && state.input.len() == before;
            if past_end || state.blake3.count() > blob.size || unpacked > blob.annotations.unpacked {
                return Err(damaged("it is too long"));
            }
            let _ = load.send(LayerPiece::Data(output.into())).await;
        }
    }
    if BlobHash::finish(&state.blake3) != blob.annotations.blake3 || unpacked != blob.annotations.unpacked {
        return Err(damaged("its bytes have another hash or size"));
    }
    Ok(())
}

enum Decoder {
    Gzip(Box<Decompress>),
    Zstd(zstd::stream::raw::Decoder<'static>),
}

struct Unpacker {
    decoder: Decoder,
    blake3: blake3::Hasher,
    input: Bytes,
}

impl Unpacker {
    /// Decompresses the next part of the input. Returns at most one chunk, however well the input was compressed.
    /// Both decoders consume a blob's last byte only after all output.
    fn next(&mut self) -> io::Result<Vec<u8>> {
        let mut output = Vec::with_capacity(self.input.len().saturating_mul(4).clamp(CHUNK_BYTES / 16, CHUNK_BYTES));
        let consumed = match &mut self.decoder {
            Decoder::Gzip(gzip) => {
                let before = gzip.total_in();
                gzip.decompress_vec(&self.input, &mut output, FlushDecompress::None)?;
                usize::try_from(gzip.total_in() - before).expect("no more than the input")
            }
            Decoder::Zstd(zstd) => {
                let mut input = InBuffer::around(&self.input);
                zstd.run(&mut input, &mut OutBuffer::around(&mut output))?;
                input.pos()
            }
        };
        self.blake3.update(&self.input[..consumed]);
        self.input.advance(consumed);
        Ok(output)
    }
}
