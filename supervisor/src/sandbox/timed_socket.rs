//! A blocking socket that may have a deadline for all its reads and writes together.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::BorrowedFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// How long the last reply may take, once the deadline has passed.
const LAST_REPLY: Duration = Duration::from_secs(1);

pub(super) struct TimedSocket {
    stream: UnixStream,
    deadline: Option<Instant>,
}

impl TimedSocket {
    pub(super) fn new(socket: BorrowedFd<'_>, deadline: Option<Instant>) -> io::Result<Self> {
        let stream = UnixStream::from(socket.try_clone_to_owned()?);
        stream.set_nonblocking(false)?;
        Ok(Self { stream, deadline })
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self { stream: self.stream.try_clone()?, deadline: self.deadline })
    }

    /// Leaves time to say that the deadline has passed.
    pub(super) fn renew(&mut self) {
        self.deadline = self.deadline.map(|deadline| deadline.max(Instant::now() + LAST_REPLY));
    }

    fn apply_deadline(&self) -> io::Result<()> {
        let Some(deadline) = self.deadline else { return Ok(()) };
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::Error::new(
                ErrorKind::WouldBlock,
                "the sandbox has no process left for so long a transfer",
            ));
        }
        self.stream.set_read_timeout(Some(left))?;
        self.stream.set_write_timeout(Some(left))
    }
}

impl Read for TimedSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.apply_deadline()?;
        self.stream.read(buffer)
    }
}

impl Write for TimedSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.apply_deadline()?;
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
