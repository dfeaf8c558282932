//! The supervisor's files on the worker's disk: its binary, and for each container a directory that is mounted there.
//!
//! ```text
//! DIR/supervisor-<hash>        the binary of this version
//! DIR/keys, DIR/empty          for another runtime: what the keys of containers follow from, and a directory to mount
//! DIR/c/<short>/supervisor     the same file again: a container sees its own directory only
//! DIR/*-ca.pem                 if the operator has CA certificates; linked into each container's directory
//! DIR/c/<short>/sock           while a worker listens
//! DIR/c/<short>/out            since the worker has first extracted files
//! DIR/c/<short>/net, open      since a command has first had a proxy
//! DIR/c/<short>/key            under another runtime, until the supervisor has read it
//! DIR/c/<short>/roots          the mount point of the store of layers, if the container is to get one
//! DIR/c/mount/helper           the program of the mounter, with its `sock`; likewise in `route`
//! ```

use std::collections::HashSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use longshore_protocol::files::unless_missing;
use longshore_protocol::tls::{self, pem};
use longshore_supervisor::wire::{HOST_CA_FILE, KEY_FILE, OPERATOR_CA_FILE};
use uuid::Uuid;

/// The supervisor's static binary for this machine's architecture, built by `build.rs`.
static BINARY: &[u8] = include_bytes!(env!("LONGSHORE_SUPERVISOR"));

/// The binary's file name, which contains a hash of its content. `build.rs` computes the hash, because reading the
/// whole binary at startup would add a megabyte to an idle worker's memory use.
const NAME: &str = env!("LONGSHORE_SUPERVISOR_NAME");

/// The static binary of the [helpers](super::helper), also built by `build.rs`.
static HELPER: &[u8] = include_bytes!(env!("LONGSHORE_HELPER"));

/// The mode of the binary. Everybody can execute it, because in a user namespace a container's root is another user.
const EXECUTABLE: u32 = 0o555;

/// The mode of a container's directory. Everybody can read it, and only the worker can change it.
const OWN: u32 = 0o755;

/// The mode of the parent of the containers' directories. No container needs to list it.
const ALL: u32 = 0o711;

/// The mode of a socket. Everybody can connect, and the kernel tells the worker who the peer is (`SO_PEERCRED`).
const SOCKET: u32 = 0o666;

/// The paths of the supervisor's files.
pub(super) struct Files {
    binary: PathBuf,
    containers: PathBuf,
    /// The secret from which each container's key is derived. It is set if supervisors authenticate with keys.
    keys: Option<[u8; 32]>,
    /// The names of the files with CA certificates that each container gets.
    ca_bundles: &'static [&'static str],
}

impl Files {
    /// Writes the embedded supervisor binary to `dir`, unless it is already there. Does blocking I/O.
    pub(super) fn unpack(dir: &Path) -> io::Result<Self> {
        let containers = dir.join("c");
        fs::create_dir_all(&containers)?;
        fs::set_permissions(&containers, Permissions::from_mode(ALL))?;
        // The file name contains a hash of the binary, so that workers of different versions do not overwrite each
        // other's supervisor.
        let binary = dir.join(NAME);
        let whole =
            |found: fs::Metadata| found.len() == BINARY.len() as u64 && found.permissions().mode() & 0o555 == 0o555;
        if !fs::metadata(&binary).is_ok_and(whole) {
            write_binary(BINARY, &binary, &dir.join(format!("{NAME}.new")))?;
        }
        remove_other_versions(dir, NAME);
        Ok(Self { binary, containers, keys: None, ca_bundles: &[] })
    }

    /// Only the paths, which is enough for a helper container.
    pub(super) fn of_helpers(dir: &Path) -> Self {
        Self { binary: dir.join(NAME), containers: dir.join("c"), keys: None, ca_bundles: &[] }
    }

    /// Makes supervisors authenticate with keys, which stay the same after a restart of the worker. Does blocking I/O.
    pub(super) fn with_keys(self) -> io::Result<Self> {
        fs::create_dir_all(self.empty_dir())?;
        let path = self.containers.with_file_name("keys");
        // If the file is missing or damaged, create a new secret. Existing containers then cannot be adopted, which is
        // correct after a crash of the host.
        let keys = if let Some(keys) = fs::read(&path).ok().and_then(|bytes| bytes.try_into().ok()) {
            keys
        } else {
            let keys = blake3::derive_key(
                "longshore supervisors",
                [Uuid::new_v4(), Uuid::new_v4()].map(Uuid::into_bytes).as_flattened(),
            );
            create_private(&path)?.write_all(&keys)?;
            keys
        };
        Ok(Self { keys: Some(keys), ..self })
    }

