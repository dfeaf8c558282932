//! Decompresses a gzip request body as it arrives.

use std::io::{self, Write as _};

use axum::body::{Body, BodyDataStream, Bytes};
use flate2::write::GzDecoder;
use futures_util::{Stream, StreamExt as _, stream};

/// How many compressed bytes are decoded at a time. They expand to at most 4 MB.
const STEP_BYTES: usize = 4096;

const MAGIC: u8 = 0x1f;

/// Whether a body is compressed with gzip.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Plain,
    Gzip,
    /// Detect the encoding from the body's first byte. An uncompressed tar archive starts with a file name, not with
    /// gzip's magic byte.
    Detect,
}

struct Decoding {
    pieces: BodyDataStream,
    encoding: Encoding,
    rest: Bytes,
    decoder: Option<GzDecoder<Vec<u8>>>,
}

pub(crate) fn decoded(body: Body, encoding: Encoding) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let decoding = Decoding { pieces: body.into_data_stream(), encoding, rest: Bytes::new(), decoder: None };
    stream::try_unfold(decoding, async |mut decoding| Ok(decoding.next().await?.map(|piece| (piece, decoding))))
}

impl Decoding {
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        while self.rest.is_empty() {
            match self.pieces.next().await {
                Some(piece) => self.rest = piece.map_err(io::Error::other)?,
                None => return self.decoder.take().map(|decoder| decoder.finish().map(Bytes::from)).transpose(),
            }
        }
        if self.encoding == Encoding::Detect {
            self.encoding = if self.rest[0] == MAGIC { Encoding::Gzip } else { Encoding::Plain };
        }
        if self.encoding == Encoding::Plain {
            return Ok(Some(std::mem::take(&mut self.rest)));
        }
        let decoder = self.decoder.get_or_insert_with(|| GzDecoder::new(Vec::new()));
        decoder.write_all(&self.rest.split_to(self.rest.len().min(STEP_BYTES)))?;
        Ok(Some(std::mem::take(decoder.get_mut()).into()))
    }
}

#[cfg(test)]
mod tests {
    use flate2::write::GzEncoder;
    use futures_util::TryStreamExt as _;

    use super::*;

    #[tokio::test]
    async fn a_body_is_unpacked_whole_or_fails() {
        let plain = vec![b'x'; 10_000_000];
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(&plain).unwrap();
        let packed = encoder.finish().unwrap();
        let read = async |bytes: &[u8], encoding| {
            decoded(bytes.to_vec().into(), encoding).try_collect::<Vec<_>>().await.map(|all| all.concat())
        };
        assert!(
            read(&packed, Encoding::Detect).await.unwrap() == plain
                && read(&plain, Encoding::Detect).await.unwrap() == plain
        );
        assert_eq!(read(&packed, Encoding::Plain).await.unwrap(), packed);
        assert!(read(&packed[..packed.len() / 2], Encoding::Gzip).await.is_err());
    }
}
