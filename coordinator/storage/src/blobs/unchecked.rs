//! S3 does not check our hashes, so an object that a worker has uploaded may not be what its name says (P38). The
//! object's metadata says so for as long as the object exists. A coordinator hashes such an object before it relies on
//! the content, and removes a wrong one, so that the next upload can take its place.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use longshore_protocol::BlobHash;
use longshore_protocol::process::spawn;
use object_store::{Attribute, Attributes};
use parking_lot::Mutex;

use super::Bucket;
use super::listed::name;

const UPLOAD: Attribute = Attribute::Metadata(Cow::Borrowed("longshore-upload"));

/// How many checks are remembered, in a few megabytes. Forgetting a check costs one more read of its object.
const CHECKS_MAX: usize = 10_000;

/// The metadata of an object that a worker has uploaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unchecked {
    /// The id of the upload, which no other object has.
    pub(super) upload: String,
}

impl Unchecked {
    pub(super) fn of(attributes: &Attributes) -> Option<Self> {
        Some(Self { upload: String::from(&**attributes.get(&UPLOAD)?) })
    }

    pub(super) fn attributes(&self) -> Attributes {
        Attributes::from_iter([(UPLOAD, self.upload.clone())])
    }
}

/// The checks that are running or have passed, by the id of the upload.
#[derive(Default)]
pub(super) struct Checks(Mutex<HashMap<String, Check>>);

/// Resolves to whether the object is intact, or to why it cannot be read.
type Check = Shared<BoxFuture<'static, Result<bool, String>>>;

impl Bucket {
    /// Whether an object has its blob's hash. The first call for an object that a worker has uploaded reads all of it,
    /// and removes it if it is wrong. The check is a task of its own, because it can outlast a request's timeout, and
    /// the retried request must not start over.
    pub(super) async fn is_intact(&self, hash: &BlobHash, unchecked: Option<&Unchecked>) -> io::Result<bool> {
        let Some(Unchecked { upload }) = unchecked else { return Ok(true) };
        let check = {
            let mut checks = self.checks.0.lock();
            if checks.len() >= CHECKS_MAX {
                checks.clear();
            }
            let start = || {
                let task = spawn(self.clone().read_through(hash.clone()));
                task.map(|ended| ended.unwrap_or_else(|error| Err(error.to_string()))).boxed().shared()
            };
            checks.entry(upload.clone()).or_insert_with(start).clone()
        };
        let verdict = check.await;
        if verdict != Ok(true) {
            self.checks.0.lock().remove(upload);
        }
        verdict.map_err(io::Error::other)
    }

    async fn read_through(self, hash: BlobHash) -> Result<bool, String> {
        let read = async {
            let Some((mut pieces, _)) = self.read(&name(&hash)).await? else { return Ok(false) };
            while pieces.try_next().await?.is_some() {}
            Ok::<_, io::Error>(true)
        };
        match read.await {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(false),
            verdict => verdict.map_err(|error| error.to_string()),
        }
    }

    /// Hashes an object while it is read. If the hash is wrong, the stream has an error of the kind `InvalidData` in
    /// place of its last piece, so that no reader takes the object for complete.
    pub(super) fn checking(
        &self,
        hash: BlobHash,
        unchecked: Unchecked,
        pieces: BoxStream<'static, io::Result<Bytes>>,
    ) -> BoxStream<'static, io::Result<Bytes>> {
        let reader = Reader { bucket: self.clone(), hash, unchecked, pieces, hasher: Box::default(), held_back: None };
        stream::try_unfold(Some(reader), Reader::next).boxed()
    }

    /// Removes a wrong object.
    pub(super) async fn discard(&self, hash: &BlobHash, wrong: &Unchecked) -> io::Result<()> {
        // Reading the object took a while, in which another coordinator may have replaced it with the right one.
        if self.head(&name(hash)).await?.and_then(|object| object.unchecked).as_ref() != Some(wrong) {
            return Ok(());
        }
        tracing::warn!(blob = %hash, "removing a blob that a worker has uploaded with the wrong content");
        self.delete(&name(hash)).await
    }
}

struct Reader {
    bucket: Bucket,
    hash: BlobHash,
    unchecked: Unchecked,
    pieces: BoxStream<'static, io::Result<Bytes>>,
    hasher: Box<blake3::Hasher>,
    /// The newest piece, which may be the last.
    held_back: Option<Bytes>,
}

