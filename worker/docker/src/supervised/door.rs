//! Accepts connections only from a container's supervisor. The commands in the container can see the same socket.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use longshore_supervisor::wire::KEY_BYTES;
use tokio::io::AsyncReadExt as _;
use tokio::net::{UnixListener, UnixStream};

/// The maximum number of connections that have not sent their authentication key yet. If there are more, the oldest is
/// closed, because a real supervisor sends its key at once.
const WAITING_MAX: usize = 16;

/// How a supervisor is authenticated.
#[derive(Clone, Copy)]
pub(super) enum Proof {
    /// The kernel reports this process id for the peer.
    Process(i32),
    /// The connection starts with this key. The comparison is constant-time.
    Key(blake3::Hash),
}

pub(super) struct Door {
    listener: UnixListener,
    proof: Proof,
    waiting: VecDeque<BoxFuture<'static, Option<UnixStream>>>,
}

/// Who has connected.
pub(super) enum Visitor {
    Supervisor(UnixStream),
    /// A peer with this process id, if the kernel reports one.
    Process(Option<i32>),
}

impl Door {
    pub(super) fn new(listener: UnixListener, proof: Proof) -> Self {
        Self { listener, proof, waiting: VecDeque::new() }
    }

    /// Waits for the supervisor's connection, and ignores all others. This method is cancel-safe.
    pub(super) async fn supervisor(&mut self) -> io::Result<UnixStream> {
        loop {
            if let Visitor::Supervisor(stream) = self.next().await? {
                return Ok(stream);
            }
        }
    }

    /// Waits for the next connection, and ignores those with a wrong key. This method is cancel-safe.
    pub(super) async fn next(&mut self) -> io::Result<Visitor> {
        loop {
            let waiting = &mut self.waiting;
            let proven = poll_fn(|context| {
                let mut ready = waiting.iter_mut().map(|it| it.poll_unpin(context)).enumerate();
                let Some((at, answer)) = ready.find(|(_, answer)| answer.is_ready()) else { return Poll::Pending };
                waiting.remove(at);
                answer
            });
            let stream = tokio::select! {
                biased;
                proven = proven => match proven {
                    Some(stream) => return Ok(Visitor::Supervisor(stream)),
                    None => continue,
                },
                accepted = self.listener.accept() => accepted?.0,
            };
            match self.proof {
                Proof::Process(own) => {
                    let pid = stream.peer_cred().ok().and_then(|peer| peer.pid());
                    return Ok(if pid == Some(own) { Visitor::Supervisor(stream) } else { Visitor::Process(pid) });
                }
                Proof::Key(key) => {
                    self.waiting.drain(..self.waiting.len().saturating_sub(WAITING_MAX - 1));
                    self.waiting.push_back(with_key(stream, key).boxed());
                }
            }
        }
    }
}

async fn with_key(mut stream: UnixStream, key: blake3::Hash) -> Option<UnixStream> {
    let mut sent = [0; KEY_BYTES];
    stream.read_exact(&mut sent).await.ok()?;
    (key == sent).then_some(stream)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn only_the_key_opens_and_silent_callers_keep_nobody_out() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sock");
        let key = blake3::hash(b"key");
        let mut door = Door::new(UnixListener::bind(&path).unwrap(), Proof::Key(key));
        let mut callers = Vec::new();
        let silent = std::iter::repeat_n(Vec::new(), 2 * WAITING_MAX);
        for bytes in silent.chain([vec![7; 40], [key.as_bytes(), &b"me"[..]].concat()]) {
            let mut caller = UnixStream::connect(&path).await.unwrap();
            caller.write_all(&bytes).await.unwrap();
            callers.push(caller);
        }
        let Visitor::Supervisor(mut stream) = door.next().await.unwrap() else { panic!("no process is named") };
        assert_eq!(stream.read_u16().await.unwrap().to_be_bytes(), *b"me");
        assert!(door.next().now_or_never().is_none());
    }
}
