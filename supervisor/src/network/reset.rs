//! Passes a reset on to a TCP connection. The kernel drops what it has not sent by then, so the socket is closed only
//! when the bytes that came before the reset are out.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use rustix::time::{timerfd_create, timerfd_settime};
use socket2::SockRef;

/// How long a peer has to make room for the last 4 KiB, where the kernel cannot say when they are out.
const GRACE: Timespec = Timespec { tv_sec: 2, tv_nsec: 0 };

/// What a socket waits for before it is closed.
#[derive(Debug)]
pub enum Reset {
    /// The socket becomes writable when it has sent all.
    Sending,
    /// The socket becomes writable when it has sent nearly all. gVisor tells no more.
    SendingMost,
    /// The timer ends the time for the rest.
    Grace(OwnedFd),
}

impl Reset {
    /// Makes closing the socket a reset. `has_sent` says whether anything was ever written to it.
    pub fn begin(socket: &impl AsFd, has_sent: bool) -> Self {
        let socket = SockRef::from(socket);
        // Setting these options fails only if the connection is gone.
        let _ = socket.set_linger(Some(Duration::ZERO));
        // gVisor accepts this option and ignores it, so it is read back.
        let is_exact =
            socket.set_tcp_notsent_lowat(1).and_then(|()| socket.tcp_notsent_lowat()).is_ok_and(|it| it == 1);
        if has_sent && !is_exact && socket.set_send_buffer_size(1).is_ok() { Self::SendingMost } else { Self::Sending }
    }

    /// The descriptor and the event to poll for.
    pub fn interest<'a>(&'a self, socket: BorrowedFd<'a>) -> (BorrowedFd<'a>, PollFlags) {
        match self {
            Self::Sending | Self::SendingMost => (socket, PollFlags::OUT),
            Self::Grace(timer) => (timer.as_fd(), PollFlags::IN),
        }
    }

    /// Whether the socket is to be closed now.
    pub fn is_due(&mut self, socket: &impl AsFd) -> bool {
        let (descriptor, event) = self.interest(socket.as_fd());
        if poll(&mut [PollFd::from_borrowed_fd(descriptor, event)], Some(&Timespec::default())) == Ok(0) {
            return false;
        }
        if matches!(self, Self::SendingMost)
            && let Ok(timer) = start_timer()
        {
            *self = Self::Grace(timer);
            return false;
        }
        true
    }
}

fn start_timer() -> rustix::io::Result<OwnedFd> {
    let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
    let once = Itimerspec { it_interval: Timespec::default(), it_value: GRACE };
    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once).map(|_| timer)
}
