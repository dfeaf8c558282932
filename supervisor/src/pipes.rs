//! Creates the pipes for a command's standard streams.

use std::io;
use std::os::fd::OwnedFd;

use rustix::fs::{OFlags, fchown, fcntl_setfl};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::Uid;

use crate::sys;

/// Creates an output pipe. Returns the supervisor's non-blocking end, and the end that the command writes to.
pub(crate) fn for_output(uid: u32) -> io::Result<(OwnedFd, OwnedFd)> {
    let (reader, writer) = of_user(uid)?;
    fcntl_setfl(&reader, OFlags::NONBLOCK)?;
    Ok((reader, writer))
}

/// Creates an input pipe. Returns the supervisor's non-blocking end, and the end that the command reads from.
pub(crate) fn for_input(uid: u32) -> io::Result<(OwnedFd, OwnedFd)> {
    let (reader, writer) = of_user(uid)?;
    fcntl_setfl(&writer, OFlags::NONBLOCK)?;
    Ok((writer, reader))
}

/// Creates a pipe that is owned by the command's user, as a container runtime does. Otherwise the command would lack
/// permission to reopen the pipe through `/dev/stdout`.
fn of_user(uid: u32) -> io::Result<(OwnedFd, OwnedFd)> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
    if uid != 0 && fchown(&writer, Some(Uid::from_raw(uid)), None).is_err() {
        // Create the pipe as the command's user, because under gVisor a pipe's owner cannot be changed after it is
        // created.
        return Ok(sys::acting_as(uid, 0, || pipe_with(PipeFlags::CLOEXEC))?);
    }
    Ok((reader, writer))
}
