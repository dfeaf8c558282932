//! The viewer: the only process of a container that reads the Engine's layers for a worker. It is a program of its own,
//! so that the supervisor, which is in every container, stays small.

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
