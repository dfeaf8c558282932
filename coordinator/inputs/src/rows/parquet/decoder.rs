//! The child process that decodes the Parquet file on its standard input.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::os::fd::AsFd as _;
use std::process::ExitCode;

use parquet::file::reader::{FileReader as _, SerializedFileReader};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::range_index::RangeIndex;
use super::shape::Node;
use super::values::Decoded;
use super::{cgroup, column};

/// The decoder's memory limit is this base plus a multiple of the file's size. The decoder holds one page of each
/// column. Parquet writers aim at 1 MiB per page, but a page of large rows can be most of the file.
const MEMORY_BYTES_BASE: u64 = 1 << 30;
const MEMORY_PER_FILE_BYTE: u64 = 8;

/// The decoder's CPU time limit, which stops an endless loop on a damaged file. One second is added for each MiB of the
/// file.
const CPU_SECONDS_BASE: u64 = 300;

pub(super) fn run() -> ExitCode {
    std::panic::set_hook(Box::new(|panic| eprintln!("it is damaged ({})", panic.payload_as_str().unwrap_or_default())));
    match decode() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}", error.to_string().replace("Parquet error: ", ""));
            ExitCode::FAILURE
        }
    }
}

fn decode() -> Decoded<()> {
    let file = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    limit_resources(file.metadata()?.len())?;
    let reader = SerializedFileReader::new(file)?;
    let root = Node::of_schema(reader.metadata().file_metadata().schema())?;
    let index = RangeIndex::of(reader.metadata().file_metadata());
    let mut output = BufWriter::new(io::stdout().lock());
    let mut row = Vec::new();
    let mut number = 0;
    for group in 0..reader.num_row_groups() {
        let group = reader.get_row_group(group)?;
        let mut columns = (0..group.num_columns()).map(|at| column::open(&*group, at)).collect::<Decoded<Vec<_>>>()?;
        for _ in 0..group.metadata().num_rows() {
            number += 1;
            row.clear();
            root.write(&mut columns, &mut row).map_err(|error| format!("row {number}: {error}"))?;
            if let Some(index) = &index {
                index.add_to(&mut row, number - 1);
            }
            row.push(b'\n');
            output.write_all(&row)?;
        }
        for column in &mut columns {
            if column.peek()?.is_some() {
                return Err("a column has more rows than the file says".into());
            }
        }
    }
    Ok(output.flush()?)
}

fn limit_resources(file_bytes: u64) -> io::Result<()> {
    // Leave half of a container's memory to the coordinator. When the container runs out, Kubernetes kills all its
    // processes together.
    let allowed = cgroup::memory_limit().map_or(u64::MAX, |limit| limit / 2);
    let memory = allowed.min(MEMORY_BYTES_BASE + MEMORY_PER_FILE_BYTE * file_bytes);
    let seconds = CPU_SECONDS_BASE + (file_bytes >> 20);
    for (resource, wanted) in [(Resource::Data, memory), (Resource::Cpu, seconds), (Resource::Core, 0)] {
        let inherited = getrlimit(resource);
        let current = Some(wanted.min(inherited.current.unwrap_or(u64::MAX)));
        match setrlimit(resource, Rlimit { current, ..inherited }) {
            // macOS refuses a limit below the address space that its loader has already reserved.
            Err(_) if resource == Resource::Data && !cfg!(target_os = "linux") => {}
            set => set?,
        }
    }
    // If memory runs out before the decoder reaches its limit, the kernel should kill this process. Errors are ignored,
    // because some sandboxes lack `oom_score_adj`.
    drop(std::fs::write("/proc/self/oom_score_adj", "1000"));
    Ok(())
}
