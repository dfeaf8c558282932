//! Services for one test, which it may kill. All other tests share a set ([`services`]).

use std::path::PathBuf;

use crate::examples::make_image;
use crate::host::run_command;
use crate::services;

/// A directory with services of its own.
#[derive(Debug)]
pub struct PrivateServices {
    dir: PathBuf,
    path: String,
}

impl PrivateServices {
    /// Makes the directory. No service runs yet.
    pub fn new(name: &str) -> Self {
        let dir = services::target_dir().join(format!("test-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("a directory");
        Self { path: dir.display().to_string(), dir }
    }

    /// Limits the services' disk space to this size, by giving them an in-memory file system.
    pub fn limit_disk(&self, size: &str) {
        run_command("mount", &["-t", "tmpfs", "-o", &format!("size={size},mode=755"), "longshore-test", &self.path]);
    }

    /// The services' directory.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Starts these services (names with commas between). They end with this process at the latest.
    pub fn start(&self, names: &str) {
        let pid = std::process::id().to_string();
        services::script(&["up", &self.path, "--only", names, "--while", &pid]);
    }

    /// Like `start`, but with Docker Engines of version 23 or newer.
    pub fn start_with_newer_engines(&self, names: &str) {
        let found =
            std::process::Command::new(services::root().join("scripts/newer-dockerd.sh")).output().expect("a script");
        assert!(found.status.success(), "{}", String::from_utf8_lossy(&found.stderr));
        let path =
            format!("{}:{}", String::from_utf8_lossy(&found.stdout).trim(), std::env::var("PATH").unwrap_or_default());
        let pid = std::process::id().to_string();
        services::script_with_path(&["up", &self.path, "--only", names, "--while", &pid], &path);
    }

    /// Kills one service (SIGKILL).
    pub fn kill(&self, name: &str) {
        services::script(&["kill", &self.path, name]);
    }

    /// Restarts one service on its old address, and waits until it responds.
    pub fn restart(&self, name: &str) {
        services::script(&["start", &self.path, name]);
    }

    /// A variable of the services' `env` file.
    pub fn env(&self, name: &str) -> String {
        services::read_env(&self.dir)[name].clone()
    }
}

impl Drop for PrivateServices {
    fn drop(&mut self) {
        // Ignore errors during cleanup, so that they do not hide the reason why a test failed.
        let script = services::root().join("scripts/services.sh");
        let _ = std::process::Command::new(script).args(["down", &self.path]).status();
        let _ = std::process::Command::new("umount").args(["--quiet", &self.path]).status();
        // The directory now contains only logs. Keep them if the test has failed.
        if !std::thread::panicking() {
            let _ = std::fs::remove_dir_all(&self.dir);
        }
    }
}

/// Imports the tests' base images into an Engine.
pub fn import_base_images(engine: &str) {
    make_image(engine, "test");
}
