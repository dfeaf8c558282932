//! Checks once whether a service is ready. The worker runs this probe in the step's container, which shares the
//! service's network. So the image needs no tool of its own for the check.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::time::Duration;

/// The timeout for connecting and for the response. A slower service is probed again.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// Connects to a port of the loopback. With a path, the service must also answer a `GET` with a status below 400.
pub(crate) fn probe(host: &str, port: u16, path: Option<&str>) -> io::Result<()> {
    let connect = |address: IpAddr| TcpStream::connect_timeout(&SocketAddr::new(address, port), ANSWER_MAX);
    let mut stream =
        connect(Ipv4Addr::LOCALHOST.into()).or_else(|error| connect(Ipv6Addr::LOCALHOST.into()).or(Err(error)))?;
    let Some(path) = path else { return Ok(()) };
    stream.set_read_timeout(Some(ANSWER_MAX))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: {host}:{port}\r\nConnection: close\r\n\r\n").as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream.take(200)).read_line(&mut line)?;
    match line.split(' ').nth(1).and_then(|status| status.trim().parse::<u16>().ok()) {
        Some(200..400) => Ok(()),
        Some(status) => Err(io::Error::other(format!("status {status}"))),
        None => Err(io::Error::other("the answer is not HTTP")),
    }
}
