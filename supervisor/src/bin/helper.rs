//! The program of a worker's helper containers: the mounter and the router. Each runs it alone. It is a
//! separate binary to keep the supervisor small, because the supervisor is in every container.

use std::process::ExitCode;

/// Wrong arguments (`EX_USAGE`).
const EXIT_USAGE: u8 = 64;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let (Some(socket), None) = (arguments.next(), arguments.next()) else {
        eprintln!("usage: longshore-helper SOCKET");
        return ExitCode::from(EXIT_USAGE);
    };
    longshore_supervisor::overlay::helper::serve(socket.as_ref());
    ExitCode::SUCCESS
}
