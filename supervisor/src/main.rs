//! The supervisor: process 1 of a container. `docs/internals/decisions/supervisor.md` explains its design.
//!
//! Start reading at [`supervisor`], the event loop, which talks to the worker through [`link`]. [`prepare`] and
//! [`provide`] set up a [`command`], [`watch`] checks its limits, and [`ring`] buffers its output. [`proxy`] and
//! [`open`] give the command restricted network access.
//! [`unpack`] copies files in, [`extract`] copies files out, and [`clean`] prepares
//! the container for the next command. Under gVisor, [`new_root`] comes first. A [`sandbox`] runs processes on request instead of one command.
//!
//! This program can also run as an ordinary process: to [`probe`] or [`restart`] a service, to give a step [`docker`],
//! to [`split`] its tests, or to pass the operator's CA certificates ([`authorities`]) to a service or a build. The
//! supervisor only ever has one thread, so it can end a step even when that step has filled the process table.

mod authorities;
mod cgroup;
mod clean;
mod clock;
mod command;
mod directory;
mod displaced;
mod docker;
mod extract;
mod incoming;
mod key;
mod link;
mod new_root;
mod open;
mod pipes;
mod prepare;
mod probe;
mod provide;
mod proxy;
mod relay;
mod requests;
mod restart;
mod ring;
mod sandbox;
mod split;
mod supervisor;
mod sys;
mod unpack;
mod users;
mod watch;

use std::process::ExitCode;

use longshore_supervisor::wire::{EXIT_PLACEHOLDER, MARKER, ORPHAN_MS_DEFAULT};
use longshore_supervisor::{files, mounts};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use supervisor::{End, Supervisor};

/// Wrong arguments (`EX_USAGE`).
const EXIT_USAGE: u8 = 64;
/// The exit code if a system call fails while the supervisor is starting (`EX_OSERR`).
const EXIT_SYSTEM: u8 = 71;
/// P17: the container ended because it had no worker (`EX_TEMPFAIL`).
const EXIT_ORPHANED: u8 = 75;

/// The highest value to which the soft limit of open files is raised. Going all the way to the hard limit, which may be
/// a billion, would be harmful, because some programs loop over every possible descriptor.
const OPEN_FILES_RAISED_MAX: u64 = 1024 * 1024;

fn main() -> ExitCode {
    let rest = || std::env::args().skip(2).collect::<Vec<_>>();
    match std::env::args_os().nth(1).unwrap_or_default().to_str() {
        Some("probe") => return run_probe(&rest()),
        Some("restart") => return ExitCode::from(restart::run(&rest()).unwrap_or(EXIT_USAGE)),
        Some("split") => return split::run(&rest()),
        Some("docker") => {
            let Err(error) = docker::serve(rest());
            eprintln!("the step's files and socket cannot be shared, which needs Linux 5.2: {error}");
            return ExitCode::from(EXIT_SYSTEM);
        }
        _ => {}
    }
    if let Some(code) = authorities::wrapper::run() {
        return code;
    }
    let mut arguments = std::env::args_os().skip(1);
    let socket = arguments.next();
    let orphan = arguments.next();
    let more = arguments.next();
    // P17: the orphan timeout says how long to keep running without a worker. It is passed on the command line, so that
    // it applies even if the worker dies before the first connection.
    let orphan_ms = orphan.map_or(Some(ORPHAN_MS_DEFAULT), |orphan| orphan.to_str()?.parse().ok());
    let (Some(socket), Some(orphan_ms), None) = (socket, orphan_ms, more) else {
        eprintln!("usage: longshore-supervisor SOCKET [ORPHAN_MS], as process 1 of a container");
        return ExitCode::from(EXIT_USAGE);
    };
    if std::process::id() != 1 {
        // Refuse to run except as process 1. The supervisor often kills "every process". Outside a container that would
        // kill the host's processes.
        eprintln!("longshore-supervisor is not process 1: refused");
        return ExitCode::from(EXIT_USAGE);
    }
    if rustix::fs::lstat(format!("/{MARKER}")).is_ok() {
        eprintln!("longshore-supervisor: a layer of this image has never got its files");
        return ExitCode::from(EXIT_PLACEHOLDER);
    }
    sys::hide();
    raise_open_files();
    // Use Docker's default umask.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    match sys::close_on_exec_all().and_then(|()| Supervisor::new(socket.into(), orphan_ms)) {
        Ok(supervisor) => match supervisor.run() {
            End::Requested => ExitCode::SUCCESS,
            End::Orphaned => ExitCode::from(EXIT_ORPHANED),
        },
        Err(error) => {
            eprintln!("longshore-supervisor: {error}");
            ExitCode::from(EXIT_SYSTEM)
        }
    }
}

/// Raises the soft limit on open files, because a sandbox needs several descriptors for each process.
///
/// Docker 29 sets the soft limit to 1,024, while earlier versions set it to the hard limit. Commands inherit the raised
/// limit, so a step behaves the same on every version. A step's own `nofile` ulimit is unaffected, because it sets both
/// the soft and the hard limit.
fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = maximum.unwrap_or(u64::MAX).min(OPEN_FILES_RAISED_MAX);
    if current.is_some_and(|current| current < raised) {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum }); // most steps need no more
    }
}

/// Runs the subcommand `probe HOST PORT [PATH]`, which checks whether a service is ready.
fn run_probe(arguments: &[String]) -> ExitCode {
    let (Some(host), Some(Ok(port))) = (arguments.first(), arguments.get(1).map(|port| port.parse())) else {
        eprintln!("usage: longshore-supervisor probe HOST PORT [PATH]");
        return ExitCode::from(EXIT_USAGE);
    };
    match probe::probe(host, port, arguments.get(2).map(String::as_str)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