    /// Gives every new container the operator's CA certificates, if there are any. Does blocking I/O.
    pub(super) fn with_ca_certificates(self, certificates: &[Vec<u8>]) -> io::Result<Self> {
        if certificates.is_empty() {
            return Ok(self);
        }
        for (name, text) in [(OPERATOR_CA_FILE, pem(certificates)), (HOST_CA_FILE, pem(&tls::system_certificates()))] {
            let path = self.containers.with_file_name(name);
            write_binary(text.as_bytes(), &path, &path.with_extension("new"))?;
        }
        Ok(Self { ca_bundles: &[OPERATOR_CA_FILE, HOST_CA_FILE], ..self })
    }

    /// The supervisor binary and the CA certificate files, each as its name in a container and its path on the host.
    pub(super) fn of_wrapper(&self) -> Vec<(&'static str, PathBuf)> {
        let bundles = self.ca_bundles.iter().map(|name| (*name, self.containers.with_file_name(name)));
        bundles.chain([("supervisor", self.binary.clone())]).collect()
    }

    pub(super) fn has_ca_certificates(&self) -> bool {
        !self.ca_bundles.is_empty()
    }

    pub(super) fn empty_dir(&self) -> PathBuf {
        self.containers.with_file_name("empty")
    }

    /// The key of a container's supervisor, if it has one.
    pub(super) fn key(&self, container: &str) -> Option<blake3::Hash> {
        self.keys.map(|keys| blake3::keyed_hash(&keys, container.as_bytes()))
    }

    /// Deletes the key file once the supervisor has read it, so that no command can find it. Does blocking I/O.
    pub(super) fn remove_key(&self, container: &str) -> io::Result<()> {
        unless_missing(fs::remove_file(self.dir(container).join(KEY_FILE))).map(drop)
    }

    /// The directory that is mounted into a container.
    pub(super) fn dir(&self, container: &str) -> PathBuf {
        self.containers.join(short(container))
    }

    /// Makes a container's directory. If the directory already exists for a container of the same name, its files are
    /// left untouched. Does blocking I/O.
    pub(super) fn make_dir(&self, container: &str) -> io::Result<()> {
        let dir = self.dir(container);
        fs::create_dir_all(&dir)?;
        fs::set_permissions(&dir, Permissions::from_mode(OWN))
    }

    /// Puts the binary into a new container's directory, and listens there. Does blocking I/O.
    pub(super) fn install(&self, container: &str) -> io::Result<UnixListener> {
        let dir = self.dir(container);
        let binary = dir.join("supervisor");
        // Delete any existing binary first, because a crash might have left one of another version.
        unless_missing(fs::remove_file(&binary))?;
        if fs::hard_link(&self.binary, &binary).is_err() {
            // Write a copy instead, because the file system has no hard links, or the binary has too many.
            write_binary(BINARY, &binary, &dir.join("supervisor.new"))?;
        }
        for name in self.ca_bundles {
            let original = self.containers.with_file_name(name);
            let link = dir.join(name);
            unless_missing(fs::remove_file(&link))?;
            fs::hard_link(&original, &link).or_else(|_| fs::copy(&original, &link).map(drop))?;
        }
        if let Some(key) = self.key(container) {
            fs::write(dir.join(KEY_FILE), key.as_bytes())?;
        }
        self.listen(container)
    }

    /// Puts the program of the helpers into the directory of a helper's container, and listens there. Does blocking I/O.
    pub(super) fn install_helper(&self, container: &str) -> io::Result<UnixListener> {
        self.make_dir(container)?;
        let dir = self.dir(container);
        // Each start writes the program again, so it need not be synced.
        let program = dir.join("helper");
        unless_missing(fs::remove_file(&program))?;
        fs::write(&program, HELPER)?;
        fs::set_permissions(program, Permissions::from_mode(EXECUTABLE))?;
        self.listen(container)
    }

    /// Listens in a container's directory, in place of an earlier listener. Does blocking I/O.
    pub(super) fn listen(&self, container: &str) -> io::Result<UnixListener> {
        self.bind(container, "sock")
    }

    /// Listens on the socket of this name in a container's directory. Does blocking I/O.
    pub(super) fn bind(&self, container: &str, socket: &str) -> io::Result<UnixListener> {
        // A socket's path has at most 107 bytes, but the directory's path may be longer. So the directory is opened,
        // and named by its descriptor.
        let dir = File::open(self.dir(container))?;
        let path = PathBuf::from(format!("/proc/self/fd/{}/{socket}", dir.as_raw_fd()));
        unless_missing(fs::remove_file(&path))?;
        let listener = UnixListener::bind(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(SOCKET))?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    }

    /// Removes the directory of a removed container. Does blocking I/O.
    pub(super) fn remove_dir(&self, container: &str) -> io::Result<()> {
        unless_missing(fs::remove_dir_all(self.dir(container))).map(drop)
    }

