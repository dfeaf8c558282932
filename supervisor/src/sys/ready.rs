//! The file descriptors that a `poll` call has reported as ready.

use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, RawFd};

use rustix::event::{PollFd, PollFlags};

/// The descriptors that were ready, in order. A descriptor may since have been closed and its number reused. That is
/// harmless, because all of ours are non-blocking.
pub(crate) struct Ready(Vec<RawFd>);

impl Ready {
    pub(crate) fn of(polled: &[PollFd<'_>]) -> Self {
        let ready = polled.iter().filter(|it| !it.revents().is_empty());
        let mut numbers: Vec<RawFd> = ready.map(|it| it.as_fd().as_raw_fd()).collect();
        numbers.sort_unstable();
        Self(numbers)
    }

    pub(crate) fn has(&self, descriptor: impl AsFd) -> bool {
        self.0.binary_search(&descriptor.as_fd().as_raw_fd()).is_ok()
    }

    pub(crate) fn has_any<'a>(&self, mut interest: impl Iterator<Item = (BorrowedFd<'a>, PollFlags)>) -> bool {
        interest.any(|(descriptor, _)| self.has(descriptor))
    }
}
