//! The messages between a worker and its [helper](super::helper). Each is a line of JSON.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;

use serde::Serialize;
use serde::de::DeserializeOwned;

#[derive(Debug)]
pub(super) struct Connection(pub(super) BufReader<UnixStream>);

impl Connection {
    pub(super) fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.0.get_mut().write_all(&line)
    }

    pub(super) fn reply(&mut self, answer: io::Result<impl Serialize>) -> io::Result<()> {
        self.send(&answer.map_err(|error| error.to_string()))
    }

    /// Receives a [`reply`](Self::reply).
    pub(super) fn answer<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        self.receive::<Result<T, String>>()?.map_err(io::Error::other)
    }

    pub(super) fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut line = Vec::new();
        if self.0.read_until(b'\n', &mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(serde_json::from_slice(&line)?)
    }
}
