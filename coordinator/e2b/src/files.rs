//! `GET` and `POST /files` download and upload files, with an access token or through a URL that an SDK has signed.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Json;
use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::{Query, Request};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use longshore_protocol::process::wall_ms;
use longshore_sandboxes::{SandboxError, Sandboxes, Target};
use longshore_supervisor::calls::{Entry, FileAction};
use multer::Multipart;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::error::Refusal;
use crate::filesystem::{METADATA_PREFIX, metadata_of, name_of};
use crate::gzip::{self, Encoding};
use crate::inside::{Address, Inside, header};

/// The maximum number of files in one multipart form.
const FILES_MAX: usize = 100_000;

/// How many bytes the multipart parser may buffer before a part's headers end. A few of the largest body chunks fit.
const HEADERS_BYTES_MAX: usize = 16 << 20;

#[derive(Deserialize)]
struct Options {
    path: Option<String>,
    username: Option<String>,
    signature: Option<String>,
    signature_expiration: Option<i64>,
}

/// Finds the sandbox for a signed URL by checking which sandbox's access token produces the signature. Most signed URLs
/// do not contain a sandbox id.
pub(crate) async fn signed(
    sandboxes: &Sandboxes,
    address: Option<Address>,
    method: &Method,
    uri: &Uri,
) -> Result<Target, Refusal> {
    let Query(Options { path, username, signature, signature_expiration }) = Query::try_from_uri(uri)?;
    let signature =
        signature.ok_or_else(|| Refusal::unauthorized("the request has neither a token nor a signature"))?;
    let path = path.unwrap_or_default();
    let user = username.unwrap_or_default();
    let operation = if method == Method::GET { "read" } else { "write" };
    let until = signature_expiration.map_or_default(|until| format!(":{until}"));
    // Hash the path and the user once, and reuse the hasher's state for each candidate sandbox. An unauthenticated
    // client could send very long values.
    let common = Sha256::new_with_prefix(format!("{path}:{operation}:{user}:"));
    let given = blake3::hash(signature.as_bytes());
    let has_signed = |sandbox: &Target| {
        let hash = common.clone().chain_update(&sandbox.record().token).chain_update(&until).finalize();
        blake3::hash(format!("v1_{}", STANDARD_NO_PAD.encode(hash)).as_bytes()) == given
    };
    let candidates = match address {
        Some(address) => vec![sandboxes.find_target(None, &address.id).await?],
        None => sandboxes.all().await?.into_iter().map(Target::from).collect(),
    };
    let sandbox = candidates.into_iter().find(has_signed).ok_or_else(|| Refusal::unauthorized("invalid signature"))?;
    if signature_expiration.is_some_and(|until| i128::from(until) * 1000 < wall_ms().into()) {
        return Err(Refusal::unauthorized("signature is already expired"));
    }
    Ok(sandbox)
}

pub(crate) async fn download(inside: Inside, uri: &Uri) -> Result<Response, Refusal> {
    let (inside, path) = with_options(inside, uri)?;
    let place = inside.place(path.ok_or_else(no_path)?);
    let pieces = inside.sandboxes.read(inside.sandbox.clone(), place).await?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], Body::from_stream(pieces)).into_response())
}

