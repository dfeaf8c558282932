//! Handles rows that are too large for a job message or a journal entry. Such a row is stored as a blob, and the
//! coordinator's core gets only the fields that it reads.

use std::collections::BTreeSet;
use std::io;

use longshore_core::journal::{LARGE_ROW_FILE, StoredRow, short_fields};
use longshore_pipeline::{NonFinite, json_members};
use longshore_protocol::features::{OutputFiles, ROW_BYTES_MAX};
use longshore_protocol::process::blocking;
use longshore_storage::blobs::{BlobError, Blobs};

use super::blob_file::BlobFile;
use super::fields::object_of;
use super::stored::StoredLine;

/// Converts a stored line into the row that the coordinator's core gets. A large row is first stored as a blob. The
/// same row always gives the same blob.
pub async fn for_core(
    blobs: &Blobs,
    StoredLine { offset, end, line }: StoredLine,
    used_paths: &BTreeSet<Vec<String>>,
) -> Result<StoredRow, BlobError> {
    let json = String::from(Box::<str>::from(line.row));
    let equal_before = line.equal_before;
    let mut row = StoredRow { number: line.number, key: line.key, json, file: None, equal_before, offset, end };
    if row.json.len() <= ROW_BYTES_MAX {
        return Ok(row);
    }
    let scratch = blobs.scratch();
    let used_paths = used_paths.clone();
    let whole = std::mem::take(&mut row.json);
    let pack = move || {
        let short: Vec<_> = short_fields(&whole).into_keys().map(|name| vec![name]).collect();
        let paths: Vec<_> = used_paths.iter().chain(&short).map(Vec::as_slice).collect();
        let tar = write_tar(&NonFinite::restore(&whole), BlobFile::new(&scratch)?)?.finish()?;
        io::Result::Ok((excerpt(&whole, &paths), tar))
    };
    let (json, ((blob, bytes), file)) = blocking(pack).await?;
    blobs.put_file(&blob, file).await?;
    blobs.hold(&blob).await;
    Ok(StoredRow { json, file: Some(OutputFiles { blob, bytes, files: 1 }), ..row })
}

fn write_tar(row: &str, file: BlobFile) -> io::Result<BlobFile> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o444);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(row.len() as u64 + 1);
    let mut tar = tar::Builder::new(file);
    // End the row's file with a line break, because the file that a step gets for a small row ends with one too.
    tar.append_data(&mut header, LARGE_ROW_FILE, io::Read::chain(row.as_bytes(), &b"\n"[..]))?;
    tar.into_inner()
}

/// Reduces `json` to the fields that lie on one of the `paths`. The value at the end of a path is kept whole.
fn excerpt(json: &str, paths: &[&[String]]) -> String {
    if !json.starts_with('{') || paths.iter().any(|path| path.is_empty()) {
        return json.to_owned();
    }
    object_of(json_members(json).filter_map(|(name, value)| {
        let below: Vec<_> = paths.iter().filter(|path| path[0] == name).map(|path| &path[1..]).collect();
        (!below.is_empty()).then(|| (name, excerpt(value, &below)))
    }))
}
