//! Small disks that a test can fill.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::host::run_command;

/// The disk is filled in blocks of this size, so less than a block stays free.
const BLOCK: [u8; 4096] = [0; 4096];

/// How often the disk is filled again, since other processes delete files.
const REFILL_MS: u64 = 20;

/// A file system in memory. It is unmounted when this is dropped.
#[derive(Debug)]
pub struct SmallDisk {
    at: PathBuf,
}

impl SmallDisk {
    /// Makes the directory and mounts a file system of this size there.
    pub fn mount(dir: &Path, size: &str) -> Self {
        std::fs::create_dir_all(dir).expect("a directory");
        let options = format!("size={size},mode=700");
        run_command("mount", &["-t", "tmpfs", "-o", &options, "longshore-test", &dir.display().to_string()]);
        Self { at: dir.to_owned() }
    }

    /// Keeps the disk full for this long. Returns how many bytes that took.
    pub async fn keep_full(&self, secs: u32) -> u64 {
        let mut bytes = self.fill();
        let mut refill = tokio::time::interval(Duration::from_millis(REFILL_MS));
        for _ in 0..u64::from(secs) * 1000 / REFILL_MS {
            refill.tick().await;
            bytes += self.fill();
        }
        bytes
    }

    /// Fills the disk once. Returns how many bytes that took.
    pub fn fill(&self) -> u64 {
        let mut file = File::options().create(true).append(true).open(self.ballast()).expect("a file");
        let mut bytes = 0;
        loop {
            match file.write(&BLOCK) {
                Ok(written) => bytes += written as u64,
                Err(error) if error.kind() == ErrorKind::StorageFull => return bytes,
                Err(error) => panic!("{}: {error}", self.at.display()),
            }
        }
    }

    /// Fills the disk up to this percentage. Call this only once.
    pub fn fill_to(&self, percent: u64) {
        let missing = self.df("size") * percent / 100 - self.df("used");
        run_command("fallocate", &["--length", &missing.to_string(), &self.ballast().display().to_string()]);
    }

    /// The percentage of the disk that is used, rounded down.
    pub fn percent_used(&self) -> u64 {
        self.df("used") * 100 / self.df("size")
    }

    fn df(&self, column: &str) -> u64 {
        let table =
            run_command("df", &["--block-size=1", &format!("--output={column}"), &self.at.display().to_string()]);
        table.split_whitespace().last().and_then(|bytes| bytes.parse().ok()).expect("a number of bytes")
    }

    /// Whether a write fails now.
    pub fn is_full(&self) -> bool {
        let file = self.at.join("one-more");
        let full = std::fs::write(&file, BLOCK).is_err_and(|error| error.kind() == ErrorKind::StorageFull);
        // Even a failed write may have left an empty file.
        let _ = std::fs::remove_file(file);
        full
    }

    /// Frees the space.
    pub fn free(&self) {
        std::fs::remove_file(self.ballast()).expect("it was filled");
    }

    fn ballast(&self) -> PathBuf {
        self.at.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a failed test may have left a process that uses the disk for a moment longer.
        let _ = std::process::Command::new("umount").arg("--lazy").arg(&self.at).status();
    }
}