pub(crate) async fn upload(inside: Inside, request: Request) -> Result<Response, Refusal> {
    let (parts, body) = request.into_parts();
    let (inside, path) = with_options(inside, &parts.uri)?;
    let headers = &parts.headers;
    let is = match header(headers, CONTENT_ENCODING.as_str()) {
        None | Some("identity") => Encoding::Plain,
        Some("gzip") => Encoding::Gzip,
        Some(other) => return Err(Refusal::invalid(format!("Longshore does not support the encoding `{other}`"))),
    };
    let declared = body.size_hint().lower();
    let action = write_with_metadata(headers);
    let pieces = gzip::decoded(body, is);
    let Inside { sandboxes, sandbox, .. } = &inside;
    let Some(boundary) = header(headers, CONTENT_TYPE.as_str()).and_then(|it| multer::parse_boundary(it).ok()) else {
        let place = inside.place(path.ok_or_else(no_path)?);
        let entry = sandboxes.write(sandbox, place, action, declared, pieces.map_err(unreadable)).await?;
        return Ok(Json([written(&entry)]).into_response());
    };
    // Estimate the file's size only if the query has a path. The form then contains one file, so the form's size is
    // close to the file's size.
    let declared = if path.is_some() { declared.saturating_sub(HEADERS_BYTES_MAX as u64) } else { 0 };
    let unread = Unread::default();
    let mut form = Multipart::new(unread.counting(pieces), boundary);
    let mut all = Vec::new();
    while let Some(field) = form.next_field().await.map_err(unreadable_form)? {
        if all.len() == FILES_MAX {
            return Err(Refusal::invalid(format!("a request can have at most {FILES_MAX} files")));
        }
        unread.reset();
        let name = path.as_deref().or(field.file_name()).ok_or_else(no_path)?.to_owned();
        let pieces = field.inspect_ok(|_| unread.reset()).map_err(unreadable_form);
        all.push(written(&sandboxes.write(sandbox, inside.place(name), action.clone(), declared, pieces).await?));
    }
    Ok(Json(all).into_response())
}

/// How many bytes the multipart parser has consumed since it last produced output.
#[derive(Default)]
struct Unread(Arc<AtomicUsize>);

impl Unread {
    /// Counts the bytes that the multipart parser reads, and fails if a part's headers are too long.
    ///
    /// The parser consumes all input that is ready, so the stream yields once per chunk to make it produce output. The
    /// stream also yields at its end: if the end arrives with the first boundary, multer 3.1 reports an incomplete
    /// form.
    fn counting<S: Stream<Item = io::Result<Bytes>> + Send>(
        &self,
        pieces: S,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + use<S> {
        let count = Arc::clone(&self.0);
        pieces.chain(stream::iter([Ok(Bytes::new())])).and_then(move |piece| {
            let count = Arc::clone(&count);
            async move {
                tokio::task::yield_now().await;
                if count.fetch_add(piece.len(), Ordering::Relaxed) > HEADERS_BYTES_MAX {
                    return Err(io::Error::other("the headers of a part do not end"));
                }
                Ok(piece)
            }
        })
    }

    fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Reads the user and the path from the query string.
fn with_options(inside: Inside, uri: &Uri) -> Result<(Inside, Option<String>), Refusal> {
    let Query(Options { path, username, .. }) = Query::try_from_uri(uri)?;
    Ok((Inside { user: username.filter(|user| !user.is_empty()).or(inside.user), ..inside }, path))
}

fn write_with_metadata(headers: &HeaderMap) -> FileAction {
    let attributes: BTreeMap<_, _> = headers
        .iter()
        .filter_map(|(name, value)| Some((name.as_str().strip_prefix("x-metadata-")?, value.to_str().ok()?)))
        .map(|(key, value)| (format!("{METADATA_PREFIX}{key}"), value.to_owned()))
        .collect();
    FileAction::Write { prefix: METADATA_PREFIX.to_owned(), attributes }
}

fn written(entry: &Entry) -> Value {
    let mut file = json!({ "path": entry.path, "name": name_of(entry), "type": "file" });
    let metadata = metadata_of(entry);
    if !metadata.is_empty() {
        file["metadata"] = json!(metadata);
    }
    file
}

fn no_path() -> Refusal {
    Refusal::invalid("the request names no path")
}

fn unreadable(error: impl Display) -> SandboxError {
    SandboxError::Invalid(format!("the upload cannot be read: {error}"))
}

/// The parser's own message for a failed read leaves out the cause.
fn unreadable_form(error: multer::Error) -> SandboxError {
    match error {
        multer::Error::StreamReadFailed(cause) => unreadable(cause),
        other => unreadable(other),
    }
}
