//! Under an alternative container runtime such as gVisor, the supervisor authenticates to the worker with a key. It
//! also creates probes, with which the worker checks that the Docker Engine sees the container's writes.

use std::path::Path;
use std::{fs, io};

use longshore_supervisor::wire::{KEY_FILE, PROBES};

/// The supervisor's key. It is empty if the worker identifies the supervisor by its process id instead.
pub(crate) struct Key {
    bytes: Vec<u8>,
    has_probes: bool,
}

impl Key {
    /// Reads the authentication key. If there is a key, also creates the probes with which the worker checks that
    /// the Docker Engine sees the container's writes. Call this before connecting: the worker deletes the key file
    /// after the first connection, so that no command can read it.
    pub(crate) fn read(socket: &Path) -> io::Result<Self> {
        let bytes = match fs::read(socket.with_file_name(KEY_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        let has_probes = !bytes.is_empty();
        crate::files::MAY_FOLLOW_LINKS.store(has_probes, std::sync::atomic::Ordering::Relaxed);
        for probe in PROBES.iter().filter(|_| has_probes) {
            // Errors are ignored, because the worker notices a missing probe.
            drop(fs::create_dir(probe));
        }
        Ok(Self { bytes, has_probes })
    }

    /// The key's bytes, which are sent at the start of each connection to the worker.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn remove_probes(&mut self) {
        if std::mem::take(&mut self.has_probes) {
            for probe in PROBES {
                drop(fs::remove_dir(probe));
            }
        }
    }
}
