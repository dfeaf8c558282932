//! Checks and selects rows, and writes them as the blobs of [`RowData`].

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use longshore_pipeline::{Blob, ForEach, ROWS_MAX, RowData};
use longshore_protocol::BlobHash;
use longshore_protocol::features::ROW_BYTES_MAX;

use super::error::{RowsError, listed};
use super::fields::Fields;

/// Few large system calls.
const BUFFER_BYTES: usize = 256 * 1024;

/// Where blobs are written, and how much may be read and written.
#[derive(Clone, Copy)]
pub(crate) struct Room<'a> {
    pub(crate) scratch: &'a Path,
    /// Of the decompressed file, and of each blob.
    pub(crate) bytes_max: u64,
    /// Is told of all bytes, and may refuse them.
    pub(crate) spend: &'a dyn Fn(u64) -> io::Result<()>,
}

impl Room<'_> {
    /// Counts `bytes`, with which a file has `total`.
    pub(super) fn take(self, bytes: u64, total: u64) -> Result<(), String> {
        if total > self.bytes_max {
            return Err(format!("the rows have more than {} bytes; divide them among several steps", self.bytes_max));
        }
        (self.spend)(bytes).map_err(|error| error.to_string())
    }
}

/// Rows in files without names, so that nothing is left if this process is killed.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) data: RowData,
    /// Each blob of `data`, positioned at its start.
    pub(crate) files: Vec<(Blob, File)>,
}

/// Stands for a key or an image. Among the most rows, two are equal by chance once in 10^15 files.
type Digest = [u8; 12];

fn digest(hash: &blake3::Hash) -> Digest {
    std::array::from_fn(|at| hash.as_bytes()[at])
}

