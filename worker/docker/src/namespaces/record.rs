//! A record on the worker's disk says that a pooled namespace is empty, and which tenant has used it.
//!
//! A record exists only while nobody uses the namespace: it is removed before a container joins, and written again when
//! that container is gone and has left no sockets. So a record always proves that its namespace is empty, no matter
//! when the worker was killed. Nothing is synced: a crash of the machine ends the namespaces too.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use longshore_protocol::files::unless_missing;

fn path(dir: &Path, number: u32) -> PathBuf {
    dir.join(number.to_string())
}

/// Records that the namespace of this container is empty. Does blocking I/O.
pub(super) fn write(dir: &Path, number: u32, id: &str, tenant: Option<&str>) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    // Write to a temporary file and rename it, so that a record is never incomplete.
    let meanwhile = dir.join(format!("{number}.new"));
    let mut file = fs::File::create(&meanwhile)?;
    let tenant = tenant.map_or("nobody".to_owned(), |tenant| format!("tenant {tenant}"));
    write!(file, "{id}\n{tenant}")?;
    fs::rename(meanwhile, path(dir, number))
}

/// Removes a record. Does blocking I/O.
pub(super) fn erase(dir: &Path, number: u32) -> io::Result<()> {
    unless_missing(fs::remove_file(path(dir, number))).map(drop)
}

/// Removes all records. Does blocking I/O.
pub(super) fn erase_all(dir: &Path) -> io::Result<()> {
    unless_missing(fs::remove_dir_all(dir)).map(drop)
}

/// Reads a namespace's record, and returns its tenant. Returns `Some(None)` if the namespace was never used, and `None`
/// if there is no valid record. Does blocking I/O.
#[expect(clippy::option_option, reason = "`unknown` and `known to be unused` are two answers")]
pub(super) fn read(dir: &Path, number: u32, id: &str) -> Option<Option<String>> {
    let text = fs::read_to_string(path(dir, number)).ok()?;
    let (of, tenant) = text.split_once('\n')?;
    if of != id {
        return None; // the record is of another container with the same number
    }
    match tenant.split_once(' ') {
        None if tenant == "nobody" => Some(None),
        Some(("tenant", tenant)) => Some(Some(tenant.to_owned())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_record_of_the_same_container_counts() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("net");
        assert_eq!(read(&dir, 1, "id"), None);
        erase(&dir, 1).unwrap();
        erase_all(&dir).unwrap();

        write(&dir, 1, "id", None).unwrap();
        assert_eq!(read(&dir, 1, "id"), Some(None));
        assert_eq!(read(&dir, 1, "another"), None);
        write(&dir, 1, "id", Some("nobody two\nlines")).unwrap();
        assert_eq!(read(&dir, 1, "id"), Some(Some("nobody two\nlines".to_owned())));
        for torn in ["", "id", "id\n", "id\ntena"] {
            fs::write(path(&dir, 1), torn).unwrap();
            assert_eq!(read(&dir, 1, "id"), None, "{torn:?}");
        }

        erase(&dir, 1).unwrap();
        assert_eq!(read(&dir, 1, "id"), None);
        write(&dir, 2, "id", None).unwrap();
        erase_all(&dir).unwrap();
        assert_eq!(read(&dir, 2, "id"), None);
    }
}
