//! Calls a Docker Engine's API without using Longshore's code. Starting the `docker` program would take far longer than
//! the request itself.

use std::io::Write as _;
use std::os::unix::net::UnixStream;

/// The whole response to a GET, with its status line, from the Engine at this `unix://` address.
pub fn ask(engine: &str, path: &str) -> String {
    let ask = || {
        let mut connection = UnixStream::connect(engine.trim_start_matches("unix://"))?;
        // The response to HTTP/1.0 is not chunked, and ends with the connection.
        connection.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        std::io::read_to_string(connection)
    };
    ask().unwrap_or_else(|error| panic!("{engine}{path}: {error}"))
}