    /// The containers' directories, by their short names. Does blocking I/O.
    pub(super) fn list(&self) -> io::Result<HashSet<String>> {
        let names = fs::read_dir(&self.containers)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        // The mounter may be starting at any time.
        names.filter(|name| !name.as_ref().is_ok_and(|name| name == "mount")).collect()
    }

    /// Removes the directories in `listed` that belong to none of these containers. Does blocking I/O.
    pub(super) fn retain(&self, listed: &HashSet<String>, containers: &[String]) {
        let kept: HashSet<&str> = containers.iter().map(|name| short(name)).collect();
        for name in listed.iter().filter(|name| !kept.contains(name.as_str())) {
            if let Err(error) = fs::remove_dir_all(self.containers.join(name)) {
                tracing::debug!(name, %error, "the directory of a removed container could not be removed");
            }
        }
    }
}

/// A container's name without the part that all of one worker's containers share: `longshore.<worker>.`.
fn short(container: &str) -> &str {
    container.splitn(3, '.').nth(2).unwrap_or(container)
}

/// Creates a file that only the worker can read. Does blocking I/O.
fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Writes the binary completely or not at all, even if the machine crashes.
fn write_binary(program: &[u8], path: &Path, meanwhile: &Path) -> io::Result<()> {
    unless_missing(fs::remove_file(meanwhile))?;
    let mut file = File::create_new(meanwhile)?;
    file.write_all(program)?;
    file.set_permissions(Permissions::from_mode(EXECUTABLE))?;
    file.sync_all()?;
    drop(file); // a file that is open for writing cannot be executed
    fs::rename(meanwhile, path)
}

/// Removes the binaries of other versions. Containers that run them have their own hard links to the file.
fn remove_other_versions(dir: &Path, kept: &str) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        let name = entry.file_name();
        if name.to_str().is_some_and(|name| name.starts_with("supervisor-") && name != kept) {
            // Ignore a failure to delete an old binary, which only wastes about a megabyte of disk space.
            let _ = fs::remove_file(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_binary_is_unpacked_once_and_a_torn_one_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::unpack(dir.path()).unwrap();
        assert_eq!(fs::read(&files.binary).unwrap(), BINARY);
        let first = fs::metadata(&files.binary).unwrap().modified().unwrap();
        fs::write(dir.path().join("supervisor-0000"), b"another version's").unwrap();
        let again = Files::unpack(dir.path()).unwrap();
        assert_eq!(fs::metadata(&again.binary).unwrap().modified().unwrap(), first);
        assert!(!dir.path().join("supervisor-0000").exists());

        fs::remove_file(&files.binary).unwrap();
        fs::write(&files.binary, &BINARY[..1000]).unwrap();
        let repaired = Files::unpack(dir.path()).unwrap();
        assert_eq!(fs::read(repaired.binary).unwrap(), BINARY);
    }

    #[test]
    fn the_supervisor_is_static_and_small() {
        // The binary adds about 2 MB to every worker, and nothing to any image.
        assert!(BINARY.len() <= 2_400_000, "{} bytes", BINARY.len());
        assert_eq!(&BINARY[..4], b"\x7fELF");
        // The binary must have no `PT_INTERP` segment (type 3), which would name a dynamic loader that an image might
        // lack.
        let word = |at: usize, len: usize| {
            BINARY[at..at + len].iter().rev().fold(0_usize, |sum, byte| sum << 8 | usize::from(*byte))
        };
        let table = word(32, 8);
        let size = word(54, 2);
        let count = word(56, 2);
        assert!(count > 0 && (0..count).all(|n| word(table + n * size, 4) != 3));
    }

    #[test]
    fn a_socket_can_be_bound_below_a_path_that_is_too_long_for_one() {
        let dir = tempfile::tempdir().unwrap();
        let deep = dir.path().join("d".repeat(120));
        fs::create_dir(&deep).unwrap();
        let files = Files::unpack(&deep).unwrap();
        let name = "longshore.w.0123456789abcdef0123456789abcdef.1";
        // Install and bind twice, as a worker does when it restarts after a crash.
        for _ in 0..2 {
            files.make_dir(name).unwrap();
            drop(files.install(name).unwrap());
        }
        drop(files.listen(name).unwrap());
        let own = files.dir(name);
        assert!(own.ends_with("c/0123456789abcdef0123456789abcdef.1"), "{own:?}");
        assert_eq!(fs::metadata(own.join("sock")).unwrap().permissions().mode() & 0o777, SOCKET);

        files.make_dir("longshore.w.net.1").unwrap();
        let listed = files.list().unwrap();
        files.retain(&listed, &["longshore.w.net.1".to_owned()]);
        assert!(!own.exists() && files.dir("longshore.w.net.1").exists());
        files.remove_dir("longshore.w.net.1").unwrap();
        files.remove_dir("longshore.w.net.1").unwrap();
        assert_eq!(files.list().unwrap().len(), 0);
    }
}
