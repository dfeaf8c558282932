//! Reads the data files that `for_each` names.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use longshore_pipeline::{ForEach, Pipeline, RowSource};

use super::directory::{Directory, ENTRY_COST, LFS_POINTER};
use super::error::SourceError;
use super::in_scratch;
use super::pack::Packed;
use crate::rows::{self, Room, RowsError, Written};

/// Ends an endless file before it fills the disk. The coordinator has its own limit for a blob.
const BYTES_MAX: u64 = 64 << 30;

/// Fills in the rows of each step with a file, and returns their blobs. Steps that want the same of a file, as the
/// instances of a matrix do, share one reading. Blocks on the disk.
pub(super) fn read_all(pipeline: &mut Pipeline, base: &Directory) -> Result<Vec<Packed>, SourceError> {
    let (mut known, mut packs) = (BTreeMap::new(), BTreeMap::new());
    for for_each in pipeline.steps.iter_mut().filter_map(|step| step.for_each.as_deref_mut()) {
        let ForEach { source: RowSource::File { path }, key, fields, image_fields, only_keys, limit, .. } =
            for_each.clone()
        else {
            continue;
        };
        let path = base.path().join(path);
        let failed = |error| match error {
            RowsError::Write(error) => in_scratch(base, error),
            _ => SourceError::Rows(error.in_file(path.display())),
        };
        let data = match known.entry((path.clone(), key, fields, image_fields, only_keys, limit)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let Written { data, files } = read(&path, for_each, base).map_err(failed)?;
                packs.extend(files);
                new.insert(data)
            }
        };
        // Each step has its own `repeat`.
        for_each.check_count(data.count).map_err(|reason| failed(RowsError::Refused { line: None, reason }))?;
        for_each.data = Some(data.clone());
    }
    Ok(packs.into_iter().map(|(blob, file)| Packed::of_file(file, blob)).collect())
}

fn read(path: &Path, for_each: &ForEach, base: &Directory) -> Result<Written, RowsError> {
    // A pipe, such as /dev/stdin, has no path without links.
    let real = if base.is_bounded() { base.follow(path) } else { Ok(path.to_owned()) };
    let file = base.spend(ENTRY_COST).and(real).and_then(File::open).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            RowsError::Refused { line: None, reason: "the file of rows does not exist".to_owned() }
        }
        _ => RowsError::Read(error),
    })?;
    let mut beginning = [0; LFS_POINTER.len()];
    if file.read_exact_at(&mut beginning, 0).is_ok() {
        base.refuse_pointer(path, &beginning).map_err(RowsError::Read)?;
    }
    let room = Room { scratch: base.scratch(), bytes_max: BYTES_MAX, spend: &|bytes| base.spend(bytes) };
    rows::read(file, path, for_each, room)
}
