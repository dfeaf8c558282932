//! Parquet files. A child process decodes them, and prints one line of JSON for each row.
//!
//! The library trusts the sizes and the nesting that a file states, so a damaged file can exhaust memory or stack. That
//! must end only the child, never a coordinator. The child is [`decoder`]: it puts the [`values`] of each [`column`]
//! together in the [`shape`] that the file's schema gives.

mod cgroup;
mod column;
mod decoder;
mod range_index;
mod shape;
mod values;

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use super::error::RowsError;
use super::room::Room;
use super::writer::Writer;

/// The argument that makes this program the decoder.
const DECODER_ARGUMENT: &str = "--decode-parquet";

/// How much of the decoder's error message is kept. The limit fits the decoder's own words, and truncates long quotes
/// from the file.
const MESSAGE_CHARS_MAX: usize = 300;

/// Whether this program's `main` calls [`decode_parquet_if_asked`]. A program that does not must not be started as the
/// decoder.
static HAS_DECODER: AtomicBool = AtomicBool::new(false);

/// Call this first in `main`. If this process was started to decode a Parquet file, does that and returns its exit
/// code.
pub fn decode_parquet_if_asked() -> Option<ExitCode> {
    HAS_DECODER.store(true, Ordering::Relaxed);
    std::env::args_os().nth(1).is_some_and(|argument| argument == DECODER_ARGUMENT).then(decoder::run)
}

/// Whether a file is Parquet. The magic bytes `PAR1` are not enough, because they could be the name of a CSV file's
/// first column. In Parquet, a Thrift field follows them.
pub(super) fn is_parquet(magic: &[u8], extension: &str) -> bool {
    magic.starts_with(b"PAR1\x15") || (magic.starts_with(b"PAR") && extension == "parquet")
}

pub(super) fn read(file: impl Read, room: Room<'_>, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    if !HAS_DECODER.load(Ordering::Relaxed) {
        return Err(RowsError::of_file("this program cannot read Parquet"));
    }
    // Copy the input to a seekable file. The schema is at the end, and the input could be a pipe or a tar entry.
    let mut copy = room.new_file()?;
    room.append(file, &mut copy)?;
    let mut messages = room.new_file()?;
    // Use `/proc/self/exe`, because that path stays valid when an upgrade replaces the program's file.
    let program = if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() };
    let mut command = Command::new(program.map_err(RowsError::Read)?);
    command.arg(DECODER_ARGUMENT).env_clear().stdin(copy).stdout(Stdio::piped());
    let mut decoder =
        command.stderr(messages.try_clone().map_err(RowsError::Write)?).spawn().map_err(RowsError::Read)?;
    let added = add_rows(decoder.stdout.take().expect("its output is a pipe"), room, writer);
    if added.is_err() {
        // Only log a failure to kill the decoder, because it may have exited already.
        if let Err(error) = decoder.kill() {
            tracing::debug!(%error, "cannot kill the Parquet decoder");
        }
    }
    let status = decoder.wait();
    added.map_err(|error| error.counted_in("row"))?;
    let status = status.map_err(RowsError::Read)?;
    if status.success() {
        return Ok(());
    }
    let reason = first_message(&mut messages).unwrap_or_else(|| format!("its decoder ended with {status}"));
    Err(RowsError::of_file(format!("it cannot be read as Parquet: {reason}")))
}

fn add_rows(output: impl Read, room: Room<'_>, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    writer.name_rows_by_number();
    let mut output = BufReader::new(output);
    let mut line = Vec::new();
    let mut total = 0;
    for number in 1.. {
        line.clear();
        let bytes = output.read_until(b'\n', &mut line).map_err(RowsError::Read)? as u64;
        // Stop at an incomplete line. The decoder's exit status then says what happened.
        let Some(row) = line.strip_suffix(b"\n") else { break };
        total += bytes;
        room.take(bytes, total).map_err(|reason| RowsError::at(number, reason))?;
        writer.add(number, str::from_utf8(row).map_err(|error| RowsError::at(number, error))?)?;
    }
    Ok(())
}

fn first_message(messages: &mut File) -> Option<String> {
    messages.rewind().ok()?;
    let line = BufReader::new(messages).lines().map_while(io::Result::ok).find(|line| !line.is_empty())?;
    Some(line.chars().filter(|c| !c.is_control()).take(MESSAGE_CHARS_MAX).collect())
}
