//! The keys with which a client leaves a terminal, while its process goes on.

use longshore_protocol::link::Socket;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, duplex, split};

use super::streams::beside;
use crate::error::{Error, Result};

const DEFAULT: &str = "ctrl-p,ctrl-q";

/// A terminal's own buffer is no larger.
const BUFFER_BYTES: usize = 4096;

/// Reads a list such as `ctrl-a,d`.
pub(super) fn keys(text: &str) -> Result<Vec<u8>> {
    let key = |name: &str| match (name.as_bytes(), name.strip_prefix("ctrl-").map(str::as_bytes)) {
        ([key], _) => Ok(*key),
        (b"DEL", _) => Ok(0x7f),
        (_, Some([key @ (b'a'..=b'z' | b'@' | b'['..=b'_')])) => Ok(key & 0x1f),
        _ => Err(Error::invalid(format!("Invalid detach keys ({text}) provided"))),
    };
    if text.is_empty() { DEFAULT } else { text }.split(',').map(key).collect()
}

/// Relays a client's connection until the client sends `keys`, and then closes it.
pub(super) fn at(keys: Vec<u8>, client: Box<dyn Socket>) -> Box<dyn Socket> {
    let (near, far) = duplex(BUFFER_BYTES);
    tokio::spawn(async move {
        let (from_client, mut to_client) = split(client);
        let (mut from_process, mut to_process) = split(far);
        let mut output = std::pin::pin!(async {
            drop(copy(&mut from_process, &mut to_client).await);
            drop(to_client.shutdown().await);
        });
        let mut is_output_over = false;
        let ending = async {
            output.as_mut().await;
            is_output_over = true;
        };
        let has_detached = beside(ending, forward_until(&keys, from_client, &mut to_process)).await;
        drop(to_process.shutdown().await);
        if !has_detached && !is_output_over {
            output.await;
        }
    });
    Box::new(near)
}

/// Returns `true` at the keys, and `false` at the end of the input. Holds back what may be the beginning of the keys.
async fn forward_until(keys: &[u8], mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> bool {
    let mut unsent = Vec::with_capacity(BUFFER_BYTES);
    while let Ok(1..) = from.read_buf(&mut unsent).await {
        let may_match = |at: &usize| unsent[*at..].iter().zip(keys).all(|(byte, key)| byte == key);
        let plain = (0..unsent.len()).find(may_match).unwrap_or(unsent.len());
        drop(to.write_all(&unsent[..plain]).await);
        unsent.drain(..plain);
        if unsent.starts_with(keys) {
            return true;
        }
    }
    drop(to.write_all(&unsent).await);
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_a_character_a_control_key_or_del() {
        assert_eq!(keys("").unwrap(), [16, 17]);
        assert_eq!(keys("a,ctrl-a,ctrl-@,ctrl-_,DEL").unwrap(), [b'a', 1, 0, 31, 127]);
        for wrong in ["ab", "ctrl-1", "a,"] {
            assert_eq!(keys(wrong).unwrap_err().to_string(), format!("Invalid detach keys ({wrong}) provided"));
        }
    }

    #[tokio::test]
    async fn input_is_forwarded_up_to_the_keys_even_if_they_arrive_apart() {
        for (first, second, expected, has_detached) in
            [("1a", "b2", "1", true), ("a", "ab", "a", true), ("1a", "2a", "1a2a", false)]
        {
            let mut forwarded = Vec::new();
            let input = first.as_bytes().chain(second.as_bytes());
            assert_eq!(forward_until(b"ab", input, &mut forwarded).await, has_detached);
            assert_eq!(forwarded, expected.as_bytes());
        }
    }
}
