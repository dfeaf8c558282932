//! Saves the result of each finished benchmark during a full run. A full run takes hours, and `--rows rest` uses these
//! results to resume it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::failure::{Failure, Result};
use crate::measure::Measurement;
use crate::rows::Name;
use crate::testbed::make_empty;

/// The file that records the conditions which must be the same for all benchmarks in one published report.
const CONDITIONS: &str = "conditions";

/// A directory with a file for each finished benchmark.
pub(crate) struct Kept(PathBuf);

impl Kept {
    /// Starts a new run, and deletes the saved results of an earlier one.
    pub(crate) fn begin(dir: &Path, conditions: &str) -> Result<Self> {
        make_empty(dir)?;
        std::fs::write(dir.join(CONDITIONS), conditions)?;
        Ok(Self(dir.to_owned()))
    }

    /// Continues an earlier run, if it had the same conditions.
    pub(crate) fn resume(dir: &Path, conditions: &str) -> Result<Self> {
        match read(&dir.join(CONDITIONS))? {
            None => Err(Failure::new("there is no run to continue: begin one with `make bench`")),
            Some(earlier) if earlier == conditions => Ok(Self(dir.to_owned())),
            Some(earlier) => Err(Failure::new(format!(
                "the run cannot be continued: begin another with `make bench`. It had\n{earlier}\nand this has\n{conditions}"
            ))),
        }
    }

    /// Returns a benchmark's saved result. Returns `None` if there is none, or if the benchmark's list of figures has
    /// changed since.
    pub(crate) fn get(&self, row: Name) -> Result<Option<Measurement>> {
        let kept: Option<Measurement> = read(&self.file(row))?.map(|text| serde_json::from_str(&text)).transpose()?;
        Ok(kept.filter(|kept| kept.is_of(row.figures())))
    }

    pub(crate) fn put(&self, row: Name, measurement: &Measurement) -> Result<()> {
        // Write to a temporary file first, so that an interrupted write does not look like a finished benchmark.
        let new = self.0.join("new");
        std::fs::write(&new, serde_json::to_string_pretty(measurement)?)?;
        Ok(std::fs::rename(new, self.file(row))?)
    }

    fn file(&self, row: Name) -> PathBuf {
        self.0.join(row.as_str()).with_extension("json")
    }
}

fn read(file: &Path) -> Result<Option<String>> {
    match std::fs::read_to_string(file) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::from(error).during(&file.display().to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figure::Pair;

    #[test]
    fn a_run_is_continued_only_under_its_conditions_and_until_the_next_begins() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("rows");
        let refusal = |conditions| Kept::resume(&dir, conditions).err().unwrap().to_string();
        assert!(refusal("one program").contains("no run to continue"));

        let runs = vec![vec![Pair { value: 1.0, baseline: 4.0 }]];
        let measurement = Measurement { runs, ..Measurement::new(Name::Logs.figures(), true) };
        Kept::begin(&dir, "one program").unwrap().put(Name::Logs, &measurement).unwrap();

        let refused = refusal("another program");
        assert!(refused.contains("It had\none program\nand this has\nanother program"), "{refused}");
        let kept = Kept::resume(&dir, "one program").unwrap();
        let entries = kept.get(Name::Logs).unwrap().unwrap().entries(Name::Logs.figures());
        assert!((entries[0].ratio - 0.25).abs() < 1e-9 && entries[0].is_long, "{entries:?}");
        assert!(kept.get(Name::Idle).unwrap().is_none());
        kept.put(Name::Idle, &measurement).unwrap();
        assert!(kept.get(Name::Idle).unwrap().is_none(), "these are another row's figures");

        assert!(Kept::begin(&dir, "one program").unwrap().get(Name::Logs).unwrap().is_none());
    }
}
