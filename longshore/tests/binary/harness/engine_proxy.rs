//! A proxy to a Docker Engine that can be made to hang: it then accepts everything and answers nothing.

use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub struct EngineProxy {
    hangs: Arc<AtomicBool>,
}

impl EngineProxy {
    /// Forwards connections to the Docker Engine at `unix://…`. Its threads end with the test.
    pub fn start(socket: &Path, engine: &str) -> Self {
        let listener = UnixListener::bind(socket).unwrap();
        let engine = engine.strip_prefix("unix://").unwrap().to_owned();
        let hangs = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&hangs);
        std::thread::spawn(move || {
            for client in listener.incoming() {
                let client = client.unwrap();
                let server = UnixStream::connect(&engine).unwrap();
                forward(client.try_clone().unwrap(), server.try_clone().unwrap(), Arc::clone(&seen));
                forward(server, client, Arc::clone(&seen));
            }
        });
        Self { hangs }
    }

    pub fn hang(&self) {
        self.hangs.store(true, Ordering::SeqCst);
    }
}

fn forward(mut from: UnixStream, mut to: UnixStream, hangs: Arc<AtomicBool>) {
    std::thread::spawn(move || {
        let mut buffer = [0; 16 * 1024];
        loop {
            let read = from.read(&mut buffer).unwrap_or(0);
            if hangs.load(Ordering::SeqCst) {
                // Leak the connections, so that they are neither forwarded nor closed.
                std::mem::forget((from, to));
                return;
            }
            if read == 0 || to.write_all(&buffer[..read]).is_err() {
                let _ = to.shutdown(std::net::Shutdown::Write);
                return;
            }
        }
    });
}
