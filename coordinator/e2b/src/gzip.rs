//! Unpacks a body as it arrives.

use std::io::{self, Write as _};

use axum::body::{Body, BodyDataStream, Bytes};
use flate2::write::GzDecoder;
use futures_util::{Stream, StreamExt as _, stream};

/// Of packed bytes at a time, which become 4 MB at most.
const STEP_BYTES: usize = 4096;

const MAGIC: u8 = 0x1f;

/// Whether a body has gzip.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Is {
    Plain,
    Packed,
    /// It is a tar, which begins with a name.
    Perhaps,
}

struct Decoding {
    pieces: BodyDataStream,
    is: Is,
    rest: Bytes,
    decoder: Option<GzDecoder<Vec<u8>>>,
}

pub(crate) fn decoded(body: Body, is: Is) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let decoding = Decoding { pieces: body.into_data_stream(), is, rest: Bytes::new(), decoder: None };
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
        if self.is == Is::Perhaps {
            self.is = if self.rest[0] == MAGIC { Is::Packed } else { Is::Plain };
        }
        if self.is == Is::Plain {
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
        let read = async |bytes: &[u8], is| {
            decoded(bytes.to_vec().into(), is).try_collect::<Vec<_>>().await.map(|all| all.concat())
        };
        assert!(
            read(&packed, Is::Perhaps).await.unwrap() == plain && read(&plain, Is::Perhaps).await.unwrap() == plain
        );
        assert_eq!(read(&packed, Is::Plain).await.unwrap(), packed);
        assert!(read(&packed[..packed.len() / 2], Is::Packed).await.is_err());
    }
}
