//! Reads the data files that `for_each` names.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use globset::{GlobBuilder, GlobMatcher};
use longshore_pipeline::{ForEach, Pipeline, RowSource};

use super::directory::{Directory, ENTRY_COST, LFS_POINTER};
use super::error::{SourceError, in_scratch};
use super::pack::Packed;
use super::walk;
use crate::rows::{self, Room, RowsError, Written};

/// The size limit for a data file. It stops an endless file before it fills the disk. The coordinator has its own limit
/// for a blob.
const BYTES_MAX: u64 = 64 << 30;

/// Reads each step's data file, records the rows in the pipeline, and returns their blobs. A file is read only once for
/// steps that use it with the same options, as the instances of a matrix do. Does blocking disk I/O.
pub(super) fn read_all(pipeline: &mut Pipeline, base: &Directory) -> Result<Vec<Packed>, SourceError> {
    let mut known = BTreeMap::new();
    let mut packs = BTreeMap::new();
    for for_each in pipeline.steps.iter_mut().filter_map(|step| step.for_each.as_deref_mut()) {
        let ForEach { source: RowSource::File { path }, key, layout, fields, image_fields, only_keys, limit, .. } =
            for_each.clone()
        else {
            continue;
        };
        let written = PathBuf::from(path);
        let path = base.path().join(&written);
        let failed = |error| match error {
            RowsError::Write(error) => in_scratch(base, error),
            _ => SourceError::Rows(error.in_file(path.display())),
        };
        let data = match known.entry((path.clone(), key, layout, fields, image_fields, only_keys, limit)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let Written { data, files } = read(&written, for_each, base).map_err(failed)?;
                packs.extend(files);
                new.insert(data)
            }
        };
        // Check the row count for each step, because steps that share a file can differ in `repeat`.
        for_each.check_count(data.count).map_err(|reason| failed(RowsError::of_file(reason)))?;
        for_each.data = Some(data.clone());
    }
    Ok(packs.into_iter().map(|((hash, bytes), file)| Packed::of_file(file, hash, bytes)).collect())
}

/// Reads a step's rows. `written` is the path from the pipeline file: a file, a directory of shards, or a pattern that
/// matches shards.
fn read(written: &Path, for_each: &ForEach, base: &Directory) -> Result<Written, RowsError> {
    let room = Room { scratch: base.scratch(), bytes_max: BYTES_MAX, spend: &|bytes| base.spend(bytes) };
    let path = base.path().join(written);
    let real = base.follow(&path);
    let plain: PathBuf = written.iter().take_while(|name| !name.as_encoded_bytes().contains(&b'*')).collect();
    let (dir, shards) = if real.as_ref().is_ok_and(|real| real.is_dir()) {
        let shards = find_shards(&path, None, base)?;
        let hint = "name one file, or select the shards with a pattern such as `data/test-*.parquet`";
        rows::check_one_data_set(&shards, hint)?;
        (path, shards)
    } else if real.is_err() && plain != written {
        let pattern: PathBuf = written.iter().skip(plain.iter().count()).collect();
        let pattern = GlobBuilder::new(&pattern.to_string_lossy()).literal_separator(true).build();
        let dir = base.path().join(plain).join(".");
        let shards = find_shards(&dir, Some(&pattern.map_err(RowsError::of_file)?.compile_matcher()), base)?;
        (dir, shards)
    } else {
        return rows::read(open(&path, base)?, &path, for_each, room);
    };
    rows::read_shards(shards, |shard| open(&dir.join(shard), base), for_each, room)
}

/// Lists the shards in `dir`, with paths relative to it. A symbolic link counts as a file, because Hugging Face's cache
/// has a link for each shard.
fn find_shards(dir: &Path, pattern: Option<&GlobMatcher>, base: &Directory) -> Result<Vec<PathBuf>, RowsError> {
    let dir = base.follow(dir).map_err(RowsError::Read)?;
    let bounded = pattern.map(|pattern| pattern.glob().glob()).filter(|pattern| !pattern.contains("**"));
    let depth = bounded.map_or(usize::MAX, |pattern| pattern.split('/').count());
    let walk = walk::below(&dir).min_depth(1).max_depth(depth).into_iter();
    let mut shards = Vec::new();
    // If the pattern selects a file type, as `*.jsonl` does, trust it and do not filter out files that look like
    // metadata.
    let names_kind = pattern.is_some_and(|pattern| !pattern.glob().glob().ends_with('*'));
    for entry in walk.filter_entry(|entry| !entry.file_name().as_encoded_bytes().starts_with(b".")) {
        base.spend(ENTRY_COST).map_err(RowsError::Read)?;
        let entry = entry.map_err(|error| RowsError::Read(walk::failure(error)))?;
        let shard = entry.path().strip_prefix(&dir).expect("a walk stays below its root");
        if !names_kind && rows::is_beside_shards(shard) {
            continue;
        }
        if entry.depth() < depth && entry.path_is_symlink() && base.follow(entry.path()).is_ok_and(|it| it.is_dir()) {
            let link = shard.display();
            return Err(RowsError::of_file(format!("{link} is a link to a directory; link its files instead")));
        }
        if !entry.file_type().is_dir() && pattern.is_none_or(|pattern| pattern.is_match(shard)) {
            shards.push(shard.to_owned());
        }
        if shards.len() > rows::SHARDS_MAX {
            break;
        }
    }
    Ok(shards)
}

fn open(path: &Path, base: &Directory) -> Result<File, RowsError> {
    // Resolve links only in an untrusted project. On the user's own machine, the path may be a pipe such as /dev/stdin,
    // which has no canonical path.
    let real = if base.is_bounded() { base.follow(path) } else { Ok(path.to_owned()) };
    let file = base.spend(ENTRY_COST).and(real).and_then(File::open).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => RowsError::of_file("the file of rows does not exist"),
        _ => RowsError::Read(error),
    })?;
    let mut beginning = [0; LFS_POINTER.len()];
    if file.read_exact_at(&mut beginning, 0).is_ok() {
        base.refuse_pointer(path, &beginning).map_err(RowsError::Read)?;
    }
    Ok(file)
}
