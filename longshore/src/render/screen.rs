//! All output to stdout and stderr goes through this module, which prints it above the live display at the bottom of
//! the terminal.

use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;

use indicatif::{MultiProgress, ProgressDrawTarget};
use rustix::fs::fstat;
use tracing_subscriber::fmt::MakeWriter;

/// The live display at the bottom of the terminal. It is created on first use.
static LIVE: OnceLock<MultiProgress> = OnceLock::new();

/// The redraw rate. It is high enough to look smooth, and low enough for a slow connection.
const REDRAWS_PER_SEC: u8 = 10;

/// The part of stdout that is redrawn. Creates it on the first call.
pub(super) fn live() -> MultiProgress {
    LIVE.get_or_init(|| MultiProgress::with_draw_target(ProgressDrawTarget::stdout_with_hz(REDRAWS_PER_SEC))).clone()
}

/// Writes to stdout and flushes.
pub(crate) fn print(bytes: &[u8]) -> io::Result<()> {
    if bytes.is_empty() {
        return Ok(());
    }
    above_live(|| {
        let mut stdout = io::stdout().lock();
        stdout.write_all(bytes)?;
        stdout.flush()
    })
}

/// Writes a line for people to stderr.
pub(crate) fn note(line: &str) {
    // `eprintln!` would panic if stderr is a closed pipe.
    above_live(|| drop(writeln!(io::stderr(), "{line}")));
}

fn above_live<R>(write: impl FnOnce() -> R) -> R {
    match LIVE.get() {
        Some(live) => live.suspend(write),
        None => write(),
    }
}

/// Writes the log to stderr.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        above_live(|| io::stderr().write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

impl MakeWriter<'_> for LogWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }
}

/// Whether a program reads stdout and stderr together, as in `id=$(longshore submit 2>&1)`.
pub(crate) fn is_read_as_one() -> bool {
    let (Ok(stdout), Ok(stderr)) = (fstat(io::stdout()), fstat(io::stderr())) else { return false };
    let is_same_file = stdout.st_dev == stderr.st_dev && stdout.st_ino == stderr.st_ino;
    is_same_file && !io::stdout().is_terminal()
}