impl Reader {
    async fn next(reader: Option<Self>) -> io::Result<Option<(Bytes, Option<Self>)>> {
        let Some(mut reader) = reader else { return Ok(None) };
        while let Some(piece) = reader.pieces.try_next().await? {
            reader.hasher.update(&piece);
            if !piece.is_empty()
                && let Some(previous) = reader.held_back.replace(piece)
            {
                return Ok(Some((previous, Some(reader))));
            }
        }
        let Self { bucket, hash, unchecked, hasher, held_back, .. } = reader;
        if BlobHash::finish(&hasher) == hash {
            return Ok(held_back.map(|last| (last, None)));
        }
        if let Err(error) = bucket.discard(&hash, &unchecked).await {
            tracing::warn!(blob = %hash, %error, "cannot remove a blob with the wrong content");
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, format!("the stored blob {hash} has another hash")))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use object_store::PutPayload;

    use super::*;
    use crate::blobs::listed::mark;
    use crate::blobs::{BlobKind, Blobs};

    const RIGHT: &[u8] = b"right";

    /// A store in which a worker has uploaded `content` under the hash of [`RIGHT`], for the tenant `blue`.
    async fn uploaded(content: &'static [u8]) -> (Blobs, BlobHash, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let bucket = Bucket::in_memory();
        let hash = BlobHash::of(RIGHT);
        let attributes = Unchecked { upload: "1".to_owned() }.attributes();
        bucket.store.put_opts(&name(&hash).into(), PutPayload::from_static(content), attributes.into()).await.unwrap();
        bucket.write(&mark(&hash, "blue"), &mut b"1".as_slice()).await.unwrap();
        let blobs = Blobs::open(dir.path(), Some(bucket), 100).await.unwrap();
        (blobs, hash, dir)
    }

    async fn pieces(blobs: &Blobs, hash: &BlobHash) -> Vec<Result<Bytes, io::ErrorKind>> {
        blobs.read_for_download(hash).await.unwrap().unwrap().0.map_err(|error| error.kind()).collect().await
    }

    #[tokio::test]
    async fn p38_the_right_content_serves_every_reader() {
        let (blobs, hash, _dir) = uploaded(RIGHT).await;
        assert_eq!(pieces(&blobs, &hash).await, [Ok(Bytes::from_static(RIGHT))]);
        assert_eq!(blobs.read_range(&hash, 1, 2).await.unwrap().unwrap(), b"ig");
        blobs.verify(&hash).await.unwrap();
        assert_eq!(blobs.renew_for("blue", &hash).await.unwrap(), Some(5));
    }

    #[tokio::test]
    async fn p38_each_kind_of_reader_refuses_the_wrong_content_and_removes_it() {
        for reader in ["whole", "stream", "range", "tenant", "verify"] {
            let (blobs, hash, _dir) = uploaded(b"wrong").await;
            match reader {
                "whole" => assert_eq!(pieces(&blobs, &hash).await, [Err(io::ErrorKind::InvalidData)]),
                "stream" => assert!(blobs.read(&hash).await.unwrap().is_none()),
                "range" => assert_eq!(blobs.read_range(&hash, 1, 2).await.unwrap(), None),
                "tenant" => assert_eq!(blobs.renew_for("blue", &hash).await.unwrap(), None),
                _ => blobs.verify(&hash).await.unwrap(),
            }
            assert_eq!(blobs.renew(&hash).await.unwrap(), None, "{reader}");
        }
    }

    #[tokio::test]
    async fn p38_the_wrong_content_neither_displaces_an_honest_upload_nor_gives_access_to_it() {
        let (blobs, hash, _dir) = uploaded(b"wrong").await;
        let content = stream::iter([Ok::<_, Infallible>(Bytes::from_static(RIGHT))]);
        blobs.put_shown(&hash, BlobKind::Source, content).await.unwrap();
        assert_eq!(pieces(&blobs, &hash).await, [Ok(Bytes::from_static(RIGHT))]);
        assert_eq!(blobs.renew_for("blue", &hash).await.unwrap(), None);
    }

    #[tokio::test]
    async fn p38_the_mark_of_an_upload_is_void_for_any_other_object() {
        let (blobs, hash, _dir) = uploaded(b"wrong").await;
        let store = &blobs.bucket.as_ref().unwrap().store;
        for attributes in [Attributes::new(), Unchecked { upload: "2".to_owned() }.attributes()] {
            store.put_opts(&name(&hash).into(), PutPayload::from_static(RIGHT), attributes.into()).await.unwrap();
            assert_eq!(blobs.renew_for("blue", &hash).await.unwrap(), None);
        }
        blobs.add_tenant("blue", &hash).await.unwrap();
        assert_eq!(blobs.renew_for("blue", &hash).await.unwrap(), Some(5));
    }
}
