//! Checks and selects rows, and writes them as the blobs of [`RowData`].

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use longshore_pipeline::{Blob, ForEach, NonFinite, ROWS_MAX, RowData, RowSource};
use longshore_protocol::features::ROW_BYTES_MAX;
use serde_json::Value;

use super::blob_file::BlobFile;
use super::error::{RowsError, WHOLE_ROW_BYTES_MAX, listed};
use super::fields::{Fields, with_field};
use super::keys::{Digest, EqualRows, Keys, digest, task_of};
use super::room::Room;

/// The finished blobs of rows. They are in anonymous files, so that nothing is left if this process is killed.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) data: RowData,
    /// Each blob of `data`, positioned at its start.
    pub(crate) files: Vec<(Blob, File)>,
}

/// Takes the rows of one source in order. Unselected rows are checked too, so that a trial run with a few rows finds
/// the errors in all rows.
pub(super) struct Writer<'a> {
    for_each: &'a ForEach,
    room: Room<'a>,
    lines: BlobFile,
    /// `number` counts all rows so far, and the next field counts the selected rows.
    number: u64,
    count: u64,
    keys: Keys,
    equal_rows: EqualRows,
    /// Whether error messages refer to an earlier row by its line in the file, instead of by its row number.
    has_lines: bool,
    /// Maps each key in `only_keys` to whether a row with that key has been seen.
    named: BTreeMap<&'a str, bool>,
    /// How many of `only_keys` have not been seen yet.
    unseen: usize,
    /// The fields that are added to each row of the current file. They come from directory names such as `lang=c` in
    /// the file's path.
    partition: Vec<(String, Value)>,
    has_extended_rows: bool,
    has_named_rows: bool,
    assumptions: Vec<String>,
    /// The column names in the data set's first file, if its header line had to be guessed from its position.
    guessed_header: Option<BTreeSet<String>>,
    /// Numbers the rows' container images in order of first appearance. The key is a short hash of the image.
    images: HashMap<Digest, usize>,
    /// For each selected row: the number of its container image in `images`, and the offset of its line. Empty if the
    /// image does not depend on a row's fields.
    places: Vec<(usize, u64)>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(for_each: &'a ForEach, room: Room<'a>) -> Result<Self, RowsError> {
        let named: BTreeMap<_, _> = for_each.only_keys.iter().map(|key| (key.as_str(), false)).collect();
        Ok(Self {
            for_each,
            room,
            lines: BlobFile::new(room.scratch).map_err(RowsError::Write)?,
            number: 0,
            count: 0,
            keys: Keys::new(for_each.layout.samples),
            equal_rows: EqualRows::default(),
            has_lines: true,
            unseen: named.len(),
            named,
            partition: Vec::new(),
            has_extended_rows: false,
            has_named_rows: false,
            assumptions: Vec::new(),
            guessed_header: None,
            images: HashMap::new(),
            places: Vec::new(),
        })
    }

    pub(super) fn for_each(&self) -> &'a ForEach {
        self.for_each
    }

    /// The fields that each row of the current file must have.
    pub(super) fn wanted(&self) -> impl Iterator<Item = &'a str> {
        let all = self.for_each.key.iter().chain(&self.for_each.fields).map(String::as_str);
        all.filter(|field| self.partition.iter().all(|(name, _)| name != field))
    }

    /// Makes error messages identify rows by number instead of by line. Call this before the first row if the format
    /// has no lines, or if there are several files.
    pub(super) fn name_rows_by_number(&mut self) {
        self.has_lines = false;
    }

    /// Sets the partition fields that are added to the following rows. A row's own field of the same name wins.
    pub(super) fn enter_partition(&mut self, fields: Vec<(String, Value)>) {
        self.partition = fields;
    }

    /// Records an assumption about an ambiguous file, which is shown to the file's author.
    pub(super) fn assume(&mut self, assumption: impl Into<String>) {
        let assumption = assumption.into();
        if self.assumptions.len() < RowData::ASSUMPTIONS_MAX && !self.assumptions.contains(&assumption) {
            self.assumptions.push(assumption);
        }
    }

    /// Refuses a shard whose columns differ from the first shard's. This catches files that were split with `split -l`,
    /// where later shards begin with a row instead of a header.
    pub(super) fn check_guessed_header(&mut self, line: u64, names: &[&str]) -> Result<(), RowsError> {
        let names: BTreeSet<String> = names.iter().map(|name| (*name).to_owned()).collect();
        if *self.guessed_header.get_or_insert_with(|| names.clone()) == names {
            return Ok(());
        }
        Err(RowsError::at(line, "this is not the header of the first shard; if it is a row, set `columns`"))
    }

    /// Whether no further row can be selected, and every selected key was seen.
    pub(super) fn has_all(&self) -> bool {
        let is_full = self.for_each.limit.is_some_and(|limit| self.count >= limit);
        self.unseen == 0 && (is_full || !self.for_each.only_keys.is_empty())
    }

    /// Checks a row, and writes it if it is selected. `row` must be a valid, compact JSON object.
    pub(super) fn add(&mut self, line: u64, row: &str) -> Result<(), RowsError> {
        self.add_named(line, None, row)
    }

    /// Like [`add`](Self::add), but uses `name` as the row's key unless the pipeline sets `key`.
    pub(super) fn add_named(&mut self, line: u64, name: Option<&str>, row: &str) -> Result<(), RowsError> {
        let wrong = |reason| RowsError::at(line, reason);
        self.number += 1;
        self.has_named_rows |= name.is_some();
        if self.number > ROWS_MAX {
            return Err(wrong(format!("there are more than {ROWS_MAX} rows; divide them among several steps")));
        }
        let mut row = Cow::Borrowed(row);
        for (name, value) in &self.partition {
            if Fields::of(&row).find(name).is_none() {
                row = with_field(&row, name, value).into();
            }
        }
        if row.len() > WHOLE_ROW_BYTES_MAX {
            return Err(RowsError::too_large(line));
        }
        let (key, image) = self.check(line, name, &row).map_err(wrong)?;
        // Rows with keys, and the rows of a range, already differ in their cache keys.
        let is_range = matches!(self.for_each.source, RowSource::Range { .. });
        let may_be_equal = name.is_none() && self.for_each.key.is_none() && !is_range;
        let equal_before = if may_be_equal { self.equal_rows.add(&row) } else { 0 };
        if !self.is_named(&key) || self.for_each.limit.is_some_and(|limit| self.count >= limit) {
            return Ok(());
        }
        self.count += 1;
        self.keys.select(&key);
        self.has_extended_rows =
            self.has_extended_rows || row.len() > ROW_BYTES_MAX || NonFinite::restore(&row).len() != row.len();
        if let Some(image) = image {
            let next = self.images.len();
            self.places.push((*self.images.entry(image).or_insert(next), self.lines.bytes()));
        }
        // Write the JSON of a `RowLine` directly, to avoid parsing the row again.
        let equal = if equal_before > 0 { format!("\"equal_before\":{equal_before},") } else { String::new() };
        let opening = format!("{{\"number\":{},\"key\":{},{equal}\"row\":", self.number, Value::from(key));
        let parts = [&*opening, &row, "}\n"];
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        self.room.take(bytes, self.lines.bytes() + bytes).map_err(wrong)?;
        parts.iter().try_for_each(|part| self.lines.write_all(part.as_bytes())).map_err(RowsError::Write)
    }

    /// Whether `only_keys` selects the row with this key. Listing a task's key selects all samples of that task.
    fn is_named(&mut self, key: &str) -> bool {
        let mut is_named = self.named.is_empty();
        for key in std::iter::once(key).chain(self.for_each.layout.samples.then(|| task_of(key))) {
            if let Some(is_seen) = self.named.get_mut(key) {
                self.unseen -= usize::from(!*is_seen);
                *is_seen = true;
                is_named = true;
            }
        }
        is_named
    }

    /// Validates a row. Returns the row's key, and a short hash of its container image if the image depends on the row.
    fn check(&mut self, line: u64, name: Option<&str>, row: &str) -> Result<(String, Option<Digest>), String> {
        let ForEach { key, layout, fields: used, image_fields, .. } = self.for_each;
        let fields = std::cell::LazyCell::new(|| Fields::of(row));
        let key = key.as_deref().map(|field| fields.key(field)).transpose()?;
        let key = match key.or_else(|| name.map(str::to_owned)) {
            Some(key) if self.has_lines => self.keys.add(key, line, "a row in line")?,
            Some(key) => self.keys.add(key, self.number, "row")?,
            None if layout.samples => return Err("`samples` needs a `key`: the field that names a task".to_owned()),
            None => self.number.to_string(),
        };
        used.iter().try_for_each(|field| fields.check(field))?;
        let image: Vec<&str> = image_fields.iter().map(|field| fields.find(field).unwrap_or_default()).collect();
        Ok((key, (!image.is_empty()).then(|| digest(&image.join("\n")))))
    }

    pub(super) fn finish(self) -> Result<Written, RowsError> {
        let Self { for_each, room, lines, number, count, named, places, .. } = self;
        let unseen: Vec<&str> = named.into_iter().filter(|(_, is_seen)| !is_seen).map(|(key, _)| key).collect();
        if number > 0 && !unseen.is_empty() {
            let hint = if for_each.key.is_none() { "; without `key`, a row's key is its number" } else { "" };
            return Err(RowsError::of_file(format!("no row has the key {}{hint}", listed(unseen))));
        }
        for_each.check_count(count).map_err(RowsError::of_file)?;
        let lines = lines.finish().map_err(RowsError::Write)?;
        let mut by_image = None;
        if !places.is_sorted() {
            (room.spend)(lines.0.1).map_err(RowsError::of_file)?;
            let ((_, bytes), file) = &lines;
            by_image = Some(grouped(file, *bytes, &places, room.scratch).map_err(RowsError::Write)?);
        }
        let data = RowData {
            by_image: by_image.as_ref().map(|(blob, _)| blob.clone()),
            count,
            lines: lines.0.clone(),
            samples: self.keys.sample_counts(),
            has_extended_rows: self.has_extended_rows,
            has_named_rows: self.has_named_rows,
            assumptions: self.assumptions,
        };
        Ok(Written { data, files: [lines].into_iter().chain(by_image).collect() })
    }
}

/// Copies the rows into a new blob, grouped by container image. Rows with the same image keep their order.
fn grouped(lines: &File, bytes: u64, places: &[(usize, u64)], scratch: &Path) -> io::Result<(Blob, File)> {
    let mut order: Vec<usize> = (0..places.len()).collect();
    order.sort_unstable_by_key(|at| places[*at]);
    let mut grouped = BlobFile::new(scratch)?;
    let mut line = Vec::new();
    for at in order {
        let offset = places[at].1;
        let end = places.get(at + 1).map_or(bytes, |(_, next)| *next);
        line.resize(usize::try_from(end - offset).map_err(io::Error::other)?, 0);
        lines.read_exact_at(&mut line, offset)?;
        grouped.write_all(&line)?;
    }
    grouped.finish()
}
