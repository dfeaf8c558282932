//! The real files that several benchmarks use: Python packages and Django's source tree.
//! `scripts/setup.sh bench` downloads both.

use std::path::{Path, PathBuf};

use tokio::process::Command;

use crate::failure::Result;
use crate::testbed::{self, IMAGE, PYTHON, Testbed, WORKLOAD, path_str};

/// Python, the workload, and the packages as wheels in `/wheels`. The wheels stand in for a package index.
const WITH_WHEELS: &str = "longshore-bench/wheels:latest";

/// The script that unpacks the packages into `/packages`.
pub(crate) const UNPACK: &str = "for wheel in /wheels/*.whl; do python -m zipfile -e $wheel /packages; done";

/// Describes the result of [`UNPACK`], for the report.
pub(crate) const DESCRIPTION: &str =
    "The packages are NumPy, SciPy, pandas, SymPy, asgiref and sqlparse: 250 MB when unpacked.";

/// A testbed whose image can run [`UNPACK`], on overlay2 or on the containerd store.
pub(crate) async fn testbed(plain: &Testbed, is_containerd: bool) -> Result<Testbed> {
    plain.make_python_image().await?;
    let dockerfile = plain.work_dir("wheels")?.join("Dockerfile");
    std::fs::write(&dockerfile, format!("FROM {PYTHON}\nCOPY --from={IMAGE} {WORKLOAD} {WORKLOAD}\nCOPY . /wheels\n"))?;
    let wheels = downloads()?.join("wheels");
    plain.docker_output(&["build", "--tag", WITH_WHEELS, "--file", path_str(&dockerfile)?, path_str(&wheels)?]).await?;
    let testbed = Testbed { image: WITH_WHEELS, ..plain.clone() };
    if is_containerd { testbed.on_containerd().await } else { Ok(testbed) }
}

/// Replaces the content of `dir` with Django's source tree.
pub(crate) async fn unpack_django(dir: &Path) -> Result<()> {
    testbed::make_empty(dir)?;
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--no-same-owner", "--strip-components=1", "--file"])
        .arg(downloads()?.join("django.tar.gz"));
    testbed::output_of(tar.current_dir(dir)).await.map(drop)
}

fn downloads() -> Result<PathBuf> {
    testbed::env("LONGSHORE_BENCH_PACKAGES").map(PathBuf::from)
}
