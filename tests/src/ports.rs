//! Free ports on loopback.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

/// How long a port is not given out again, whether it is in use or not.
const RESERVED: Duration = Duration::from_mins(5);

/// An address on loopback on which nobody listens. A test chooses it once, so that a restarted process keeps its
/// address.
///
/// The port is below Linux's ephemeral range, which starts at 32768. Otherwise an outgoing connection could take it
/// while the process is down. Reserved ports are recorded in a directory that `free_port` in `scripts/lib/common.sh`
/// also uses.
pub fn free_address() -> String {
    let given_out = ports_given_out();
    let ports = std::iter::repeat_with(|| 20_000 + uuid::Uuid::new_v4().as_u128() % 12_000);
    let mut free = ports.take(10_000).filter_map(|port| {
        let noted = fs::File::create_new(given_out.join(port.to_string()));
        if let Err(error) = noted {
            assert!(error.kind() == ErrorKind::AlreadyExists, "{}: {error}", given_out.display());
            return None;
        }
        let address = format!("127.0.0.1:{port}");
        TcpListener::bind(&address).is_ok().then_some(address)
    });
    free.next().unwrap_or_else(|| panic!("no port is free: {} lists those that are in use", given_out.display()))
}

/// A directory with a file for each port that was given out lately.
fn ports_given_out() -> PathBuf {
    let user = fs::metadata("/proc/self").expect("a /proc").uid();
    let dir = std::env::temp_dir().join(format!("longshore-ports-{user}"));
    fs::create_dir_all(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    for note in fs::read_dir(&dir).into_iter().flatten().flatten() {
        let age = note.metadata().and_then(|note| note.modified()).ok().and_then(|noted| noted.elapsed().ok());
        if age.is_some_and(|age| age > RESERVED) {
            let _ = fs::remove_file(note.path());
        }
    }
    dir
}
