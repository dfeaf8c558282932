//! The first process of the privileged container that gives a step its own Docker Engine
//! (`docs/internals/decisions/docker-inside.md`). That container shares the step's network and process table.
//!
//! This process mounts the step's files, listens at the step's Docker socket, and starts the [`daemon`] for the first
//! client. A child process forwards each client's request, in which [`paths`] points bind mounts at the step's files.

mod daemon;
mod paths;

use std::convert::Infallible;
use std::fs::{self, File, Permissions};
use std::io::{self, BufReader, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{PermissionsExt as _, chroot};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

use longshore_supervisor::docker_api::{self, READY_LINE};
use longshore_supervisor::network::Sockets;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use self::daemon::Daemon;
use self::paths::STEP_ROOT;
use crate::relay::Relay;
use crate::{mounts, sys};

/// Where clients look without any variable, and so also under `sudo`.
pub(crate) const STEP_SOCKET: &str = "/var/run/docker.sock";

/// How often the daemon's log is passed on.
const LOOK: Timespec = Timespec { tv_sec: 0, tv_nsec: 250_000_000 };

const BUFFER_BYTES: usize = 128 * 1024;

/// Serves until the step's supervisor kills all processes. `argv` starts `dockerd`.
pub(crate) fn serve(argv: Vec<String>) -> io::Result<Infallible> {
    let listener = join_step()?;
    println!("{READY_LINE}");
    if let Err(error) = Sockets::open().and_then(|sockets| sockets.route_nested()) {
        eprintln!("containers cannot use the step's `internet` or `allow`: {error}");
    }
    // Keep the Engine's firewall away from the bridges between a sandbox's services. Without this file it stays away.
    let _ = fs::write("/proc/sys/net/bridge/bridge-nf-call-iptables", "0");
    let mut daemon = Daemon::new(argv)?;
    loop {
        let has_client = poll(&mut [PollFd::new(&listener, PollFlags::IN)], Some(&LOOK)).is_ok_and(|ready| ready > 0);
        daemon.watch();
        if has_client {
            let (client, _) = listener.accept()?;
            let started = daemon.ensure_started();
            if let Err(error) = sys::in_child(client.as_fd(), || answer(&client, started)) {
                refuse(&client, &error);
            }
        }
    }
}

/// Mounts the step's files at [`STEP_ROOT`], and listens among them.
fn join_step() -> io::Result<UnixListener> {
    let own = File::open("/proc/self/ns/mnt")?;
    mounts::enter(File::open("/proc/1/ns/mnt")?)?;
    fs::create_dir_all("/var/run")?;
    let _ = fs::remove_file(STEP_SOCKET); // an image may have a dead socket or a link there
    let listener = UnixListener::bind(STEP_SOCKET)?;
    fs::set_permissions(STEP_SOCKET, Permissions::from_mode(0o666))?;
    let files = mounts::clone(Path::new("/"))?;
    mounts::enter(own)?;
    fs::create_dir_all(STEP_ROOT)?;
    mounts::attach(files, Path::new(STEP_ROOT)).map(|()| listener)
}

fn answer(client: &UnixStream, started: io::Result<()>) {
    let mut relay = match open_relay(client, started) {
        Ok(relay) => relay,
        Err(error) => {
            refuse(client, &error);
            return drop(io::copy(&mut &*client, &mut io::sink()));
        }
    };
    let mut buffer = vec![0; BUFFER_BYTES];
    while relay.advance(&mut buffer) {
        let mut sockets: Vec<_> = relay.interest().map(|(it, flags)| PollFd::from_borrowed_fd(it, flags)).collect();
        let _ = poll(&mut sockets, None); // a signal only causes another turn
    }
}

fn open_relay(client: &UnixStream, started: io::Result<()>) -> io::Result<Relay> {
    let engine = started.and_then(|()| daemon::connect());
    // From here on, links in a path lead where they do for the step.
    chroot(STEP_ROOT)?;
    let mut reader = BufReader::new(client);
    let mut request = docker_api::read_request(&mut reader, paths::for_engine, paths::secrets_below)?;
    request.extend(reader.buffer());
    let engine = engine?;
    engine.set_nonblocking(true)?;
    client.set_nonblocking(true)?;
    Ok(Relay::new(engine.into(), client.try_clone()?.into(), request))
}

fn refuse(mut client: &UnixStream, error: &io::Error) {
    let head = "HTTP/1.1 500 Internal Server Error\r\nContent-Type: application/json\r\nConnection: close";
    let body = serde_json::json!({ "message": format!("the step's Docker Engine: {error}") }).to_string();
    // Without a length, a client whose upload was not read would report a reset instead of this message.
    let response = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let _ = client.write_all(response.as_bytes()); // the client may have left
}
