//! How a connection of the HTTP proxy travels between the supervisor and the worker.
//!
//! A unix socket cannot be reset, so a download that broke off would look complete. Both directions therefore consist
//! of frames, `length u32 BE | bytes`. An empty frame is the regular end, and any other end is a reset.

use rustix::io::{Errno, Result};

/// What the supervisor sends before its first frame to the proxy's socket. No HTTP request begins with this byte, so
/// the worker can still serve the containers of earlier releases, which send no frames.
pub const GREETING: u8 = 0;

/// The size of a frame's length.
pub const HEADER_BYTES: usize = 4;

/// The most bytes in a frame. The worker buffers one frame for each connection.
pub const PAYLOAD_BYTES_MAX: usize = 64 * 1024;

/// The header of a frame with so many bytes.
pub fn header(length: usize) -> [u8; HEADER_BYTES] {
    u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes()
}

/// Takes the bytes out of frames, without a buffer of its own.
#[derive(Debug, Default)]
pub struct Reader {
    header: [u8; HEADER_BYTES],
    header_filled: usize,
    /// How many bytes of the current frame are still to come.
    left: usize,
}

impl Reader {
    /// Reads like `receive`: returns 0 at the regular end, and can be called again after `EAGAIN`.
    pub fn read(&mut self, buffer: &mut [u8], mut receive: impl FnMut(&mut [u8]) -> Result<usize>) -> Result<usize> {
        let mut receive = |buffer: &mut [u8]| match receive(buffer) {
            Ok(0) => Err(Errno::CONNRESET),
            received => received,
        };
        if self.left == 0 {
            while self.header_filled < HEADER_BYTES {
                self.header_filled += receive(&mut self.header[self.header_filled..])?;
            }
            self.header_filled = 0;
            self.left = u32::from_be_bytes(self.header) as usize;
            if self.left == 0 {
                return Ok(0);
            }
        }
        let room = self.left.min(buffer.len());
        let read = receive(&mut buffer[..room])?;
        self.left -= read;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers one byte at a time, with `EAGAIN` before each.
    fn read_all(sent: &[u8]) -> Result<Vec<u8>> {
        let mut arrivals = sent.iter().flat_map(|byte| [None, Some(*byte)]);
        let mut receive = |buffer: &mut [u8]| {
            let Some(arrival) = arrivals.next() else { return Ok(0) };
            buffer[0] = arrival.ok_or(Errno::AGAIN)?;
            Ok(1)
        };
        let mut reader = Reader::default();
        let mut all = Vec::new();
        loop {
            let mut buffer = [0; 2];
            match reader.read(&mut buffer, &mut receive) {
                Ok(0) => return Ok(all),
                Err(Errno::AGAIN) => {}
                read => all.extend(&buffer[..read?]),
            }
        }
    }

    #[test]
    fn only_an_empty_frame_is_a_regular_end() {
        let sent = [&header(3)[..], b"one", &header(1), b"\0", &header(0)].concat();
        assert_eq!(read_all(&sent), Ok(b"one\0".to_vec()));
        for length in 0..sent.len() {
            assert_eq!(read_all(&sent[..length]), Err(Errno::CONNRESET), "after {length} bytes");
        }
    }
}
