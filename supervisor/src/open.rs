//! Opens sockets in the container's network namespace for the worker.

use std::fs::File;
use std::io::{self, Read as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use longshore_supervisor::network::{OWN_ADDRESS, Sockets, passing};
use longshore_supervisor::wire::{OPEN_SOCKET, Open, Opened, ToOpen};
use rustix::fs::{Mode, OFlags};

use crate::link::{self, Link};
use crate::relay::Relay;

/// A connection within the container succeeds or fails at once, unless the server's backlog is full. The supervisor's
/// loop waits meanwhile.
const CONNECT_MAX: Duration = Duration::from_millis(200);

/// How much of `/etc/hosts` is read, which a command may have filled.
const HOSTS_BYTES_MAX: u64 = 1 << 20;

/// Answers a request. The caller must keep advancing the relay of a connection.
pub(crate) fn answer(link: &Link, request: &Open) -> io::Result<Option<Relay>> {
    let worker = link::connect_to(&link.path().with_file_name(OPEN_SOCKET))?;
    let header = |opened: Opened| [link.key.bytes(), &[opened as u8], &request.id.to_le_bytes()].concat();
    let refusal = match &request.what {
        ToOpen::Sockets => match Sockets::open() {
            Ok(sockets) => return passing::send(worker, &header(Opened::Done), &sockets.descriptors()).map(|()| None),
            Err(_) => Opened::Failed,
        },
        ToOpen::Connection(host, port) => {
            let addresses = own_addresses(host, &read_hosts().unwrap_or_default());
            match addresses.iter().find_map(|address| connect(*address, *port).ok()) {
                Some(server) => return Ok(Some(Relay::framed(worker, server.into(), header(Opened::Done)))),
                None if addresses.is_empty() => Opened::Foreign,
                None => Opened::Failed,
            }
        }
    };
    passing::send(worker, &header(refusal), &[]).map(|()| None)
}

/// Returns a non-blocking connection to a server in this container.
pub(crate) fn connect(address: IpAddr, port: u16) -> io::Result<TcpStream> {
    let server = TcpStream::connect_timeout(&SocketAddr::new(address, port), CONNECT_MAX)?;
    server.set_nonblocking(true)?;
    server.set_nodelay(true).map(|()| server)
}

fn read_hosts() -> io::Result<String> {
    let file = rustix::fs::open("/etc/hosts", OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
    let mut bytes = Vec::new();
    File::from(file).take(HOSTS_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The addresses of this container that a name or an address stands for: at most one each for IPv4 and IPv6.
fn own_addresses(host: &str, hosts: &str) -> Vec<IpAddr> {
    let listed = hosts.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_ascii_whitespace();
        let address = words.next()?;
        words.any(|name| name.eq_ignore_ascii_case(host)).then_some(address)
    });
    let reserved = host.ends_with(".localhost").then_some("127.0.0.1"); // RFC 6761
    let all = [host].into_iter().chain(listed).chain(reserved).filter_map(|address| address.parse::<IpAddr>().ok());
    let own = all.filter(|address| address.is_loopback() || address.is_unspecified() || *address == OWN_ADDRESS);
    [IpAddr::is_ipv4, IpAddr::is_ipv6].into_iter().filter_map(|family| own.clone().find(family)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_this_container_are_its_own() {
        let hosts = "::1\tapp\r\n127.0.0.2 db App # far\n#127.0.0.1 far\n192.0.2.1 far\nwrong far\n\n127.0.0.3 app";
        for (host, expected) in [
            ("app", "[127.0.0.2, ::1]"),
            ("0.0.0.0", "[0.0.0.0]"),
            ("a.localhost", "[127.0.0.1]"),
            ("far", "[]"),
            ("192.0.2.1", "[]"),
        ] {
            assert_eq!(format!("{:?}", own_addresses(host, hosts)), expected, "{host}");
        }
    }
}
