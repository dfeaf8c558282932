//! Asks the operator's upstream proxy for a tunnel.

use std::io;

use tokio::io::{AsyncWriteExt as _, BufReader};

use super::message::Head;
use super::{Stream, Target, Via};

/// Returns a stream that ends at the target. `proxy` is a new connection to the upstream proxy.
pub(in crate::egress) async fn open(proxy: Box<dyn Stream>, via: &Via, target: &Target) -> io::Result<Box<dyn Stream>> {
    let mut proxy = BufReader::new(proxy);
    let line = format!("CONNECT {target} HTTP/1.1\r\n");
    proxy.write_all(&[line.as_bytes(), &via.headers(&target.to_string()), b"\r\n"].concat()).await?;
    loop {
        match Head::read(&mut proxy).await?.and_then(|head| head.status()) {
            Some(100..200) => {}
            Some(200..300) => return Ok(Box::new(proxy)),
            Some(status) => return Err(io::Error::other(format!("it answers with status {status}"))),
            None => return Err(io::Error::other("it gives no answer")),
        }
    }
}
