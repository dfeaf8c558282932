//! Compares the paths of a pipeline file.

use std::path::Path;

/// Whether a path or a pattern names only `dir` or what is below it, judging by how both are written.
pub fn is_within(path: &str, dir: &str) -> bool {
    let path = Path::new(".").join(path);
    let rest = path.strip_prefix(Path::new(".").join(dir));
    rest.is_ok_and(|rest| rest.iter().all(|part| part != ".."))
}
