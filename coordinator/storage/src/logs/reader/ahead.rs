//! The rows that a reader has fetched from the store and not returned yet.
//!
//! The rows of a run's logs are interleaved, so consecutive rows can be in thousands of chunks. Their lines are therefore
//! loaded for many rows at a time, and each of those chunks is unpacked once.

use std::collections::{BTreeMap, VecDeque};

use longshore_protocol::output::Segment;
use longshore_protocol::process::blocking;
use longshore_wire::logs::packed::unpack;

use super::counted::CountedRuns;
use super::{LogReader, Position};
use crate::logs::chunks::ChunkError;
use crate::store::chunks::ChunkPlace;
use crate::store::log_rows::{PAGE_BYTES, ROWS_OF_ANY_SIZE, StoredContent, StoredRow};

/// The most rows that are asked for at once.
const ROWS_MAX: u64 = 4_096;

/// How many bytes of sealed lines are loaded the first time. Many readers want only a screen of lines.
const FIRST_LOAD_BYTES: u64 = 256 * 1024;

/// How many chunks are fetched from the database with one query. Each has at most 32 KiB.
const SMALL_CHUNKS_MAX: usize = 128;

#[derive(Debug)]
pub(super) struct Ahead {
    /// INVARIANT: these are the rows that follow the reader's position, or some position before it.
    pub(super) rows: VecDeque<Row>,
    /// How many rows are asked for next. The number grows while the reader goes on and the rows are small.
    limit: u32,
    /// How many bytes are loaded next. The number grows while the reader goes on.
    load_bytes: u64,
}

impl Default for Ahead {
    fn default() -> Self {
        Self { rows: VecDeque::new(), limit: ROWS_OF_ANY_SIZE, load_bytes: FIRST_LOAD_BYTES }
    }
}

#[derive(Debug)]
pub(super) struct Row {
    pub(super) stored: StoredRow,
    /// The lines of a sealed row, once they are loaded. Empty if they are lost.
    pub(super) lines: Option<Vec<Segment>>,
}

impl Row {
    /// The position after the row.
    pub(super) fn end(&self) -> Position {
        Position { change: self.stored.change, lines: self.stored.lines.max(1) }
    }

    /// How many of the row's lines are before a position.
    pub(super) fn lines_before(&self, position: Position) -> u64 {
        if self.stored.change == position.change { position.lines } else { 0 }
    }

    pub(super) fn chunk(&self) -> Option<ChunkPlace> {
        if let StoredContent::Sealed(chunk) = self.stored.content { Some(chunk) } else { None }
    }

    /// Whether the row's lines are in a chunk that must be read first.
    pub(super) fn needs_load(&self) -> bool {
        self.chunk().is_some() && self.lines.is_none()
    }

    /// About how many bytes the row's lines take.
    pub(super) fn weight(&self) -> u64 {
        match &self.stored.content {
            StoredContent::Open(packed) => packed.len() as u64,
            StoredContent::Sealed(chunk) => chunk.weight * self.stored.lines / chunk.lines.max(1),
            StoredContent::Gap(_) | StoredContent::LeftOut => 0,
        }
    }
}

impl LogReader {
    /// Makes the first row ahead the one that follows the position. There is none only if the store has just said so.
    pub(super) async fn look_ahead(&mut self) -> Result<(), ChunkError> {
        let position = self.position;
        let Ahead { rows, limit, .. } = &mut self.ahead;
        while rows.pop_front_if(|row| row.end() <= position).is_some() {}
        if rows.iter().any(|row| !matches!(row.stored.content, StoredContent::LeftOut)) {
            return Ok(());
        }
        let found = self.store.log_rows(&self.selection, position.change, *limit).await?;
        let last = found.last().map(|row| row.change);
        let found =
            found.into_iter().filter(|row| !matches!(row.content, StoredContent::LeftOut) || Some(row.change) == last);
        let found = found.map(|stored| Row { stored, lines: None });
        *rows = found.filter(|row| row.end() > position).collect();
        let largest = rows.iter().filter(|row| row.chunk().is_none()).map(Row::weight).max().unwrap_or(0);
        let wanted = (4 * rows.len() as u64).min(PAGE_BYTES / (4 * largest).max(1)).min(ROWS_MAX);
        *limit = u32::try_from(wanted).unwrap_or(u32::MAX).max(ROWS_OF_ANY_SIZE);
        Ok(())
    }

