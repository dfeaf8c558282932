//! `docker cp`. A tar passes through a temporary file, so that an interrupted copy can be repeated.

use std::fs::File;
use std::io::{self, Seek as _};
use std::os::unix::fs::FileExt as _;

use axum::body::Body;
use axum::extract::Path;
use axum::http::Method;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::read::MultiGzDecoder;
use futures_util::TryStreamExt as _;
use jiff::Timestamp;
use longshore_protocol::process::blocking;
use longshore_supervisor::calls::{Call, Cause, Entry, EntryKind, FileAction, Place, Reply};
use serde_json::json;
use tokio::io::{AsyncSeekExt as _, AsyncWriteExt as _, BufReader, copy_buf};
use tokio_util::io::{ReaderStream, StreamReader};

use super::request::{Named, Options};
use crate::error::{Error, Result};
use crate::fleet::{Awake, Frame, patiently};

const PIECE_BYTES: usize = 256 * 1024;
const GZIP: [u8; 3] = [0x1f, 0x8b, 8];

/// The type bits of Go's `FileMode`.
const DIRECTORY: u32 = 1 << 31;
const LINK: u32 = 1 << 27;

pub(super) async fn read(
    Named(container): Named,
    Path(name): Path<String>,
    method: Method,
    options: Options,
) -> Result<Response> {
    let path = options.text("path");
    let sandbox = container.sandbox.wake().await?;
    container.refresh_mounts(&sandbox).await?;
    let mut entry = stat(&sandbox, path).await.map_err(|error| explained(error, path, &name))?;
    if let Some(target) = entry.target.as_ref().filter(|_| path.ends_with('/') || path.ends_with("/.")) {
        entry = stat(&sandbox, target).await.map_err(|error| explained(error, path, &name))?;
    }
    let base = path.rsplit('/').find(|part| !part.is_empty()).unwrap_or(".");
    let headers =
        [("x-docker-container-path-stat", described(&entry, base)), ("content-type", "application/x-tar".to_owned())];
    if method == Method::HEAD {
        return Ok(headers.into_response());
    }
    let call = on(&entry.path, FileAction::Pack { name: base.to_owned() });
    let tar = patiently(|| download(&sandbox, &call)).await?;
    Ok((headers, Body::from_stream(ReaderStream::with_capacity(tar, PIECE_BYTES))).into_response())
}

pub(super) async fn write(
    Named(container): Named,
    Path(name): Path<String>,
    options: Options,
    body: Body,
) -> Result<()> {
    let mut received = tokio::fs::File::from(tempfile::tempfile()?);
    copy_buf(&mut StreamReader::new(body.into_data_stream().map_err(io::Error::other)), &mut received).await?;
    if options.flag("copyUIDGID") && container.spec.config.user.as_ref().is_some_and(|user| !user.is_empty()) {
        return Err(Error::invalid("Longshore does not serve `docker cp --archive` for a container that has a user"));
    }
    let received = received.into_std().await;
    let tar = blocking(move || decompressed(received)).await?;
    let path = options.text("path");
    let call = on(path, FileAction::Unpack { bytes: tar.metadata()?.len() });
    let sandbox = container.sandbox.wake().await?;
    container.refresh_mounts(&sandbox).await?;
    let uploaded = patiently(|| upload(&sandbox, &call, &tar)).await.map_err(|error| explained(error, path, &name));
    uploaded.and(container.write_back(&sandbox).await)
}

async fn stat(sandbox: &Awake, path: &str) -> Result<Entry> {
    let Reply::Entry(entry) = sandbox.call(&on(path, FileAction::Stat)).await? else { return Err(Error::unexpected()) };
    Ok(entry)
}

async fn download(sandbox: &Awake, call: &Call) -> Result<tokio::fs::File> {
    let (_, mut connection) = sandbox.ask(call).await?;
    let mut tar = tokio::fs::File::from(tempfile::tempfile()?);
    while let Frame::Bytes(_, bytes) = connection.frame().await? {
        tar.write_all(&bytes).await?;
    }
    tar.flush().await?;
    tar.rewind().await?;
    Ok(tar)
}

async fn upload(sandbox: &Awake, call: &Call, mut tar: &File) -> Result<()> {
    tar.rewind()?;
    let mut tar = BufReader::with_capacity(PIECE_BYTES, tokio::fs::File::from(tar.try_clone()?));
    let (_, mut connection) = sandbox.ask(call).await?;
    copy_buf(&mut tar, &mut connection.0).await.map_err(Error::interrupted)?;
    connection.frame().await.map(drop)
}

fn decompressed(mut received: File) -> io::Result<File> {
    let mut first = [0; GZIP.len()];
    if received.read_exact_at(&mut first, 0).is_err() || first != GZIP {
        return Ok(received);
    }
    received.rewind()?;
    let mut tar = tempfile::tempfile()?;
    io::copy(&mut MultiGzDecoder::new(received), &mut tar).map(|_| tar)
}

/// Docker takes every path from the root.
pub(super) fn on(path: &str, action: FileAction) -> Call {
    Call::File(Place { user: Some("0".to_owned()), path: format!("/{path}") }, action)
}

fn described(entry: &Entry, name: &str) -> String {
    let mode = match entry.kind {
        _ if entry.target.is_some() => LINK | 0o777,
        EntryKind::Directory => DIRECTORY | (entry.mode & 0o777),
        EntryKind::File | EntryKind::BrokenLink => entry.mode & 0o777,
    };
    let time = Timestamp::from_millisecond(entry.modified_ms).unwrap_or_default();
    let target = entry.target.as_deref().unwrap_or_default();
    STANDARD.encode(
        json!({ "name": name, "size": entry.bytes, "mode": mode, "mtime": time, "linkTarget": target }).to_string(),
    )
}

fn explained(error: Error, path: &str, container: &str) -> Error {
    match error.cause() {
        Some(Cause::NotFound) => Error::not_found(format!("Could not find the file {path} in container {container}")),
        Some(Cause::Invalid | Cause::Denied) => Error::invalid(error),
        _ => error,
    }
}
