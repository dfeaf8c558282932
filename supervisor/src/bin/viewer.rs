//! The viewer is a helper program that reads the Docker Engine's layer directories on a worker's behalf. It runs alone
//! in its own container. It is a separate binary to keep the supervisor small, because the supervisor is in every
//! container.

use std::process::ExitCode;

/// Wrong arguments (`EX_USAGE`).
const EXIT_USAGE: u8 = 64;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let (Some(socket), None) = (arguments.next(), arguments.next()) else {
        eprintln!("usage: longshore-viewer SOCKET");
        return ExitCode::from(EXIT_USAGE);
    };
    longshore_supervisor::overlay::viewer::serve(socket.as_ref());
    ExitCode::SUCCESS
}