    /// Loads the lines of the next sealed rows, among them the first one.
    pub(super) async fn load(&mut self) -> Result<(), ChunkError> {
        let mut wanted: BTreeMap<ChunkPlace, Vec<usize>> = BTreeMap::new();
        let mut bytes = 0;
        let mut last = None;
        for (at, row) in self.ahead.rows.iter().enumerate().filter(|(_, row)| row.needs_load()) {
            let Some(chunk) = row.chunk().filter(|_| bytes < self.ahead.load_bytes || row.chunk() == last) else {
                break;
            };
            wanted.entry(chunk).or_default().push(at);
            bytes += row.weight();
            last = Some(chunk);
        }
        self.ahead.load_bytes = (2 * self.ahead.load_bytes).min(PAGE_BYTES);
        let (small, in_files): (Vec<_>, Vec<_>) =
            wanted.into_iter().partition(|(chunk, _)| chunk.in_database.is_some());
        for (chunk, rows) in in_files {
            let runs = match self.files.open(self.selection.run, &chunk).await {
                Err(error @ ChunkError::Lost { .. }) => Err(error),
                opened => Ok(opened?),
            };
            self.ahead.keep(Request::of(&self.ahead, chunk, &rows).lines(runs));
        }
        for some in small.chunks(SMALL_CHUNKS_MAX) {
            let places: Vec<ChunkPlace> = some.iter().map(|(chunk, _)| *chunk).collect();
            let mut packed = self.store.small_chunks(&places).await?;
            let requests: Vec<Request> =
                some.iter().map(|(chunk, rows)| Request::of(&self.ahead, *chunk, rows)).collect();
            let mut lines_of = move |request: Request| {
                let runs = unpack(&packed.remove(&request.chunk).unwrap_or_default());
                request.lines(runs.map_err(ChunkError::from))
            };
            let lines = blocking(move || requests.into_iter().flat_map(&mut lines_of).collect()).await;
            self.ahead.keep(lines);
        }
        Ok(())
    }
}

impl Ahead {
    fn keep(&mut self, lines: Vec<(usize, Vec<Segment>)>) {
        for (at, lines) in lines {
            self.rows[at].lines = Some(lines);
        }
    }
}

/// The rows that are wanted from one chunk.
struct Request {
    chunk: ChunkPlace,
    /// The index in [`Ahead::rows`], the first line and the number of lines of each row.
    rows: Vec<(usize, u64, u64)>,
}

impl Request {
    fn of(ahead: &Ahead, chunk: ChunkPlace, rows: &[usize]) -> Self {
        let place = |at: &usize| (*at, ahead.rows[*at].stored.first_line, ahead.rows[*at].stored.lines);
        Self { chunk, rows: rows.iter().map(place).collect() }
    }

    /// Cuts the rows' lines out of the chunk's output. A row that the chunk lacks gets no lines, because reading a
    /// missing or damaged chunk again would not help.
    fn lines(self, runs: Result<Vec<Segment>, ChunkError>) -> Vec<(usize, Vec<Segment>)> {
        let Self { chunk, rows } = self;
        let runs = CountedRuns::new(runs.inspect_err(log_lost_chunk).unwrap_or_default());
        if runs.count > 0 && runs.count < chunk.lines {
            tracing::error!(execution = %chunk.execution, line = chunk.first_line, "a chunk has fewer lines than its rows");
        }
        let cut = |(at, first_line, lines): (usize, u64, u64)| {
            let before = first_line - chunk.first_line;
            (at, if runs.count >= before + lines { runs.part(before, lines) } else { Vec::new() })
        };
        rows.into_iter().map(cut).collect()
    }
}

pub(super) fn log_lost_chunk(error: &ChunkError) {
    tracing::error!(%error, "lines of a log are lost");
}
