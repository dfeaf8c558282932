//! The program of a worker's helper containers: the mounter, the router, and process 1 of a build on Podman. It is a
//! separate binary to keep the supervisor small, because the supervisor is in every container.

#[path = "../sys/orphans.rs"]
mod orphans;

use std::process::ExitCode;

/// Wrong arguments (`EX_USAGE`).
const EXIT_USAGE: u8 = 64;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let (Some(socket), None) = (arguments.next(), arguments.next()) else {
        eprintln!("usage: longshore-helper SOCKET");
        return ExitCode::from(EXIT_USAGE);
    };
    orphans::reap_automatically();
    longshore_supervisor::overlay::helper::serve(socket.as_ref());
    ExitCode::SUCCESS
}