/// Takes the rows of one source in their order. It checks those that are not selected too: a trial of a few rows finds
/// the errors of all.
pub(super) struct Writer<'a> {
    for_each: &'a ForEach,
    room: Room<'a>,
    lines: BlobFile,
    /// How many rows there were, and how many of them were selected.
    number: u64,
    count: u64,
    /// The line of each key so far.
    keys: HashMap<Digest, u32>,
    /// Those of `only_keys` that no row has had yet.
    unseen: BTreeSet<&'a str>,
    /// The rank of each image, by its first row.
    images: HashMap<Digest, usize>,
    /// For each selected row: the rank of its image, and the offset of its line. Empty without image fields.
    places: Vec<(usize, u64)>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(for_each: &'a ForEach, room: Room<'a>) -> Result<Self, RowsError> {
        Ok(Self {
            for_each,
            room,
            lines: BlobFile::new(room.scratch).map_err(RowsError::Write)?,
            number: 0,
            count: 0,
            keys: HashMap::new(),
            unseen: for_each.only_keys.iter().map(String::as_str).collect(),
            images: HashMap::new(),
            places: Vec::new(),
        })
    }

    /// The fields that each row must have.
    pub(super) fn wanted(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.for_each.key.iter().chain(&self.for_each.fields).map(String::as_str)
    }

    /// Whether no further row can be selected, and every selected key was seen.
    pub(super) fn has_all(&self) -> bool {
        let is_full = self.for_each.limit.is_some_and(|limit| self.count >= limit);
        self.unseen.is_empty() && (is_full || !self.for_each.only_keys.is_empty())
    }

    /// `row` is a valid JSON object on one line.
    pub(super) fn add(&mut self, line: u64, row: &str) -> Result<(), RowsError> {
        let wrong = |reason| RowsError::at(line, reason);
        self.number += 1;
        if self.number > ROWS_MAX {
            return Err(wrong(format!("there are more than {ROWS_MAX} rows; divide them among several steps")));
        }
        if row.len() > ROW_BYTES_MAX {
            return Err(RowsError::too_large(line));
        }
        let (key, image) = self.check(line, row).map_err(wrong)?;
        let is_named = self.unseen.remove(&*key) || self.for_each.only_keys.is_empty();
        if !is_named || self.for_each.limit.is_some_and(|limit| self.count >= limit) {
            return Ok(());
        }
        self.count += 1;
        if let Some(image) = image {
            let next = self.images.len();
            self.places.push((*self.images.entry(image).or_insert(next), self.lines.bytes()));
        }
        // A `RowLine`, without parsing the row again.
        let text = format!("{{\"number\":{},\"key\":{},\"row\":{row}}}\n", self.number, serde_json::Value::from(key));
        self.room.take(text.len() as u64, self.lines.bytes() + text.len() as u64).map_err(wrong)?;
        self.lines.write(text.as_bytes()).map_err(RowsError::Write)
    }

    /// Returns the row's key, and what stands for its image.
    fn check(&mut self, line: u64, row: &str) -> Result<(String, Option<Digest>), String> {
        let ForEach { key, fields: used, image_fields, .. } = self.for_each;
        if key.is_none() && used.is_empty() && image_fields.is_empty() {
            return Ok((self.number.to_string(), None));
        }
        let fields = Fields::of(row)?;
        let key = key.as_deref().map(|field| fields.key(field)).transpose()?;
        if let Some(key) = &key
            && let Some(first) =
                self.keys.insert(digest(&blake3::hash(key.as_bytes())), line.try_into().unwrap_or(u32::MAX))
        {
            return Err(format!("the key `{key}` is also that of a row in line {first}"));
        }
        used.iter().try_for_each(|field| fields.check(field))?;
        let image = (!image_fields.is_empty()).then(|| {
            let mut hasher = blake3::Hasher::new();
            for field in image_fields {
                hasher.update(fields.find(field).unwrap_or_default().as_bytes()).update(b"\n");
            }
            digest(&hasher.finalize())
        });
        Ok((key.unwrap_or_else(|| self.number.to_string()), image))
    }

    pub(super) fn finish(self) -> Result<Written, RowsError> {
        let Self { for_each, room, lines, number, count, unseen, places, .. } = self;
        if number > 0 && !unseen.is_empty() {
            let hint = if for_each.key.is_none() { "; without `key`, a row's key is its number" } else { "" };
            return Err(RowsError::of_file(format!("no row has the key {}{hint}", listed(unseen))));
        }
        for_each.check_count(count).map_err(RowsError::of_file)?;
        let lines = lines.finish().map_err(RowsError::Write)?;
        let mut by_image = None;
        if !places.is_sorted() {
            (room.spend)(lines.0.1).map_err(RowsError::of_file)?;
            by_image = Some(grouped(&lines, &places, room.scratch).map_err(RowsError::Write)?);
        }
        let data = RowData { count, lines: lines.0.clone(), by_image: by_image.as_ref().map(|(blob, _)| blob.clone()) };
        Ok(Written { data, files: [lines].into_iter().chain(by_image).collect() })
    }
}

/// The same lines by the rank of their image, and otherwise in their order.
fn grouped(((_, bytes), lines): &(Blob, File), places: &[(usize, u64)], scratch: &Path) -> io::Result<(Blob, File)> {
    let mut order: Vec<usize> = (0..places.len()).collect();
    order.sort_unstable_by_key(|at| places[*at]);
    let (mut grouped, mut line) = (BlobFile::new(scratch)?, Vec::new());
    for at in order {
        let (offset, end) = (places[at].1, places.get(at + 1).map_or(*bytes, |(_, next)| *next));
        line.resize(usize::try_from(end - offset).map_err(io::Error::other)?, 0);
        lines.read_exact_at(&mut line, offset)?;
        grouped.write(&line)?;
    }
    grouped.finish()
}

/// A file that is hashed while it is written.
struct BlobFile {
    file: BufWriter<File>,
    hasher: blake3::Hasher,
}

impl BlobFile {
    fn new(dir: &Path) -> io::Result<Self> {
        let file = BufWriter::with_capacity(BUFFER_BYTES, tempfile::tempfile_in(dir)?);
        Ok(Self { file, hasher: blake3::Hasher::new() })
    }

    fn bytes(&self) -> u64 {
        self.hasher.count()
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        self.file.write_all(bytes)
    }

    fn finish(self) -> io::Result<(Blob, File)> {
        let mut file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.rewind()?;
        Ok(((BlobHash::finish(&self.hasher), self.hasher.count()), file))
    }
}
