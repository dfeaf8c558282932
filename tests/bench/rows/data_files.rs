//! The memory that a large Parquet file and large rows take (`data_files.py`).

use tokio::process::Command;

use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::{IMAGE, Testbed, output_of};

pub(crate) struct DataFiles(Testbed);

impl Row for DataFiles {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "parquet-memory",
            title: "memory for reading 1,000,000 rows of Parquet, beyond that for JSON lines",
            unit: "MiB",
            baseline: "all memory for the same rows as JSON lines",
            goal: Goal::AtMost(64.0),
            limit: None,
        },
        Figure {
            name: "large-rows-memory",
            title: "largest memory of `longshore batch` with 12 rows of 63 MiB",
            unit: "MiB",
            baseline: "the same command with 2 rows of that size",
            goal: Goal::RatioAtMost(1.5),
            limit: None,
        },
    ];

    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self(testbed.clone()))
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        measure(&self.0, "ours").await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        measure(&self.0, "baseline").await
    }

    fn settings(&self) -> String {
        "The Parquet file is written by pyarrow with its default settings. The peak memory of `longshore` and the peak \
         memory of its Parquet decoder are added together."
            .to_owned()
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

async fn measure(testbed: &Testbed, side: &str) -> Result<Vec<f64>> {
    let mut python = Command::new(testbed.venv.join("bin/python"));
    python.arg(Testbed::sources().join("data_files.py")).arg(longshore_tests::binary::longshore());
    python.arg(IMAGE).arg(testbed.work_dir("data-files")?).arg(side).env("DOCKER_HOST", &testbed.engine);
    output_of(&mut python).await?.split_whitespace().map(|figure| Ok(figure.parse()?)).collect()
}
