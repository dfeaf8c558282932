//! A coordinator or a worker that a test has started.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

/// A daemon of the fleet. Stops when dropped.
pub struct Daemon {
    child: Child,
    /// The text after `: ready`.
    pub ready: String,
    /// The lines that the daemon printed before it was ready.
    pub said: String,
}

impl Daemon {
    /// Starts the daemon, and waits until it is ready.
    pub fn start(mut command: Command) -> Self {
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let mut said = String::new();
        let ready = loop {
            let line = lines.next().unwrap_or_else(|| panic!("it never was ready:\n{said}")).unwrap();
            if let Some((_, ready)) = line.split_once(": ready") {
                break ready.to_owned();
            }
            said.push_str(&line);
            said.push('\n');
        };
        // Keep reading, because a full pipe would block the daemon.
        std::thread::spawn(move || lines.for_each(drop));
        Self { child, ready, said }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let pid = Pid::from_raw(i32::try_from(self.child.id()).unwrap()).unwrap();
        let _ = kill_process(pid, Signal::TERM);
        let _ = self.child.wait();
    }
}
