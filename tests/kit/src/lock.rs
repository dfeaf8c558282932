//! Locks between tests. nextest runs each test in a process of its own, so a `Mutex` would not exclude other tests.

use std::fs::File;

use crate::services::target_dir;

/// A lock that is held until this is dropped, or its process ends.
#[derive(Debug)]
pub struct Lock {
    _file: File,
}

/// Waits until no other test of this checkout holds the lock of this name, in any process or thread.
pub fn lock(name: &str) -> Lock {
    let dir = target_dir().join("test-locks");
    let locked = || {
        std::fs::create_dir_all(&dir)?;
        let path = dir.join(name);
        // Read access is enough for locking, and works even if a test suite has created the file as root.
        let file = File::open(&path).or_else(|_| File::create(&path))?;
        file.lock().map(|()| file)
    };
    Lock { _file: locked().unwrap_or_else(|error| panic!("the lock {name} in {}: {error}", dir.display())) }
}
