//! Reads the server's name and version from the first AMQP frame, before any credentials are sent.
//!
//! The probe has two purposes. First, `declare` needs the server's version, which lapin does not expose. Second, lapin
//! starts a thread for each connection attempt, and that thread hangs if the server accepts the connection but never
//! responds. So we let lapin connect only after the probe has received a response.

use std::io;

use lapin::protocol::{AMQPClass, connection, parse_class};
use lapin::types::{AMQPValue, FieldTable};
use lapin::uri::AMQPUri;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::stream;

/// The first bytes that an AMQP 0-9-1 client sends.
const PROTOCOL_HEADER: [u8; 8] = *b"AMQP\x00\x00\x09\x01";

/// The header of a method frame: type 1, channel 0, then the size of the payload.
const FRAME_HEADER_BYTES: usize = 7;

/// RabbitMQ's first frame has about 500 bytes. A server that announces more than this does not speak AMQP.
const FIRST_FRAME_BYTES_MAX: u32 = 64 * 1024;

/// The name and version of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerInfo {
    /// The product name, such as `RabbitMQ`.
    pub product: String,
    /// The version, such as `3.10.8`.
    pub version: String,
}

impl ServerInfo {
    /// The first number of the version; 0 if it has none.
    pub(super) fn major(&self) -> u32 {
        self.version.split('.').next().and_then(|major| major.parse().ok()).unwrap_or(0)
    }

    fn from_properties(properties: &FieldTable) -> Self {
        let text = |key: &str| match properties.inner().get(key) {
            Some(AMQPValue::LongString(text)) => text.to_string(),
            _ => String::new(),
        };
        Self { product: text("product"), version: text("version") }
    }
}

/// Connects, reads the server's first frame and disconnects.
pub(super) async fn ask(uri: &AMQPUri) -> io::Result<ServerInfo> {
    let mut stream = stream::open(uri).await?;
    stream.write_all(&PROTOCOL_HEADER).await?;
    stream.flush().await?;
    let mut header = [0; FRAME_HEADER_BYTES];
    stream.read_exact(&mut header).await.map_err(if_closed)?;
    let [kind, 0, 0, size @ ..] = header else { return Err(not_amqp()) };
    let size = u32::from_be_bytes(size);
    if kind != 1 || size > FIRST_FRAME_BYTES_MAX {
        return Err(not_amqp());
    }
    let mut payload = vec![0; size as usize];
    stream.read_exact(&mut payload).await.map_err(if_closed)?;
    match parse_class(payload.as_slice()) {
        Ok((_, AMQPClass::Connection(connection::AMQPMethod::Start(start)))) => {
            Ok(ServerInfo::from_properties(&start.server_properties))
        }
        _ => Err(not_amqp()),
    }
}

/// Explains an early EOF. A server that is still starting, or a proxy in front of it, accepts connections and then
/// closes them.
fn if_closed(error: io::Error) -> io::Error {
    match error.kind() {
        kind @ io::ErrorKind::UnexpectedEof => {
            io::Error::new(kind, "the server closed the connection before it answered")
        }
        _ => error,
    }
}

fn not_amqp() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the server at this address does not speak AMQP 0-9-1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_major_version_is_the_first_number() {
        let of = |version: &str| ServerInfo { product: "RabbitMQ".to_owned(), version: version.to_owned() }.major();
        assert_eq!((of("3.10.8"), of("4.1.0-rc.1"), of("")), (3, 4, 0));
    }
}
