//! Output with line counts, so that any line can be found without counting newlines again.

use longshore_protocol::output::{Line, Segment};

#[derive(Debug)]
pub(super) struct CountedRuns {
    /// Each segment with the number of lines before it.
    runs: Vec<(u64, Segment)>,
    /// How many lines there are.
    pub(super) count: u64,
}

impl CountedRuns {
    pub(super) fn new(runs: Vec<Segment>) -> Self {
        let mut count = 0;
        let counted = runs.into_iter().map(|run| {
            let before = count;
            count += run.count();
            (before, run)
        });
        Self { runs: counted.collect(), count }
    }

    /// Skips `skip` lines, and returns the next `count` lines as segments.
    pub(super) fn part(&self, skip: u64, count: u64) -> Vec<Segment> {
        let wanted = self.runs.iter().skip(self.index_of(skip)).take_while(|(before, _)| *before < skip + count);
        let part = |(before, run): &(u64, Segment)| {
            let within = skip.saturating_sub(*before);
            run.part(within, skip + count - before - within)
        };
        wanted.filter_map(part).collect()
    }

    /// Iterates over the lines, skipping the first `skip` of them.
    pub(super) fn lines_after(&self, skip: u64) -> impl Iterator<Item = Line> {
        let at = self.index_of(skip);
        let within = skip - self.runs.get(at).map_or(skip, |(before, _)| *before);
        let lines = self.runs.iter().skip(at).flat_map(|(_, run)| run.lines());
        lines.skip(usize::try_from(within).unwrap_or(usize::MAX))
    }

    /// The index of the segment that holds the line after the first `skip`.
    fn index_of(&self, skip: u64) -> usize {
        self.runs.partition_point(|(before, _)| *before <= skip).saturating_sub(1)
    }
}
