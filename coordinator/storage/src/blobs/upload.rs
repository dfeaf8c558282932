//! Stores uploads in constant memory. An upload is written to a temporary file, and is stored under its hash once it is
//! complete.

use std::fmt::Display;
use std::io;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use longshore_protocol::BlobHash;
use longshore_protocol::process::{blocking, spawn};
use tokio::fs::File;
use tokio::io::{AsyncSeekExt as _, AsyncWriteExt as _, BufReader};
use tokio::task::JoinHandle;

use super::incoming::Incoming;
use super::listed::name;
use super::{BlobError, BlobKind, Blobs, PIECE_BYTES, dir};
use crate::reserve::Room;

/// Each time this many bytes of a layer have arrived, free space is checked and write-back to the disk starts.
const CHECK_EVERY_BYTES: u64 = 16 * 1024 * 1024;

/// A complete upload that is still in its temporary file.
struct Received {
    incoming: Incoming,
    file: File,
    hash: BlobHash,
}

impl Blobs {
    /// Fails if a layer of this size would take the room that the journal, logs and sources need.
    pub async fn check_room_for_layer(&self, bytes: u64) -> Result<(), BlobError> {
        let dir = self.dir.clone();
        blocking(move || dir::has_room(&dir, bytes)).await?.then_some(()).ok_or(BlobError::NoRoom)
    }

    /// Whether the blobs are on a disk that is nearly full.
    pub async fn is_disk_low(&self) -> bool {
        let dir = self.dir.clone();
        self.bucket.is_none() && blocking(move || Room::at(&dir)).await.is_some_and(Room::is_low)
    }

    /// Fails if `bytes` exceeds the maximum size of a blob.
    pub fn check_size(&self, bytes: u64) -> Result<(), BlobError> {
        if bytes > self.bytes_max { Err(BlobError::TooLarge { bytes_max: self.bytes_max }) } else { Ok(()) }
    }

    /// Stores an uploaded blob after checking that its content matches `hash`. Returns `false` if the blob already
    /// existed.
    pub async fn put<E: Display>(
        &self,
        hash: &BlobHash,
        kind: BlobKind,
        bytes: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<bool, BlobError> {
        let stored = match kind {
            BlobKind::Source => self.renew_intact(hash).await?,
            BlobKind::Layer => self.renew(hash).await?,
        };
        if stored.is_some() {
            return Ok(false);
        }
        self.put_shown(hash, kind, bytes).await.map(|()| true)
    }

    /// Like [`put`](Self::put), but reads the whole upload even if the blob exists. So the sender proves that it has
    /// the content, and does not learn whether the blob existed.
    pub async fn put_shown<E: Display>(
        &self,
        hash: &BlobHash,
        kind: BlobKind,
        bytes: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<(), BlobError> {
        let received = self.receive(kind, bytes).await?;
        if received.hash != *hash {
            return Err(BlobError::Mismatch { wanted: hash.clone(), found: received.hash });
        }
        self.put_received(received).await
    }

    /// Stores a file that this process has written and hashed, as a [source](BlobKind::Source). All work on the
    /// directory goes through [`blocking`], so the simulator can schedule it.
    pub async fn put_file(&self, hash: &BlobHash, file: std::fs::File) -> Result<(), BlobError> {
        if self.renew_intact(hash).await?.is_some() {
            return Ok(());
        }
        if let Some(bucket) = &self.bucket {
            return Ok(bucket
                .write(&name(hash), &mut BufReader::with_capacity(PIECE_BYTES, File::from_std(file)))
                .await?);
        }
        Ok(self.in_dir(hash, move |dir, hash| dir::place(dir, hash, file)).await?)
    }

    /// Stores a blob whose sender does not know its hash in advance. Returns the hash.
    pub async fn add<E: Display>(
        &self,
        kind: BlobKind,
        bytes: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<BlobHash, BlobError> {
        if kind == BlobKind::Layer {
            self.check_room_for_layer(CHECK_EVERY_BYTES).await?;
        }
        let received = self.receive(kind, bytes).await?;
        let hash = received.hash.clone();
        self.put_received(received).await.map(|()| hash)
    }

    async fn receive<E: Display>(
        &self,
        kind: BlobKind,
        mut bytes: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<Received, BlobError> {
        let (incoming, mut file) = Incoming::create(&self.dir).await?;
        let mut hasher = blake3::Hasher::new();
        let mut syncing: Option<JoinHandle<io::Result<()>>> = None;
        while let Some(chunk) = bytes.next().await {
            let chunk = chunk.map_err(|error| BlobError::CutOff(error.to_string()))?;
            let checks = hasher.count() / CHECK_EVERY_BYTES;
            self.check_size(hasher.update(&chunk).count())?;
            file.write_all(&chunk).await?;
            if kind == BlobKind::Layer && hasher.count() / CHECK_EVERY_BYTES > checks {
                self.check_room_for_layer(CHECK_EVERY_BYTES).await?;

                if self.bucket.is_none() && syncing.as_ref().is_none_or(JoinHandle::is_finished) {
                    if let Some(synced) = syncing.take() {
                        synced.await.map_err(io::Error::other)??;
                    }
                    syncing = Some(spawn(write_back(file.try_clone().await?)));
                }
            }
        }
        if let Some(synced) = syncing {
            synced.await.map_err(io::Error::other)??;
        }
        Ok(Received { incoming, file, hash: BlobHash::finish(&hasher) })
    }

    async fn put_received(&self, received: Received) -> Result<(), BlobError> {
        let Received { incoming, mut file, hash } = received;
        if self.renew_intact(&hash).await?.is_some() {
            return Ok(());
        }
        match &self.bucket {
            Some(bucket) => {
                file.flush().await?;
                file.rewind().await?;
                bucket.write(&name(&hash), &mut BufReader::with_capacity(PIECE_BYTES, file)).await?;
            }
            None => incoming.place(file, &self.dir.join(name(&hash))).await?,
        }
        Ok(())
    }
}

/// Flushes the received part of a snapshot layer to disk while the upload continues, so that the final sync is short.
/// The caller must check the result, because the kernel reports a failed write only once.
async fn write_back(file: File) -> io::Result<()> {
    file.sync_data().await
}
