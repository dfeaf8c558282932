//! Reads one column of a row group, an entry at a time. An entry is a value, a null or an empty list.

use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::DataType;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::reader::RowGroupReader;

use super::values::{Decoded, Meaning, WriteJson};

/// The target size of a batch of rows. The size is limited because a batch keeps its Parquet pages in memory. A batch
/// also never has more than `BATCH_ROWS_MAX` rows.
const BATCH_BYTES: i64 = 256 * 1024;
const BATCH_ROWS_MAX: usize = 1024;

pub(super) const ENDS_EARLY: &str = "a column has fewer rows than the file says";

/// Parquet's definition and repetition levels, which give an entry's position in its row's nested structure.
#[derive(Clone, Copy, Default)]
pub(super) struct Levels {
    /// How many of the optional and repeated fields on the column's path are present.
    pub(super) definition: i16,
    /// The depth of the list that the entry continues; 0 if it begins a row.
    pub(super) repetition: i16,
}

/// A column of any physical type.
pub(super) trait Column {
    /// The levels of the next entry; `None` at the end.
    fn peek(&mut self) -> Decoded<Option<Levels>>;

    /// Passes over the next entry, which must have no value.
    fn skip(&mut self) -> Decoded<()>;

    /// Writes the next entry, which must have a value.
    fn write(&mut self, out: &mut Vec<u8>) -> Decoded<()>;
}

pub(super) fn open(group: &dyn RowGroupReader, index: usize) -> Decoded<Box<dyn Column>> {
    let metadata = group.metadata();
    Ok(match group.get_column_reader(index)? {
        ColumnReader::BoolColumnReader(reader) => Batches::boxed(reader, metadata, index),
        ColumnReader::Int32ColumnReader(reader) => Batches::boxed(reader, metadata, index),
        ColumnReader::Int64ColumnReader(reader) => Batches::boxed(reader, metadata, index),
        ColumnReader::Int96ColumnReader(reader) => Batches::boxed(reader, metadata, index),
        ColumnReader::FloatColumnReader(reader) => Batches::boxed(reader, metadata, index),
        ColumnReader::DoubleColumnReader(reader) => Batches::boxed(reader, metadata, index),
        ColumnReader::ByteArrayColumnReader(reader) => Batches::boxed(reader, metadata, index),
        ColumnReader::FixedLenByteArrayColumnReader(reader) => Batches::boxed(reader, metadata, index),
    })
}

struct Batches<T: DataType> {
    reader: ColumnReaderImpl<T>,
    meaning: Meaning,
    /// The definition level of an entry that has a value.
    value_level: i16,
    batch_rows: usize,
    /// The definition and repetition levels of the current batch. Each vector stays empty if all its levels are 0.
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    /// The indices of the batch's entries that are left.
    entries: std::ops::Range<usize>,
    values: std::vec::IntoIter<T::T>,
}

impl<T: DataType<T: WriteJson>> Batches<T> {
    fn boxed(reader: ColumnReaderImpl<T>, group: &RowGroupMetaData, index: usize) -> Box<dyn Column> {
        let descriptor = group.column(index).column_descr();
        let batch_rows = group.num_rows().saturating_mul(BATCH_BYTES) / group.total_byte_size().max(1);
        Box::new(Self {
            reader,
            meaning: Meaning::of(descriptor),
            value_level: descriptor.max_def_level(),
            batch_rows: usize::try_from(batch_rows).unwrap_or(1).clamp(1, BATCH_ROWS_MAX),
            definitions: Vec::new(),
            repetitions: Vec::new(),
            entries: 0..0,
            values: Vec::new().into_iter(),
        })
    }

    fn advance(&mut self, expects_value: bool) -> Decoded<()> {
        let has_value = self.peek()?.ok_or(ENDS_EARLY)?.definition == self.value_level;
        self.entries.start += 1;
        if has_value == expects_value { Ok(()) } else { Err("its columns contradict each other".into()) }
    }
}

impl<T: DataType<T: WriteJson>> Column for Batches<T> {
    fn peek(&mut self) -> Decoded<Option<Levels>> {
        if self.entries.is_empty() {
            self.definitions.clear();
            self.repetitions.clear();
            let mut values = Vec::new();
            let (_, _, entries) = self.reader.read_records(
                self.batch_rows,
                Some(&mut self.definitions),
                Some(&mut self.repetitions),
                &mut values,
            )?;
            self.entries = 0..entries;
            self.values = values.into_iter();
        }
        let level = |levels: &[i16]| levels.get(self.entries.start).copied().unwrap_or(0);
        let levels = Levels { definition: level(&self.definitions), repetition: level(&self.repetitions) };
        Ok((!self.entries.is_empty()).then_some(levels))
    }

    fn skip(&mut self) -> Decoded<()> {
        self.advance(false)
    }

    fn write(&mut self, out: &mut Vec<u8>) -> Decoded<()> {
        self.advance(true)?;
        self.values.next().ok_or(ENDS_EARLY)?.write_json(self.meaning, out)
    }
}
